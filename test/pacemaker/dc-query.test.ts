// Runs the real cibadmin on a file.
import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { expect, onTestFinished, vi } from 'vitest';
import { isAwaitingFencing } from '../../src/pacemaker/dc-query.js';
import { testWith } from '../fixtures/prerequisites.js';

const fixture = (name: string) =>
  readFileSync(new URL(`../fixtures/cib/${name}.xml`, import.meta.url), 'utf8');
const withLostN1 = (cib: string) =>
  cib.replace(/(<node_state[^>]*uname="n1"[^>]*)in_ccm="true"/, '$1in_ccm="false"');

testWith('/usr/sbin/cibadmin').for<[string, string, boolean[]]>([
  ['online', fixture('protected'), [false, false]],
  ['lost', withLostN1(fixture('protected')), [true, false]],
  ['fenced', fixture('fenced'), [false, false]],
])('only a lost node awaits its fencing: %s', async ([, cib, expected]) => {
  const folder = await mkdtemp('/tmp/kemari-cib-');
  onTestFinished(() => rm(folder, { recursive: true }));
  // The installed Pacemaker may not know the fixture's schema.
  await writeFile(`${folder}/cib.xml`, cib.replace(/validate-with="[^"]*"/, 'validate-with="none"'));
  vi.stubEnv('CIB_file', `${folder}/cib.xml`);
  vi.stubEnv('PATH', '/usr/sbin');
  expect(await Promise.all(['n1', 'n2'].map(isAwaitingFencing))).toEqual(expected);
});
