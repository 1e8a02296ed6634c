// Derives the steps of `--admin` from the seed. A run consists of rounds. Each round has every kind of action once, in
// random order, and a few random faults. Pushes, a conflicting VM, rollbacks, clock steps and losses of files or their times
// have fixed places, so that a short run includes them.
import fc from 'fast-check';
import { SITE_STOPS, type SiteStop } from '../../lab/site.js';
import { SIDES, otherSide, type Fault, type Side } from '../fault.js';
import { cables, killed, powerLost } from '../faults.js';
import { DEFAULT_GUEST, type GuestKind } from '../guest.js';
import { lastingFaults } from '../lasting-faults.js';
import { faultsNamed } from '../plan.js';
import { PACEMAKER_RESTART } from '../sequences/hosts.js';
import type { Action, AdminContext } from './action.js';
import { CONFLICT } from './conflict.js';
import { fileLoss } from './file-loss.js';
import { NODE_ACTIONS } from './nodes.js';
import { OTHER_RESOURCE_ACTIONS } from './other-resources.js';
import { PARAMETER_ACTIONS } from './parameters.js';
import { PLACEMENT_ACTIONS } from './placement.js';
import { PUSH, afterPush } from './push.js';
import { DISK_ROLLBACK, ROLLBACK } from './rollbacks.js';
import { STALLS } from './stalls.js';
import { CLOCK_STEP, FILE_TIMES_LOSS } from './times.js';
import { UPKEEP_ACTIONS } from './upkeep.js';

export interface AdminStep {
  readonly fault: Fault<AdminContext>;
  readonly holds_ms: number;
  /** The step is an action without a fault. */
  readonly is_planned: boolean;
  /** The whole cluster restarts after the step, and stops in this way. Otherwise one node loses power. */
  readonly restart?: SiteStop;
}

const FAULTS_PER_ROUND = 9;
const LASTING_PER_ROUND = 8;
const OVERLAPS_PER_ROUND = 6;
/** The shuffled steps before the first, second and third group of pushes. */
const PUSH_POSITIONS = [2, 16, 50];
/** A rollback and the loss of a file precede the seventh other step of a round, and every third one after it. */
const DAMAGE_START = 6;
const DAMAGE_PERIOD = 3;
/** The steps of a round, including that damage, before each group of a clock step, a disk rollback and a loss of file times. */
const HISTORY_POSITIONS = [11, 26, 106];
/** A search for a name gives up after this many rounds. */
const ROUNDS_MAX = 500;

const ACTIONS = [
  ...PARAMETER_ACTIONS,
  ...PLACEMENT_ACTIONS,
  ...UPKEEP_ACTIONS,
  ...OTHER_RESOURCE_ACTIONS,
  ...NODE_ACTIONS,
];

/** Runs an action on the other node while the cluster recovers from a fault of `side`. */
function during(fault: Fault, side: Side, action: Action): Fault<AdminContext> {
  const onOther = (context: AdminContext) => ({ ...context, shell: context[otherSide(side)] });
  return {
    name: `${fault.name}, and meanwhile: ${action.name}`,
    begin: async (context) => {
      await fault.begin(context);
      await action.begin(onOther(context));
    },
    end: async (context) => {
      await fault.end?.(context);
      await action.end?.(onOther(context));
    },
  };
}

const singleFault = fc.constantFrom(
  ...SIDES.flatMap((side) =>
    [powerLost(side), cables(side, 'sync'), killed(side, 'engine'), killed(side, 'supervisor')].map(
      (fault) => [fault, side] as const,
    ),
  ),
);

/** Parameter changes outnumber the other actions, so draw from the two groups alike. */
const overlapping = fc
  .oneof(
    fc.oneof(...PARAMETER_ACTIONS),
    fc.oneof(...ACTIONS.filter((one) => !PARAMETER_ACTIONS.includes(one))),
  )
  .filter(({ overlaps }) => overlaps === true);

const overlap = fc
  .tuple(singleFault, overlapping)
  .map(([[fault, side], action]) => during(fault, side, action));

/** After a restart, Pacemaker may demote the guest before it has probed the storage again. */
const withStorage = (fault: Fault): Fault =>
  fault.name === PACEMAKER_RESTART.name ? { ...fault, then: 'either' } : fault;

const anyFault = fc
  .constantFrom(...faultsNamed('').filter(({ needsTwoNode, lasts }) => !needsTwoNode && !lasts))
  .map(withStorage);

const held = (fault: fc.Arbitrary<Fault<AdminContext>>, max_ms: number) =>
  fc.record({ fault, holds_ms: fc.integer({ min: 0, max: max_ms }), is_planned: fc.constant(max_ms === 0) });

