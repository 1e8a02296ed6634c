import { expect, test } from 'vitest';
import { shutdownMode } from '../../src/actions/shutdown-mode.js';

test.each([
  ['agent', 'agent'],
  ['acpi', 'acpi'],
  ['invalid', 'acpi'],
])('shutdown_mode=%s selects %s', (mode, expected) => {
  expect(shutdownMode({ OCF_RESKEY_shutdown_mode: mode })).toBe(expected);
});
