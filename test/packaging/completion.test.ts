import { execa } from 'execa';
import { expect, test } from 'vitest';
import { commands } from '../../src/cli/commands.js';
import { bashCompletion } from '../../src/cli/completion.js';

/** The words that Bash offers for the last of `words`. */
async function complete(...words: string[]): Promise<string[]> {
  const call = 'COMP_WORDS=(kemari "$@"); COMP_CWORD=$#; _kemari; printf "%s\\n" "${COMPREPLY[@]}"';
  const { stdout } = await execa('bash', ['-c', `${bashCompletion(commands)}${call}`, 'bash', ...words]);
  return stdout.split('\n').filter(Boolean);
}

test('the completion offers the operator commands only', async () => {
  const names = commands.filter(({ kind }) => kind === 'operator').map(({ name }) => name);
  expect(await complete('')).toEqual(names);
  expect(await complete('keyg')).toEqual(['keygen']);
});

test('the completion offers the options and files of a command', async () => {
  expect(await complete('import', '--b')).toEqual(['--bridge']);
  expect(await complete('check-config', '/etc/passw')).toContain('/etc/passwd');
  expect(await complete('doctor', '')).toEqual([]);
});
