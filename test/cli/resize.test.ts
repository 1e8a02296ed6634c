import { expect, test } from 'vitest';
import { parseSize } from '../../src/cli/guest/resize.js';

test.each([
  ['40G', 40 * 2 ** 30, false],
  ['40g', 40 * 2 ** 30, false],
  ['1.5TiB', 1.5 * 2 ** 40, false],
  ['+512M', 2 ** 29, true],
  ['8K', 8192, false],
  ['4096B', 4096, false],
])('%s is a size', (text, bytes, is_relative) => {
  expect(parseSize(text)).toEqual({ bytes, is_relative });
});

test.each(['40', '40GB', '-1G', 'G', '', '1e3G', '9999999999T'])('"%s" is not a size', (text) => {
  expect(() => parseSize(text)).toThrow('such as 40G');
});
