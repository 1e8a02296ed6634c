import { expect, test } from 'vitest';
import { shutdownField } from '../../src/actions/shutdown-mode.js';

test.each([
  ['agent', { shutdown_mode: 'agent' }],
  ['acpi', {}],
  ['invalid', {}],
])('shutdown_mode=%s adds %j to a request', (mode, expected) => {
  expect(shutdownField({ OCF_RESKEY_shutdown_mode: mode })).toEqual(expected);
});
