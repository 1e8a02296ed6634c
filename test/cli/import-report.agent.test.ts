// The report and the input of import and check-config.
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, inject, test } from 'vitest';
import { Host } from '../fixtures/host.js';
import { domainFile, domainText } from '../resolve/fixture.js';

/** Runs a shell command in which `kemari` is the program under test and $OUT is a new path. */
async function shell(host: Host, command: string, input = '') {
  const env = { NODE: process.execPath, BUNDLE: inject('kemari'), OUT: join(host.folder, 'out.xml') };
  const script = `kemari() { "$NODE" "$BUNDLE" "$@"; }\n${command}`;
  return await execa('bash', ['-c', script], { env, input, reject: false });
}

test('the command that import prints works after input from a pipe', async () => {
  const host = await Host.create();
  const refused = await shell(host, 'kemari import - "$OUT"', domainText('cases/two-networks-one-bridge'));
  expect([refused.exitCode, refused.stdout]).toEqual([2, expect.stringContaining('  stdin:27: ')]);
  const command = /^ {2}(kemari import .*)$/m.exec(refused.stdout)?.[1] ?? '';
  const { exitCode, stdout } = await shell(host, command.replaceAll('NAME', 'br'));
  expect([exitCode, stdout]).toEqual([
    0,
    expect.stringMatching(/'eth1'\) to bridge br1\n.*'lan'\) to bridge br2/),
  ]);
  expect(stdout).toContain('\n  virsh undefine --keep-nvram vm2\n');
});

test('the warning about joined networks comes first', async () => {
  const file = domainFile('cases/two-networks-one-bridge');
  const { exitCode, stdout } = await shell(
    await Host.create(),
    `kemari import <(cat ${file}) "$OUT" --bridge br0`,
  );
  expect([exitCode, stdout]).toEqual([0, expect.stringMatching(/^Warnings:\n.*joins the separate networks/)]);
});

test('minor notices are folded, and come last with --verbose', async () => {
  const host = await Host.create();
  const command = `kemari import ${domainFile('dumps/bios-live')} "$OUT" --force`;
  const { stdout } = await shell(host, command);
  expect(stdout).toMatch(/\n {2}\d+ minor notices are shown only with --verbose: .*unused-controller/);
  expect(stdout).not.toContain('no device uses it');
  const verbose = (await shell(host, `${command} --verbose`)).stdout;
  expect(verbose).not.toContain('--verbose');
  expect(verbose).toMatch(/<memballoon[^]*no device uses it/);
});

test.each([
  [
    'disk-on-drbd',
    /must be moved first: follow "From DRBD" in docs\/migrating.md[^]* disk_mode=vda:replicated /,
  ],
  ['backing-store', /Both nodes need an identical \/srv\/kemari\/base.img/],
])('the next steps for %s', async (name, steps) => {
  const { stdout } = await shell(await Host.create(), `kemari import ${domainFile(`cases/${name}`)} "$OUT"`);
  expect(stdout).toMatch(steps);
});

test.each([
  ['<domain>\n<name>\n</domain>', 'not a libvirt domain'],
  ['', 'stdin is empty'],
  [' '.repeat(300_000), 'is too long'],
])('check-config --json prints an object for unusable input %#', async (input, problem) => {
  const { exitCode, stdout } = await shell(
    await Host.create(),
    'kemari check-config --json /dev/stdin',
    input,
  );
  expect(exitCode).toBe(2);
  expect(JSON.parse(stdout)).toMatchObject({
    complaints: [{ line: expect.any(Number) as number, text: expect.stringContaining(problem) as string }],
    notices: [],
  });
});
