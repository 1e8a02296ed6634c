import { expect, test } from 'vitest';
import type { StoreSummary } from '../../src/common/store-summary.js';
import type { DiskReplicaState } from '../../src/config/replicated-disks.js';
import {
  currentStores,
  describeStoreLosses,
  waitForStores,
} from '../../src/fencing/promotion/device-stores.js';
import { decideScore } from '../../src/fencing/promotion/score.js';
import { formatNodeState, parseNodeState } from '../../src/state/attribute.js';
import { initialState, type DurableState } from '../../src/state/durable-state.js';
import { advise } from '../../src/supervisor/boot/advise.js';

const template: StoreSummary = { contents: 'template', digest: '0' };
const stale: StoreSummary = { contents: 'boot-entries', digest: 'a' };
const current: StoreSummary = { contents: 'boot-entries', digest: 'b' };
const noEntries: StoreSummary = { contents: 'variables', digest: 'c' };
const history: Partial<DurableState> = { generation: 4, owner: 'n1', sync: 'clean' };
const outdated: Partial<DurableState> = { generation: 3, owner: 'n1', sync: 'outdated' };

function node(
  nvram: StoreSummary | undefined,
  copies: DiskReplicaState = 'none',
  state: Partial<DurableState> = {},
) {
  return { nvram, blank_disks: copies === 'blank', durable: { ...initialState('', copies), ...state } };
}
type Node = ReturnType<typeof node> & { tpm?: StoreSummary };

function mayBoot(me: string, own: Node, peer: Node | undefined, boot_elsewhere = false): boolean {
  const attribute = peer && formatNodeState(peer.durable, 'secondary', peer.blank_disks, peer);
  const peer_disks = new Map([[me === 'n1' ? 'n2' : 'n1', parseNodeState(attribute)]]);
  const engine = { role: 'secondary', state: 'empty' } as const;
  return decideScore({ ...own, me, engine, peer_disks, boot_elsewhere, state_writable: true }) !== null;
}

test.each([
  ['no file anywhere', node(template), node(template), [true, true]],
  ['a file on one node', node(current), node(template), [true, false]],
  ['different copies of the same kind', node(current), node(stale), [false, false]],
  ['identical copies', node(current), node(current), [true, true]],
  ['a copy without boot entries', node(stale), node(noEntries), [true, false]],
  ['custom keys without boot entries', node(noEntries), node(template), [true, false]],
  ['another copy beside blank disks', node(current, 'written'), node(stale, 'blank'), [true, false]],
  [
    'disk data and different copies on both nodes',
    node(current, 'written'),
    node(stale, 'written'),
    [false, false],
  ],
  [
    'disk data and boot entries on different nodes',
    node(template, 'written'),
    node(current, 'blank'),
    [false, false],
  ],
  ['blank disks everywhere', node(current, 'blank'), node(template, 'blank'), [true, false]],
  ['a newer generation', node(noEntries, 'none', history), node(current, 'none', outdated), [true, false]],
  ['a lost file', node(template, 'none', history), node(undefined, 'none', outdated), [false, false]],
  ['a reset on all nodes', node(template, 'none', history), node(template, 'none', outdated), [true, false]],
])('cold boot with %s', (_, n1, n2, expected) => {
  expect([mayBoot('n1', n1, n2), mayBoot('n2', n2, n1)]).toEqual(expected);
});

const imported: StoreSummary = { contents: 'imported', digest: 'd' };
const withTpm = (base: Node, tpm: StoreSummary): Node => ({ ...base, tpm });

test.each([
  ['a new TPM', withTpm(node(undefined), template), withTpm(node(undefined), template), [true, true]],
  [
    "libvirt's state on one node",
    withTpm(node(current), imported),
    withTpm(node(current), template),
    [true, false],
  ],
  [
    "libvirt's state on both nodes",
    withTpm(node(undefined), imported),
    withTpm(node(undefined), { ...imported, digest: 'e' }),
    [false, false],
  ],
  [
    'the variables and the TPM on different nodes',
    withTpm(node(template), imported),
    withTpm(node(current), template),
    [false, false],
  ],
  [
    "a lost file that libvirt's old state has replaced",
    withTpm(node(undefined, 'none', history), imported),
    withTpm(node(undefined, 'none', outdated), noEntries),
    [false, false],
  ],
  [
    'a TPM that is added later',
    withTpm(node(undefined, 'none', history), imported),
    withTpm(node(undefined, 'none', outdated), template),
    [true, false],
  ],
])('cold boot with %s', (_, n1, n2, expected) => {
  expect([mayBoot('n1', n1, n2), mayBoot('n2', n2, n1)]).toEqual(expected);
});

