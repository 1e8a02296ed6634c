import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { swtpmProfileRemedy } from '../../src/host/apparmor.js';

const INCLUDE = 'include if exists "/usr/share/kemari/apparmor/swtpm"';

test.each([
  ['swtpm (enforce)', '', true],
  ['swtpm (enforce)', `# ${INCLUDE}`, true],
  ['swtpm (enforce)', INCLUDE, false],
  ['swtpm (enforce)', '#include "/usr/share/kemari/apparmor/swtpm"', false],
  ['swtpm (enforce)', 'capability sys_chroot,', false],
  ['swtpm (complain)', '', false],
  ['libvirtd//swtpm (enforce)', '', false],
])('with the profile "%s" and the local rules "%s", a remedy is due: %s', async (profile, rules, isDue) => {
  const root = await mkdtemp(join(tmpdir(), 'kemari-apparmor-'));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const [path, text] of [
    ['sys/kernel/security/apparmor/profiles', `man_filter (enforce)\n${profile}\n`],
    ['etc/apparmor.d/local/usr.bin.swtpm', `${rules}\n`],
  ] as const) {
    await mkdir(dirname(join(root, path)), { recursive: true });
    await writeFile(join(root, path), text);
  }
  expect(await swtpmProfileRemedy(root)).toEqual(isDue ? expect.stringContaining(INCLUDE) : undefined);
});