const lastingSteps = (kind: GuestKind) =>
  fc
    .subarray([...lastingFaults(kind)], { minLength: LASTING_PER_ROUND, maxLength: LASTING_PER_ROUND })
    .map((faults) => faults.map((fault): AdminStep => ({ fault, holds_ms: 0, is_planned: false })));

const OTHER_STEPS = fc.tuple(
  ...ACTIONS.map((action) => held(action, 0)),
  ...STALLS.map((stall) => held(stall, 0)),
  ...Array.from({ length: FAULTS_PER_ROUND }, () => held(anyFault, 6000)),
  ...Array.from({ length: OVERLAPS_PER_ROUND }, () => held(overlap, 2000)),
);

/** `pcs resource unmanage` fails if the agent creates the same attribute set at that moment. */
const actionAfterPush = fc
  .oneof(...ACTIONS.filter((one) => !PARAMETER_ACTIONS.includes(one)))
  .filter(({ name }) => !name.includes('unmanage'))
  .map(afterPush);

/** The first push also resets the parameters. That can interrupt the sync link, so no other step overlaps it. */
const PUSH_GROUP = fc.tuple(
  held(fc.constant(PUSH), 0),
  held(
    singleFault.map(([fault]) => afterPush(fault)),
    2000,
  ),
  held(actionAfterPush, 0),
  held(CONFLICT, 0),
);

const restarted = (fault: fc.Arbitrary<Action>): fc.Arbitrary<AdminStep> =>
  fc.record({
    fault,
    holds_ms: fc.constant(0),
    is_planned: fc.constant(false),
    restart: fc.constantFrom(...SITE_STOPS),
  });

/** These steps must not change which copy counts as the newest. The clock step comes first, so that the others follow it. */
const HISTORY_GROUP = fc.tuple(restarted(CLOCK_STEP), restarted(DISK_ROLLBACK), restarted(FILE_TIMES_LOSS));

function withHistoryGroups(steps: readonly AdminStep[]): fc.Arbitrary<AdminStep[]> {
  return fc
    .tuple(...HISTORY_POSITIONS.map(() => HISTORY_GROUP))
    .map((groups) => steps.flatMap((step, at) => [...(groups[HISTORY_POSITIONS.indexOf(at)] ?? []), step]));
}

/** Adds the steps that damage a node's files. The losses alternate between the nodes, and continue in the next round. */
function withDamage(steps: readonly AdminStep[], seed: number, round: number): fc.Arbitrary<AdminStep[]> {
  const count = Math.ceil((steps.length - DAMAGE_START) / DAMAGE_PERIOD);
  const pairs = Array.from({ length: count }, (_, index) => {
    const number = round * count + index;
    const loss = fileLoss(number % 2 === 0 ? 'primary' : 'secondary', seed, Math.floor(number / 2));
    return fc.tuple(restarted(ROLLBACK), restarted(fc.constant(loss)));
  });
  return fc
    .tuple(...pairs)
    .map((damage) =>
      steps.flatMap((step, at) => [...(damage[(at - DAMAGE_START) / DAMAGE_PERIOD] ?? []), step]),
    );
}

export function roundOf(seed: number, number: number, kind = DEFAULT_GUEST): readonly AdminStep[] {
  const shuffled = fc
    .tuple(OTHER_STEPS, lastingSteps(kind))
    .map(([others, lasting]) => [...others, ...lasting])
    .chain((steps) => fc.shuffledSubarray(steps, { minLength: steps.length }));
  const round = fc
    .tuple(shuffled, ...PUSH_POSITIONS.map(() => PUSH_GROUP))
    .map(([steps, ...groups]) =>
      steps.flatMap((step, at) => [...(groups[PUSH_POSITIONS.indexOf(at)] ?? []), step]),
    )
    .chain((steps) => withDamage(steps, seed, number))
    .chain(withHistoryGroups);
  // fast-check favours small numbers unless `unbiased` is set.
  return fc.sample(round, { seed: seed * 10_000 + number, numRuns: 1, unbiased: true }).flat();
}

/** Returns step `number` of a seed, counting only the steps whose name contains `named`. */
export function adminStepOf(
  seed: number,
  number: number,
  named = '',
  kind = DEFAULT_GUEST,
): AdminStep | undefined {
  let left = number;
  for (let round = 0, misses = 0; misses < ROUNDS_MAX; round += 1) {
    const steps = roundOf(seed, round, kind).filter(({ fault }) => fault.name.includes(named));
    if (left <= steps.length) return steps[left - 1];
    left -= steps.length;
    misses = steps.length === 0 ? misses + 1 : 0;
  }
  return undefined;
}
