// Refresh, cleanup, maintenance mode, and changes of operations, meta attributes and cluster properties.
import fc from 'fast-check';
import { STORAGE, cloneOf, pcs, settle, type Action, type AdminContext } from './action.js';

/** In a pcs command line, VM, CLONE and PRIMARY or SECONDARY stand for the names of the step. */
const expand = (context: AdminContext, line: string) =>
  line
    .replace('VM', context.guest.resource)
    .replace('CLONE', cloneOf(context))
    .replace('PRIMARY', context.primary)
    .replace('SECONDARY', context.secondary);

const command = (line: string, then: Action['then'] = 'stays'): Action => ({
  name: `pcs ${line}`,
  then,
  overlaps: true,
  begin: (context) => pcs(context, expand(context, line)),
});

const anyOf = (...lines: readonly string[]) => fc.constantFrom(...lines.map((line) => command(line)));

/** A probe that finds a running instance changes how Pacemaker treats the next parameter change. */
const updateAfterRefresh = (time: string): Action => ({
  name: `refresh, then interval=${time}`,
  then: 'stays',
  begin: async (context) => {
    await pcs(context, `resource refresh ${context.guest.resource}`);
    await settle(context);
    await pcs(context, `resource update ${context.guest.resource} interval=${time}`);
  },
});

const MODES = [
  ['property set maintenance-mode=true', 'property set maintenance-mode='],
  ['node maintenance PRIMARY', 'node unmaintenance PRIMARY'],
  ['node maintenance SECONDARY', 'node unmaintenance SECONDARY'],
  ['resource unmanage CLONE', 'resource manage CLONE'],
  ['resource meta CLONE maintenance=true', 'resource meta CLONE maintenance='],
] as const;

function maintenance([enter, leave]: (typeof MODES)[number], work: string): Action {
  const pcsAndIdle = async (context: AdminContext, line: string) => {
    await pcs(context, expand(context, line));
    await settle(context);
  };
  return {
    name: `maintenance (pcs ${enter}) with pcs ${work}`,
    then: 'stays',
    begin: async (context) => {
      await pcsAndIdle(context, enter);
      await pcsAndIdle(context, work);
    },
    end: (context) => pcs(context, expand(context, leave)),
  };
}

const anyMaintenance = fc
  .tuple(
    fc.constantFrom(...MODES),
    fc.constantFrom(
      'resource refresh VM',
      'resource update VM hold_mib=8',
      'resource update VM sync_port=7952',
    ),
  )
  .map(([mode, work]) => maintenance(mode, work));

export const UPKEEP_ACTIONS: readonly fc.Arbitrary<Action>[] = [
  anyOf('resource refresh VM', 'resource refresh VM node=PRIMARY', 'resource refresh VM node=SECONDARY'),
  // Pacemaker may demote the guest before it has probed the storage again.
  fc.constantFrom(command('resource refresh', 'either'), command(`resource refresh ${STORAGE}`, 'either')),
  anyOf('resource cleanup', 'resource cleanup VM'),
  fc.integer({ min: 21, max: 49 }).map((time_ms) => updateAfterRefresh(`${time_ms}ms`)),
  anyMaintenance,
  anyMaintenance,
  anyOf(
    'resource update VM op stop timeout=150s',
    'resource update VM op start timeout=120s',
    'resource meta CLONE failure-timeout=10min',
    'resource meta CLONE notify=true',
    'resource defaults update resource-stickiness=100',
    'property set cluster-recheck-interval=2min',
  ),
];
