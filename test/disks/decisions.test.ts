import { expect, test } from 'vitest';
import { supersedingNode, type SupersedingEvidence } from '../../src/actions/superseded-restore.js';
import { parseRate } from '../../src/cli/rate-option.js';
import { decideStorage, type StorageEvidence } from '../../src/disks/check-storage.js';
import { decideInvalidate, type InvalidateEvidence } from '../../src/disks/decide-invalidate.js';
import { decideRestore, type RestoreEvidence } from '../../src/disks/decide-restore.js';
import type { RecordedRole } from '../../src/pacemaker/cluster-view.js';
import { parseNodeState } from '../../src/state/attribute.js';

/** The states of n2, n3 and so on. An empty string is an offline node. */
const peers = (...states: string[]) =>
  new Map(states.map((state, index) => [`n${index + 2}`, parseNodeState(state)]));

test.each<[string, Partial<InvalidateEvidence>, string | undefined | RegExp]>([
  ['the peer runs the guest', { peers: peers('4:n2:solo:primary') }, 'n2'],
  ['the guest runs here', { local: 'primary', force: true }, /n1 runs the guest/],
  [
    'the instance runs here',
    { local: 'active', peers: peers('4:n2:protected:primary') },
    /not stopped on n1/,
  ],
  ['the peer is offline', { peers: peers(''), force: true }, /only copy of vm1: start n2 first/],
  ['the peer is blank', { peers: peers('0:-:blank:secondary'), force: true }, /no other node reports data/],
  [
    'the peer was invalidated',
    { peers: peers('0:n1:none:secondary'), force: true },
    /no other node reports data/,
  ],
  ['the peer may be blank', { peers: peers('0:-:none:stopped'), force: true }, /no other node reports data/],
  ['the peer has unused data', { peers: peers('0:-:none:secondary'), force: true }, 'n2'],
  ['the guest is stopped', { peers: peers('4:n2:clean:stopped') }, /add --force/],
  ['forced', { peers: peers('2:n1:outdated:stopped', '3:n1:outdated:stopped'), force: true }, 'n3'],
  [
    'all disks are blank',
    { is_blank: true, peers: peers('0:-:none:stopped') },
    /add --force to start from blank/,
  ],
  [
    'the resync of the peer is unfinished',
    { peers: peers('3:n1:outdated:stopped'), inconsistent: new Set(['n2']), force: true },
    /only copy of vm1: the copy on n2 is inconsistent/,
  ],
  [
    'only an older copy is consistent',
    {
      peers: peers('2:n1:outdated:stopped', '3:n1:outdated:secondary'),
      inconsistent: new Set(['n3']),
      force: true,
    },
    'n2',
  ],
  [
    'the disk of the stopped peer was replaced',
    { peers: peers('4:n2:clean:stopped'), checks: new Map([['n2', 'missing']]), force: true },
    /only copy of vm1: a disk on n2 is blank or missing/,
  ],
  [
    'the stopped peer does not check its disks',
    { peers: peers('4:n2:clean:stopped'), checks: new Map([['n2', undefined]]), force: true },
    /n2 has not checked its disks/,
  ],
  [
    'the stopped peer has its data',
    { peers: peers('4:n2:clean:stopped'), checks: new Map([['n2', 'present']]), force: true },
    'n2',
  ],
  ['a forced reinstallation', { is_blank: true, peers: peers('0:-:none:stopped'), force: true }, undefined],
])('invalidate: %s', (_, given, expected) => {
  const base = {
    resource: 'vm1',
    clone: 'ha-vm1',
    me: 'n1',
    local: 'stopped',
    is_blank: false,
    force: false,
  } as const;
  const decision = decideInvalidate({ ...base, peers: peers(), inconsistent: new Set(), ...given });
  if (expected instanceof RegExp) expect(decision.kind === 'refuse' && decision.reason).toMatch(expected);
  else expect(decision).toEqual({ kind: 'allow', source: expected });
});

const roles = (...each: RecordedRole[]) => new Map(each.map((role, index) => [`n${index + 1}`, role]));

