// Location constraints, moves and standby.
import { setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import type { Hazard } from '../../../src/pacemaker/hazards.js';
import { moveCommand } from '../../lab/kemari/resource.js';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { SIDES, type Side } from '../fault.js';
import { COLOCATION, cloneOf, colocate, pcs, run, settle, type Action, type AdminContext } from './action.js';

const side = fc.constantFrom(...SIDES);
const score = fc.constantFrom('100', '20000', 'INFINITY');
const leaves = (which: Side) => (which === 'primary' ? 'moves' : 'stays');

const PREFERENCE = 'preference';

function prefer(context: AdminContext, node: string, points: string, is_for_role: boolean): Promise<string> {
  const clone = cloneOf(context);
  const rule = `constraint-id=${PREFERENCE} role=Promoted score=${points} #uname eq ${node}`;
  // `add` creates the same constraint as `prefers`, and takes an id.
  return pcs(
    context,
    `constraint location ${is_for_role ? `${clone} rule ${rule}` : `add ${PREFERENCE} ${clone} ${node} ${points}`}`,
  );
}

async function removePreference(context: AdminContext): Promise<void> {
  await settle(context);
  await pcs(context, `constraint remove ${PREFERENCE}`);
}

const nameOf = (which: Side, points: string, is_for_role: boolean) =>
  `location constraint for the ${which}${is_for_role ? ' and the Promoted role' : ''} with score ${points}`;

/**
 * With the colocation, Pacemaker before 2.1.7 restarts the guest when a node with this preference returns. Kemari has
 * no defence, and reports a hazard instead.
 */
const isHazard = (points: string, is_for_role: boolean) => points === 'INFINITY' && !is_for_role;

const preference = (which: Side, points: string, is_for_role: boolean): Action => ({
  name: nameOf(which, points, is_for_role),
  then: which === 'primary' ? 'stays' : 'either',
  ...(!isHazard(points, is_for_role) && { overlaps: true }),
  begin: (context) => prefer(context, context[which], points, is_for_role),
  end: removePreference,
});

/** Lowers the score of the preference if `kemari status` advises that. Without the advice, the hazard strikes. */
async function followAdvice(context: AdminContext): Promise<void> {
  const status = await run(context, 'kemari', 'status', '--json', context.guest.resource);
  const { hazards } = JSON.parse(status) as { hazards: readonly Hazard[] };
  const advice = new RegExp(`again with the score (\\d+): pcs constraint remove ${PREFERENCE}$`);
  const points = hazards.map(({ next_step }) => advice.exec(next_step)?.[1]).find(Boolean);
  if (points === undefined) return;
  await pcs(context, `constraint remove ${PREFERENCE}`);
  await prefer(context, context.secondary, points, false);
}

interface Absence {
  readonly name: string;
  leave(context: AdminContext): Promise<unknown>;
  comeBack(context: AdminContext): Promise<unknown>;
}

const STANDBY: Absence = {
  name: 'in standby',
  leave: async (context) => {
    await pcs(context, `node standby ${context.secondary}`);
    await settle(context);
  },
  comeBack: (context) => pcs(context, `node unstandby ${context.secondary}`),
};

const STOPPED: Absence = {
  name: 'stopped',
  leave: ({ guest, secondary }) => stopCluster(guest.lab, secondary),
  comeBack: ({ guest, secondary }) => startCluster(guest.lab, secondary),
};

const preferenceWhileAway = (
  absence: Absence,
  points: string,
  is_for_role: boolean,
  is_colocated: boolean,
): Action => ({
  name: `${nameOf('secondary', points, is_for_role)}, set while that node is ${absence.name}${is_colocated ? '' : ', without the colocation'}`,
  then: 'either',
  begin: async (context) => {
    if (!is_colocated) await pcs(context, `constraint remove ${COLOCATION}`);
    await absence.leave(context);
    await prefer(context, context.secondary, points, is_for_role);
    if (is_colocated && isHazard(points, is_for_role)) await followAdvice(context);
    await absence.comeBack(context);
    await context.guest.protected();
  },
  end: async (context) => {
    await removePreference(context);
    if (!is_colocated) await pcs(context, colocate(cloneOf(context)));
  },
});

async function clear(context: AdminContext): Promise<void> {
  await pcs(context, `resource clear ${cloneOf(context)}`);
}

const ban = (which: Side, is_for_role: boolean): Action => ({
  name: `ban of the ${which}${is_for_role ? ' from the Promoted role' : ''}`,
  then: leaves(which),
  begin: async (context) => {
    await pcs(
      context,
      `resource ban ${cloneOf(context)} ${context[which]}${is_for_role ? ' --promoted' : ''}`,
    );
    await settle(context);
  },
  end: clear,
});

const MOVE: Action = {
  name: 'move',
  then: 'moves',
  begin: (context) => run(context, ...moveCommand(context.guest.resource, context.secondary)),
};

/** pcs itself takes about half a second, so the second command arrives during the demote or the promote. */
const delay = fc.integer({ min: 0, max: 1000 });

const cancelledMove = (delay_ms: number): Action => ({
  name: `move cancelled after ${delay_ms} ms`,
  then: 'either',
  begin: async (context) => {
    await pcs(context, `resource move-with-constraint ${cloneOf(context)} ${context.secondary} --promoted`);
    await sleep(delay_ms);
  },
  end: clear,
});

/** Without `delay_ms`, the standby lasts until the node is empty. */
const standby = (which: Side, delay_ms?: number): Action => ({
  name: `standby of the ${which}${delay_ms === undefined ? '' : ` cancelled after ${delay_ms} ms`}`,
  then: delay_ms !== undefined && which === 'primary' ? 'either' : leaves(which),
  begin: async (context) => {
    await pcs(context, `node standby ${context[which]}`);
    await (delay_ms === undefined ? settle(context) : sleep(delay_ms));
  },
  end: (context) => pcs(context, `node unstandby ${context[which]}`),
});

export const PLACEMENT_ACTIONS: readonly fc.Arbitrary<Action>[] = [
  ...[false, true].flatMap((is_for_role) => [
    fc.tuple(side, score).map(([which, points]) => preference(which, points, is_for_role)),
    fc
      .tuple(
        fc.constantFrom(STANDBY, STOPPED),
        fc.constantFrom('20000', 'INFINITY', 'INFINITY'),
        fc.boolean(),
      )
      .map(([absence, points, is_colocated]) =>
        preferenceWhileAway(absence, points, is_for_role, is_colocated),
      ),
    side.map((which) => ban(which, is_for_role)),
  ]),
  fc.constant(MOVE),
  delay.map(cancelledMove),
  delay.map(cancelledMove),
  side.map((which) => standby(which)),
  fc.tuple(side, delay).map(([which, delay_ms]) => standby(which, delay_ms)),
];
