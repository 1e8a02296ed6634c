import { expect, test } from 'vitest';
import { commands } from '../../src/cli/commands.js';
import { Host } from '../fixtures/host.js';

test('the overview gives the purpose of each command and lists operator commands before OCF actions', async () => {
  const { code, stdout } = await (await Host.create()).run('--help');
  const lines = stdout.split('\n');
  expect(code).toBe(0);
  expect(lines.filter((line) => line.length > 80)).toEqual([]);
  const [operator, action] = stdout.split('OCF actions');
  for (const { name, kind, summary } of commands) {
    if (kind === 'internal') expect(stdout).not.toContain(`kemari ${name}`);
    else expect({ operator, action }[kind]).toContain(name);
    if (kind === 'operator') expect(lines).toContain(`  ${name.padEnd(12)}  ${summary}`);
  }
});

test.each(commands.filter(({ kind }) => kind === 'operator'))(
  'the help of $name shows its options and examples',
  async ({ name, options = [], switches = [], examples = [] }) => {
    const { code, stdout } = await (await Host.create()).run(`${name} --help`);
    expect(code).toBe(0);
    for (const option of [...options, ...switches]) expect(stdout).toContain(`--${option.name}`);
    for (const [line] of examples) expect(stdout).toContain(line);
  },
);

test.each(['', ' status'])('"kemari help%s" equals --help', async (topic) => {
  const host = await Host.create();
  expect(await host.run(`help${topic}`)).toEqual(await host.run(`${topic} --help`.trim()));
});

test('only an OCF action reports its error as an exit reason', async () => {
  const host = await Host.create();
  expect((await host.run('status --bogus')).stderr).toMatch(/^kemari: Unknown argument: bogus/);
  expect((await host.run('promote')).stderr).toMatch(/^ocf-exit-reason:/);
});
