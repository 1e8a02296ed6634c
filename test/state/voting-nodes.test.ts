import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { ResourcePaths } from '../../src/common/paths.js';
import { decideColdEligibility } from '../../src/fencing/promotion/cold-start.js';
import { parseNodeState, type NodeStates } from '../../src/state/attribute.js';
import { initialState, type DurableState } from '../../src/state/durable-state.js';
import { withoutVotingNodes, writeVotingNodes } from '../../src/state/voting-nodes.js';
import { advise } from '../../src/supervisor/boot/advise.js';
import { VotingWatch } from '../../src/supervisor/boot/voting-watch.js';
import type { SupervisorParts } from '../../src/supervisor/cluster/parts.js';

/** The states of n2, n3 and so on. An empty text is a silent node. */
const peers = (...texts: string[]): NodeStates =>
  new Map(texts.map((text, index) => [`n${index + 2}`, parseNodeState(text)]));

/** The state.json of n1, from `GENERATION:OWNER:SYNC`. */
function local(text: string): DurableState {
  const state = parseNodeState(`${text}:secondary`);
  expect.assert(state && state.sync !== 'blank');
  return { ...initialState(''), generation: state.generation, owner: state.owner, sync: state.sync };
}

/** The evidence on n1, which has recorded the silent n2 as voting-only. `others` are the states of n3 and n4. */
function evidenceOf(own: string, others: readonly string[]) {
  const durable = local(own);
  const peer_disks = withoutVotingNodes(peers('', ...others), ['n2'], 'n1', durable);
  return { me: 'n1', durable, peer_disks, engine: { role: 'secondary', state: 'empty' } } as const;
}

const SPARE = '0:-:none:stopped';
const BLANK = '0:-:blank:secondary';

test('a voting-only node counts again if it publishes a state, or if it is the only peer', () => {
  const left = (states: NodeStates) => [...withoutVotingNodes(states, ['n2'], 'n1', undefined).keys()];
  expect(left(peers('', ''))).toEqual(['n3']);
  expect(left(peers(SPARE, ''))).toEqual(['n2', 'n3']);
  expect(left(peers(''))).toEqual(['n2']);
});

test.for([
  ['a new VM', '0:-:none', [BLANK]],
  ['the primary after a power cut', '4:n1:protected', ['4:n1:protected:secondary']],
  ['the secondary after a power cut', '4:n3:protected', ['4:n3:protected:secondary']],
  ['the primary beside an unused spare', '4:n1:protected', ['4:n1:protected:secondary', SPARE]],
  ['the secondary beside an unused spare', '4:n3:protected', ['4:n3:protected:secondary', BLANK]],
  ['the owner after a shutdown', '5:n1:clean', ['4:n1:outdated:secondary', SPARE]],
  ['the last owner, whose peer has lost its state', '5:n1:solo', [BLANK]],
  ['the source of an interrupted resync', '5:n1:protected', ['4:n1:outdated:secondary']],
  ['the source of an interrupted first sync', '1:n1:protected', ['0:-:none:secondary', SPARE]],
  ['the source of an invalidated peer', '4:n1:protected', ['0:n1:blank:secondary']],
] as const)('%s boots without the voting-only node', ([, own, others]) => {
  expect(decideColdEligibility(evidenceOf(own, others), 'vm1').kind).toBe('cold');
});

test.for([
  ['a spare whose primary has lost its disk and its state', '4:n3:outdated', [BLANK]],
  ['a spare whose stateless primary has no instance', '4:n3:outdated', [SPARE]],
  ['a spare whose stateless primary has received part of a resync', '4:n3:outdated', ['0:-:none:secondary']],
  ['a crashed secondary whose primary has lost its state', '4:n3:protected', [BLANK]],
  ['a secondary whose primary has returned from a snapshot', '4:n3:outdated', ['2:n3:protected:secondary']],
  ['a secondary whose primary was removed', '4:n9:outdated', [BLANK]],
  ['a crashed primary whose secondary has lost its state', '4:n1:protected', [BLANK]],
  [
    'a crashed primary that only an older spare remembers',
    '4:n1:protected',
    [BLANK, '2:n1:outdated:stopped'],
  ],
] as const)('%s waits for the recorded node, and names it', ([, own, others]) => {
  const evidence = evidenceOf(own, others);
  expect(decideColdEligibility(evidence, 'vm1').kind).toBe('refuse');
  const facts = { may_boot: false, is_inconsistent: false, kept_from: undefined, candidates: new Map() };
  const advice = advise({ ...evidence, ...facts, resource: 'vm1', clone: 'vm1-clone' });
  expect(advice?.reason).toContain('n2 has not reported its state');
  expect(advice?.next_step).toMatch(/^start n2, .* run on n1: kemari force-boot vm1$/);
});

test.for([
  ['is absent', ['']],
  ['is newer', ['5:n3:clean:stopped']],
  ['has lost its state, but another node is newer', [BLANK, '6:n4:clean:stopped']],
] as const)('the record stays in use if the primary %s', ([, others]) => {
  expect(evidenceOf('4:n3:outdated', others).peer_disks.has('n2')).toBe(false);
});

test.for([
  ['uses the record while the primary has its state', '4:n3:outdated', '5:n3:clean:stopped', ['n3']],
  ['ignores the record if the primary has lost its state', '4:n3:outdated', BLANK, ['n2', 'n3']],
  ['ignores an earlier record on a node that never had the guest', '0:-:none', '', ['n2', 'n3']],
] as const)('the supervisor %s', async ([, own, n3, expected]) => {
  const paths = { state_dir: await mkdtemp(join(tmpdir(), 'kemari-voting-')) } as ResourcePaths;
  onTestFinished(() => rm(paths.state_dir, { recursive: true }));
  await writeVotingNodes(paths, ['n2']);
  const launch = { node: 'n1', peers: ['n2', 'n3'] };
  const stateStore = { known: () => local(own) };
  const watch = new VotingWatch({ paths, launch, stateStore } as unknown as SupervisorParts);
  const states = await watch.peersIn(new Map(n3 === '' ? [] : [['n3', n3]]));
  expect([...states.keys()]).toEqual(expected);
  expect(watch.others).toEqual(expected);
});
