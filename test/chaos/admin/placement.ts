// Location constraints, moves and standby.
import { setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import { moveCommand } from '../../lab/kemari/resource.js';
import { startCluster, stopCluster } from '../../lab/node-changes.js';
import { SIDES, type Side } from '../fault.js';
import { cloneOf, pcs, run, settle, type Action, type AdminContext } from './action.js';

const side = fc.constantFrom(...SIDES);
const score = fc.constantFrom('100', '20000', 'INFINITY');
const leaves = (which: Side) => (which === 'primary' ? 'moves' : 'stays');

/** A location constraint for the node that had the role `which` at the start of the step. */
function preference(which: Side, points: string, is_for_role: boolean): Action {
  const id = (context: AdminContext) => `location-${cloneOf(context)}-${context[which]}-${points}`;
  const text = (context: AdminContext) =>
    is_for_role
      ? `rule id=${id(context)}-rule constraint-id=${id(context)} role=Promoted score=${points} #uname eq ${context[which]}`
      : `prefers ${context[which]}=${points}`;
  return {
    name: `location constraint for the ${which}${is_for_role ? ' and the Promoted role' : ''} with score ${points}`,
    then: which === 'primary' ? 'stays' : 'either',
    overlaps: true,
    begin: (context) => pcs(context, `constraint location ${cloneOf(context)} ${text(context)}`),
    end: async (context) => {
      await settle(context);
      await pcs(context, `constraint remove ${id(context)}`);
    },
  };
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

function preferenceWhileAway(absence: Absence, points: string, is_for_role: boolean): Action {
  const constraint = preference('secondary', points, is_for_role);
  return {
    name: `${constraint.name}, set while that node is ${absence.name}`,
    then: 'either',
    begin: async (context) => {
      await absence.leave(context);
      await constraint.begin(context);
      await absence.comeBack(context);
      await settle(context);
      await context.guest.protected();
    },
    end: async (context) => constraint.end?.(context),
  };
}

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
      .tuple(fc.constantFrom(STANDBY, STOPPED), fc.constantFrom('20000', 'INFINITY'))
      .map(([absence, points]) => preferenceWhileAway(absence, points, is_for_role)),
    side.map((which) => ban(which, is_for_role)),
  ]),
  fc.constant(MOVE),
  delay.map(cancelledMove),
  delay.map(cancelledMove),
  side.map((which) => standby(which)),
  fc.tuple(side, delay).map(([which, delay_ms]) => standby(which, delay_ms)),
];
