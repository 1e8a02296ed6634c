import { execa } from 'execa';
import { describe, expect, inject, test } from 'vitest';
import { commands } from '../../src/cli/commands.js';
import { parameterList } from '../../src/pacemaker/parameters.js';
import { testWith } from '../fixtures/prerequisites.js';

async function page(name: string): Promise<string> {
  return (await execa(process.execPath, [inject('kemari'), 'man', name])).stdout;
}

describe.each(['agent', 'program'])('the manual page of the %s', (name) => {
  testWith('/usr/bin/groff')('renders without groff warnings', async () => {
    const input = `${await page(name)}\n`;
    const shown = await execa('groff', ['-man', '-ww', '-Tutf8', '-rLL=100n', '-'], { input, reject: false });
    expect(shown).toMatchObject({ exitCode: 0, stderr: '' });
  });
});

test('the man pages list every parameter and operator command', async () => {
  const [agent, program] = [await page('agent'), await page('program')];
  for (const [name] of parameterList) expect(agent).toContain(`\n.B ${name}\n`);
  for (const { name, kind } of commands)
    if (kind === 'operator') expect(program).toContain(`\n.B ${name.replaceAll('-', '\\-')}`);
});
