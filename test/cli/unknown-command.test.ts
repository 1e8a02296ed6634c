import { expect, test, vi } from 'vitest';
import { writeAll } from '../../src/common/write-all.js';
import { program } from '../../src/program.js';

vi.mock('../../src/common/write-all.js');

test.for([
  ['stauts', 'did you mean "status"? See'],
  ['Docter', 'did you mean "doctor"? See'],
  ['self-tests', 'did you mean "selftest"? See'],
  ['check', 'did you mean "check-config" or "check-backup"? See'],
  ['stat', 'did you mean "start" or "status"? See'],
  ['supervize', 'see'],
  ['', 'see'],
] as const)('kemari "%s" exits with 3 and names any similar public command', async ([word, remedy]) => {
  expect(await program.run([word], {})).toBe(3);
  expect(writeAll).toHaveBeenLastCalledWith(
    2,
    `kemari: unknown action or command "${word}": ${remedy} kemari --help\n`,
  );
});

test('Pacemaker gets an exit reason for an unknown action', async () => {
  expect(await program.run(['migrate_to'], { OCF_RESOURCE_INSTANCE: 'vm1' })).toBe(3);
  expect(writeAll).toHaveBeenLastCalledWith(2, expect.stringMatching(/^ocf-exit-reason:unknown action/));
});
