// Derives each scenario of `--differential` from the seed. A scenario names machines by their role, so that it can be
// repeated on another cluster. Pure.
import fc from 'fast-check';
import { DURING_SLOW_ACTION, isBusyStep } from '../busy.js';
import { sample } from '../plan.js';

export const TOPOLOGIES = {
  'two nodes with a device': { nodes: 2, qdevice: true },
  'three nodes': { nodes: 3, qdevice: false },
  'four nodes with a device': { nodes: 4, qdevice: true },
} as const;
export type Topology = keyof typeof TOPOLOGIES;

/** The roles before the condition begins. `third` and `fourth` hold no copy of the guest. */
const NODE_ROLES = ['primary', 'secondary', 'third', 'fourth'] as const;
export type NodeRole = (typeof NODE_ROLES)[number];
export type Role = NodeRole | 'device host';

const PLAIN_CONDITIONS = [
  'none',
  'the witness is down',
  'the fence device fails at first',
  'the DC is busy',
  'other resources have constraints',
] as const;

export type Condition =
  | { readonly kind: (typeof PLAIN_CONDITIONS)[number] }
  | { readonly kind: 'in standby' | 'stopped'; readonly node: NodeRole };

/** `cluster` stands for both Corosync links. */
export type NetworkName = 'cluster' | 'sync' | 'quorum' | 'every';

export type Fault = { readonly holds_ms: number } & (
  | { readonly kind: 'power' | 'stall'; readonly machine: Role }
  | { readonly kind: 'qnetd stall' }
  | { readonly kind: 'network stall'; readonly network: NetworkName }
  /** A machine in neither group reaches both. */
  | { readonly kind: 'partition'; readonly groups: readonly [readonly Role[], readonly Role[]] }
);

export interface Scenario {
  readonly topology: Topology;
  /** Whether the primary has the lower node id of the pair. A quorum device breaks ties by that. */
  readonly primary_id: 'lower' | 'higher';
  readonly conditions: readonly Condition[];
  readonly fault: Fault;
  /** The fault strikes while a slow action holds Pacemaker up. */
  readonly is_busy?: boolean;
}

/** A cluster takes a minute to start, so this many consecutive scenarios share a topology. */
const BLOCK = 10;
const SEARCHED_MAX = 5000;
const STALL_MS = { min: 1000, max: 10_000 };
/** This outlasts the detection and the fencing of an untuned cluster. */
export const LASTING_MS = 25_000;

function conditionsFor(nodes: readonly NodeRole[]): fc.Arbitrary<Condition>[] {
  return [
    ...PLAIN_CONDITIONS.map((kind) => fc.constant({ kind })),
    ...(['in standby', 'stopped'] as const).map((kind) =>
      fc.constantFrom(...nodes).map((node) => ({ kind, node })),
    ),
  ];
}

function faultFor(nodes: readonly NodeRole[], hasDevice: boolean): fc.Arbitrary<Fault> {
  const machines: readonly Role[] = hasDevice ? [...nodes, 'device host'] : nodes;
  const machine = fc.constantFrom(...machines);
  const stall_ms = fc.integer(STALL_MS);
  const networks = ['cluster', 'sync', 'every', ...(hasDevice ? (['quorum'] as const) : [])] as const;
  // Between two sites, the device's host can stay outside the partition.
  const groups = fc
    .constantFrom(machines, machines, nodes)
    .chain((all) =>
      fc
        .subarray([...all], { minLength: 1, maxLength: all.length - 1 })
        .map((one) => [one, all.filter((role) => !one.includes(role))] as const),
    );
  const weighted = (weight: number, arbitrary: fc.Arbitrary<Fault>) => ({ weight, arbitrary });
  const kind = <Kind extends Fault['kind']>(name: Kind) => fc.constant(name);
  return fc.oneof(
    weighted(2, fc.record({ kind: kind('power'), machine, holds_ms: fc.constant(LASTING_MS) })),
    weighted(3, fc.record({ kind: kind('stall'), machine, holds_ms: stall_ms })),
    weighted(Number(hasDevice), fc.record({ kind: kind('qnetd stall'), holds_ms: stall_ms })),
    weighted(
      3,
      fc.record({ kind: kind('network stall'), network: fc.constantFrom(...networks), holds_ms: stall_ms }),
    ),
    weighted(
      4,
      fc.record({ kind: kind('partition'), groups, holds_ms: fc.oneof(stall_ms, fc.constant(LASTING_MS)) }),
    ),
  );
}

/** Returns scenario `number` (from 1) of a seed. The conditions take turns. */
export function scenarioOf(seed: number, number: number): Scenario {
  const names = Object.keys(TOPOLOGIES) as Topology[];
  const topology = names[Math.floor((number - 1) / BLOCK) % names.length] ?? 'three nodes';
  const { nodes: count, qdevice } = TOPOLOGIES[topology];
  const nodes = NODE_ROLES.slice(0, count);
  const conditions = conditionsFor(nodes);
  const turn = (seed + number) % conditions.length;
  const scenario = fc.record({
    topology: fc.constant(topology),
    primary_id: fc.constantFrom('lower', 'higher'),
    conditions: fc.tuple(...conditions.slice(turn, turn + 1)),
    fault: faultFor(nodes, qdevice),
  });
  return { ...sample(scenario, seed, number), is_busy: isBusyStep(number) };
}

function describeFault(fault: Fault): string {
  const duration = `for ${(fault.holds_ms / 1000).toFixed(1)} s`;
  switch (fault.kind) {
    case 'power':
      return `power of the ${fault.machine}`;
    case 'stall':
      return `stall of the ${fault.machine} ${duration}`;
    case 'qnetd stall':
      return `stall of corosync-qnetd ${duration}`;
    case 'network stall':
      return `stall of ${fault.network === 'every' ? 'every' : `the ${fault.network}`} network ${duration}`;
    case 'partition':
      return `partition of ${fault.groups.map((group) => group.join(' and ')).join(' from ')} ${duration}`;
  }
}

export function describeScenario({ topology, primary_id, conditions, fault, is_busy }: Scenario): string {
  const named = conditions.flatMap((one) =>
    'node' in one ? `the ${one.node} is ${one.kind}` : one.kind === 'none' ? [] : one.kind,
  );
  return (
    [topology, `${primary_id} primary`, ...named, describeFault(fault)].join('; ') +
    (is_busy ? DURING_SLOW_ACTION : '')
  );
}

/** Whether the name of a scenario soon after `from` contains `text`. */
export function hasScenario(seed: number, from: number, text: string): boolean {
  const numbers = Array.from({ length: SEARCHED_MAX }, (_, index) => from + index);
  return numbers.some((number) => describeScenario(scenarioOf(seed, number)).includes(text));
}
