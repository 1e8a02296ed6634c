import { expect, test } from 'vitest';
import { serviceDuring } from './service.js';

const LOG = '1.0 0\n2.0 100\n2.5 300\n4.0 500\n9.0 600\n';

test('a stall that outlasts the period counts whole', () => {
  expect(serviceDuring(LOG, { from_ms: 2100, to_ms: 3000 })).toEqual({ per_second: 200, stall_ms: 1500 });
});

test('a log that ends before the period is an error', () => {
  expect(() => serviceDuring(LOG, { from_ms: 2100, to_ms: 9500 })).toThrow(/whole period/);
});
