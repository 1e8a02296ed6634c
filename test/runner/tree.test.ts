import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  mkdtempSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { commitAll } from '../fixtures/git.js';
import { SUITES } from './select.js';
import type { Scope } from './stages.js';
import { readTree } from './tree.js';

let root: string;
const file = (name: string) => join(root, name);
const digests = (scope: Scope = 'all'): Record<string, string> =>
  Object.fromEntries(
    Object.entries(readTree(root)?.digests ?? {}).map(([name, both]) => [name, both[scope]]),
  );

function write(name: string, text: string): void {
  mkdirSync(dirname(file(name)), { recursive: true });
  writeFileSync(file(name), text);
}

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'kemari-tree-'));
  const files = { '.gitignore': 'cache\n', 'a.ts': 'a', 'README.md': 'text' };
  for (const [name, text] of Object.entries(files)) writeFileSync(file(name), text);
  return () => {
    rmSync(root, { recursive: true });
  };
});

test('a directory that is no checkout has no identity', () => {
  expect(readTree(root)).toBeNull();
});

test('each kind of uncommitted change alters the digests, and committing it does not', () => {
  commitAll(root);
  const seen = new Set([digests()['engine']]);
  const step = () => {
    const changed = readTree(root);
    expect(changed?.commit).toMatch(/^[\da-f]+-dirty$/);
    expect(seen).not.toContain(changed?.digests['engine']?.all);
    seen.add(changed?.digests['engine']?.all);
    const commit = commitAll(root);
    expect(readTree(root)).toEqual({ ...changed, commit });
  };
  writeFileSync(file('a.ts'), 'edited');
  step();
  writeFileSync(file('b.ts'), 'untracked');
  step();
  chmodSync(file('b.ts'), 0o755);
  step();
  renameSync(file('b.ts'), file('c.ts'));
  step();
  symlinkSync('missing', file('link'));
  step();
  rmSync(file('a.ts'));
  step();
});

test('an ignored file alters no digest', () => {
  commitAll(root);
  const before = readTree(root);
  writeFileSync(file('cache'), 'ignored');
  expect(readTree(root)).toEqual(before);
});

const SOURCES = {
  'test/runner/stages.ts': "import { PROJECT } from '../lab/project.js';",
  'test/scenarios/ceph/ceph.test.ts': "import { step } from '../upgrade/procedure.js';",
  'test/scenarios/upgrade/procedure.ts': "import {\n  shell,\n} from '../admin/shell.js';",
  'test/scenarios/hooks.ts': "import { start } from './storage/start.js';",
  'native/tests/qemu/xen/lifecycle.rs': 'use crate::media::screen;',
};
const ALL = SUITES.map(({ name }) => name);
const ENGINE_ONLY = [
  ...['engine', 'networks-host-vm', 'rdma', 'engine-disks', 'large-guests', 'models'],
  ...['kvm', 'kvm-large', 'kvm-swap', 'linux-6.1'],
];
const WITH_AGENT = ALL.filter((name) => !ENGINE_ONLY.includes(name));
const WITH_MANUAL = [
  'default',
  'core',
  'operations',
  'admin',
  'push',
  'life-cycle',
  'packages',
  'tutorial',
  'sbd',
];

// The suite `default` lints every file.
test.for<[string, string[]]>([
  ['src/main.ts', WITH_AGENT],
  ['native/src/lib.rs', ALL],
  ['test/host-vm/host-vm.ts', ALL],
  ['test/lab/project.ts', ALL],
  ['test/contract/spec/engine.json', ALL],
  ['test/lab/lab.ts', WITH_AGENT],
  ['native/tests/common/skip.rs', ALL],
  ['native/tests/qemu/common/engine.rs', ALL],
  ['native/tests/qemu/main.rs', ALL],
  ['test/scenarios/storage/start.ts', WITH_AGENT],
  ['test/runner/durations.json', []],
  ['.github/workflows/tests.yml', ['default']],
  ['README.md', WITH_MANUAL],
  ['docs/plot.svg', WITH_MANUAL],
  ['test/fencing/decide.test.ts', ['default']],
  ['test/actions/stop.agent.test.ts', ['default', 'agent']],
  ['test/scenarios/upgrade/packages.test.ts', ['default', 'upgrade']],
  ['test/scenarios/upgrade/build-previous.sh', ['default', 'kvm', 'upgrade']],
  ['test/scenarios/upgrade/procedure.ts', ['default', 'ceph', 'upgrade']],
  ['test/scenarios/admin/shell.ts', ['default', 'admin', 'ceph', 'upgrade']],
  ['test/scenarios/faults/crash.test.ts', ['default', 'core', 'faults']],
  ['native/tests/qemu/link.rs', ['default', 'engine']],
  ['native/tests/qemu/media/drives.rs', ['default', 'devices', 'xen']],
  ['native/tests/qemu/networks/ports.rs', ['default', 'networks', 'networks-host-vm']],
  ['native/tests/qemu/kvm/writer.s', ['default', 'engine', 'kvm', 'linux-6.1', 'backports']],
  ['native/tests/disk_model/state.rs', ['default', 'models']],
  ['native/tests/capture_allocation.rs', ['default', 'linux-6.1']],
])('an edit of %s outdates exactly the suites that depend on it', ([name, outdated]) => {
  for (const [source, text] of Object.entries({ [name]: '', ...SOURCES })) write(source, text);
  commitAll(root);
  const before = digests();
  appendFileSync(file(name), '\nedited');
  const after = digests();
  expect(ALL.filter((suite) => after[suite] !== before[suite])).toEqual(outdated);
});

test.for<[string, string[]]>([
  ['src/main.ts', ['default']],
  ['test/lab/lab.ts', ['default']],
  ['test/scenarios/xen/power-cut.ts', ['default']],
  ['README.md', ['default']],
  ['native/src/lib.rs', ALL],
  ['test/host-vm/xen/xen.ts', ALL],
  ['test/lab/project.ts', ALL],
  ['native/tests/qemu/media/drives.rs', ['default', 'devices', 'xen']],
])('an edit of %s outdates exactly the Rust stages that depend on it', ([name, outdated]) => {
  for (const [source, text] of Object.entries({ [name]: '', ...SOURCES })) write(source, text);
  commitAll(root);
  const before = digests('engine');
  appendFileSync(file(name), '\nedited');
  const after = digests('engine');
  expect(ALL.filter((suite) => after[suite] !== before[suite])).toEqual(outdated);
});