test.each<[string, Partial<RestoreEvidence>, number | RegExp]>([
  ['the peer is newest', {}, 8],
  ['the constraint is newest', { generations: [3, 9] }, 10],
  ['a process runs here', { is_active_here: true }, /not stopped on n1: .* disable ha-vm1 --wait/],
  ['the peer runs', { peers: peers('7:n2:solo:primary') }, /not stopped on n2/],
  ['the peer has started', { roles: roles('stopped', 'unpromoted') }, /^refuse: .* not stopped on n2/],
  ['the peer is starting', { roles: roles('stopped', 'unclear') }, /^wait: .* on n2/],
  ['a cleanup has erased the history', { roles: roles('unknown', 'stopped') }, /^wait: .* on n1/],
  ['the peer runs during a probe', { roles: roles('unknown', 'promoted') }, /^refuse: .* on n2/],
  ['the peer is offline', { peers: peers('') }, /on n2 is unknown/],
  ['the peer is fenced', { peers: peers(''), fenced: new Set(['n2']) }, 1_000_000],
  [
    'a peer runs beside a fenced one',
    { peers: peers('', '7:n3:solo:primary'), fenced: new Set(['n2']) },
    /not stopped on n3/,
  ],
])('restore: %s', (_, given, expected) => {
  const decision = decideRestore({
    ...{
      resource: 'vm1',
      clone: 'ha-vm1',
      me: 'n1',
      is_active_here: false,
      generations: [3],
      fenced: new Set<string>(),
      now_ms: 0,
    },
    peers: peers('7:n2:clean:stopped'),
    roles: roles('stopped', 'stopped'),
    ...given,
  });
  if (expected instanceof RegExp)
    expect(decision.kind !== 'allow' && `${decision.kind}: ${decision.reason}`).toMatch(expected);
  else expect(decision).toMatchObject({ kind: 'allow', generation: expected });
});

test.each<[string, Partial<SupersedingEvidence>, string | undefined]>([
  ['the peer is older', { peers: peers('4:n2:clean:stopped') }, undefined],
  ['the peer has completed a restore', {}, 'n2'],
  ['the restore of the peer is unfinished too', { inconsistent: new Set(['n2']) }, undefined],
  ['the peer is offline', { peers: peers('') }, undefined],
  ['the peer runs the guest', { peers: peers('3:n2:solo:primary') }, 'n2'],
  ['the restore still runs', { restore: { generation: 5, is_running: true } }, undefined],
  ['release 0.2.0 wrote the marker', { restore: { generation: undefined, is_running: false } }, 'n2'],
  [
    'release 0.2.0 wrote the marker, and the peer is not newer',
    { restore: { generation: undefined, is_running: false }, generation: 6 },
    undefined,
  ],
])('interrupted restore: %s', (_, given, expected) => {
  const base = { me: 'n1', restore: { generation: 5, is_running: false }, generation: 5 };
  const evidence = { ...base, peers: peers('6:n2:clean:stopped'), inconsistent: new Set<string>(), ...given };
  expect(supersedingNode(evidence)).toBe(expected);
});

test.each<[string, Partial<StorageEvidence>, string]>([
  ['the image exists', { found: 'image' }, 'present'],
  ['the directory has other files', {}, 'present'],
  ['the directory is empty', { found: 'empty directory' }, 'doubtful'],
  ['the directory is missing', { found: 'nothing' }, 'doubtful'],
  ['an empty file system is mounted', { found: 'empty directory', mount: '/srv/vm' }, 'present'],
  ['the mount point of the backup is in use', { found: 'nothing', recorded: '/' }, 'present'],
  ['the mount point of the backup is unused', { recorded: '/srv' }, 'doubtful'],
  ['the operator has created the image anyway', { recorded: '/srv', found: 'image' }, 'present'],
  ['a configured mount point hides the image', { configured: ['/', '/srv'], found: 'image' }, 'unmounted'],
  ['a configured mount point is in use', { configured: ['/', '/srv'], mount: '/srv' }, 'present'],
  ['another mount point is unused', { configured: ['/srv/v', '/mnt'] }, 'present'],
])('storage: %s', (_, given, expected) => {
  const base = { path: '/srv/vm/vda.img', mount: '/', configured: [], recorded: undefined };
  expect(decideStorage({ ...base, found: 'directory', ...given }).kind).toBe(expected);
});

test('--rate takes whole MiB/s', () => {
  expect([[], ['0'], ['1', '50']].map(parseRate)).toEqual([0, 0, 50 * 2 ** 20]);
  for (const text of ['', '-1', '1.5', '5M', '1000000'])
    expect(() => parseRate([text])).toThrow(/invalid --rate/);
});
