import { expect, test } from 'vitest';
import { requireMemory, requireReserve } from '../../src/selftest/memory.js';

test('the measurement needs the RAM twice, the overhead of both instances and a reserve', () => {
  expect(() => {
    requireMemory(8192, 18_944);
  }).not.toThrow();
  expect(() => {
    requireMemory(8192, 18_943);
  }).toThrow('needs 18944 MiB of memory for a guest of 8192 MiB and its replica, but 18943 MiB are');
});

test('the measurement stops when the reserve is gone', () => {
  expect(() => {
    requireReserve(1024);
  }).not.toThrow();
  expect(() => {
    requireReserve(1023);
  }).toThrow('only 1023 MiB of memory remain');
});