/** The evidence of n1. The attributes are those of n2, n3 and so on. */
function evidenceOf(own: Node, ...attributes: string[]) {
  const peer_disks = new Map(attributes.map((text, index) => [`n${index + 2}`, parseNodeState(text)]));
  return { ...own, me: 'n1', peer_disks };
}

function adviceOf(own: Node, ...attributes: string[]) {
  return advise({
    ...evidenceOf(own, ...attributes),
    ...{ resource: 'vm1', clone: 'vm1-clone', candidates: new Map() },
    ...{ may_boot: false, is_inconsistent: false, kept_from: undefined },
  });
}

test.each([1, 999999999999999])('the file time %i of a peer does not avoid the choice', (time) => {
  expect(adviceOf(node(current), `0:-:none:secondary:boot-entries,${time},a`)).toEqual({
    reason:
      'n1 and n2 have different copies of the UEFI variables, and Kemari cannot tell which one the guest has used last',
    next_step: 'find the node that ran the guest last, then run there: kemari force-boot vm1',
  });
});

test.each<[string, Node, string[]]>([
  ['an identical copy', node(current), ['0:-:none:secondary:boot-entries,1,b']],
  ['the only disk data', node(current, 'blank'), ['0:-:unknown:secondary:boot-entries,1,a']],
  ['a used copy and a generation', node(current), ['1:n2:clean:secondary:boot-entries,1,a']],
  [
    'a better copy than two rivals',
    node(noEntries),
    ['0:-:none:secondary:variables,1,a', '0:-:none:secondary:boot-entries,1,b'],
  ],
])('a peer with %s needs no choice', (_, own, attributes) => {
  expect(waitForStores(evidenceOf(own, ...attributes), 'vm1')?.advice).toBeUndefined();
});

// A peer with release 0.8.0 gives no advice, so this node must give it in both cases.
test("a peer's better variables do not hide the choice between TPM states", () => {
  const peer = '0:-:none:secondary:boot-entries,1,b:tpm,imported,1,e';
  expect(adviceOf(withTpm(node(template), imported), peer)?.reason).toContain('copies of the TPM state,');
});

test.each<[string, Partial<DurableState>, string]>([
  ['n1', history, '3:n1:outdated'],
  ['n2', outdated, '4:n2:clean'],
  ['n2', { generation: 4, owner: 'n2', sync: 'protected' }, '4:n2:protected'],
])("a later choice between libvirt's states boots from the newest disks, on %s", (newest, own, peer) => {
  const advice = adviceOf(
    withTpm(node(undefined, 'none', own), imported),
    `${peer}:secondary:tpm,imported,1,e`,
  );
  expect(advice?.next_step).toMatch(
    new RegExp(`to ${newest}, and enable it;.* run on ${newest}: kemari force-boot vm1$`),
  );
});

test('force-boot names only the copies that an ordinary boot would not overwrite', () => {
  const peers = ['boot-entries,1,a', 'boot-entries,1,b', 'template,0,0'].map(
    (one) => `0:-:none:secondary:${one}`,
  );
  expect(describeStoreLosses(evidenceOf(node(current), ...peers))).toEqual([
    'n2 has another copy of the UEFI variables. The initial sync overwrites that copy.',
  ]);
});

test('release 0.8.0 can parse the attribute, and finds no later time than the one in it', () => {
  const attribute = formatNodeState(initialState(''), 'secondary', false, { nvram: current });
  expect(attribute).toBe('0:-:none:secondary:boot-entries,999999999999999,b');
});

test('boot_elsewhere needs a copy that has been synced', () => {
  const nodes = [
    node(template),
    node(stale),
    node(stale, 'none', outdated),
    node(undefined, 'none', outdated),
  ];
  expect(nodes.map((own) => mayBoot('n2', own, undefined, true))).toEqual([false, false, true, true]);
});

test('the summary from start expires with its generation', () => {
  const launch = { nvram: { generation: 0, summary: template } };
  expect(currentStores(launch, initialState(''))).toEqual({ nvram: template });
  expect(currentStores(launch, { ...initialState(''), generation: 1 })).toEqual({});
});
