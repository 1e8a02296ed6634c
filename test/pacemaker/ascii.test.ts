import fc from 'fast-check';
import { expect, test } from 'vitest';
import { fromAscii, toAscii } from '../../src/pacemaker/ascii.js';

const PIECES = ['\\', 'u', '00fc', '005c', '001b', 'ü', '漢', '😀', '"', ',', ' ', '\u001b'];
const texts = fc.array(fc.constantFrom(...PIECES)).map((pieces) => pieces.join(''));

test('every text becomes ASCII and is restored', () => {
  fc.assert(
    fc.property(texts, (text) => {
      expect(Buffer.byteLength(toAscii(text))).toBe(toAscii(text).length);
      expect(fromAscii(toAscii(text))).toBe(text);
    }),
  );
});

test('a release that knows no escapes reads the same JSON value', () => {
  fc.assert(
    fc.property(texts, (name) => {
      expect(JSON.parse(toAscii(JSON.stringify({ name })))).toEqual({ name });
    }),
  );
});
