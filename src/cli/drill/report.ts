// The announcement, the progress and the result of a drill. Pure.
import type { Verdict } from '../../monitoring/assess.js';
import { NOTHING_OBSERVED, type Observation } from './observation.js';
import type { AffectedVm, Plan } from './plan.js';

/** What is known when a drill ends. */
export interface Findings {
  readonly observations: ReadonlyMap<string, Observation>;
  /** The longest time without a reply to `--ping`. */
  ping_gap_ms: number | null;
  /** The node that has sent the pings. */
  ping_node: string | null;
  /** Why the drill failed, apart from the loss of a guest. */
  readonly failures: string[];
  /** Why the drill ended before the VMs were protected and its failure records were removed. */
  unfinished: string | undefined;
}

export const RESULT_CODES = { passed: 0, failed: 2, unfinished: 3 } as const;

/** The output of `--json`. */
export interface Report {
  readonly resource: string;
  readonly fault: 'kill' | 'fence';
  readonly node: string;
  readonly result: keyof typeof RESULT_CODES;
  readonly vms: readonly VmReport[];
  readonly ping_gap_ms: number | null;
  readonly ping_node: string | null;
  readonly problems: readonly string[];
}

interface VmReport extends AffectedVm, Omit<Observation, 'loss'> {
  /** Null if the drill ended before that was known. */
  readonly kept_running: boolean | null;
}

export const FINISHING = 'waiting for Pacemaker to finish';

/** The progress of a recovery whose guests have kept running. It omits the failure that the drill has caused. */
export function describeRecovery(
  vms: readonly { readonly resource: string; readonly protection: Pick<Verdict, 'state' | 'reason'> }[],
  observations: Findings['observations'],
): string[] {
  const lines = vms.flatMap(({ resource, protection: { state, reason } }) => {
    if (state === 'protected') return [];
    if (state === 'syncing' || state === 'unhealthy' || state === 'crashed')
      return [`${resource}: ${state}: ${reason ?? ''}`];
    const hasReplica = typeof observations.get(resource)?.unprotected_ms === 'number';
    return [hasReplica ? FINISHING : `${resource}: the guest runs; waiting for a new replica`];
  });
  return [...new Set(lines)];
}

export function describePlan({ resource, fence, target, vms, other_resources }: Plan): string[] {
  return [
    fence
      ? `This drill has Pacemaker fence ${target}. Everything on that node stops without a shutdown.`
      : `This drill kills the engine and QEMU of ${resource} on ${target}.`,
    ...vms.map(({ resource: vm, loses, survivor }) =>
      loses === 'primary' ? `  ${vm} fails over to ${survivor}` : `  ${vm} on ${survivor} loses its replica`,
    ),
    ...(other_resources.length > 0 ? [`  Pacemaker recovers ${other_resources.join(', ')}`] : []),
    'Clients wait during the failover. A guest is unprotected until it has a new replica.',
  ];
}

export function reportOf({ resource, fence, target, vms }: Plan, findings: Findings): Report {
  const { observations, ping_gap_ms, ping_node, unfinished } = findings;
  const observed = vms.map((vm) => ({ ...vm, ...(observations.get(vm.resource) ?? NOTHING_OBSERVED) }));
  const failures = [
    ...observed.flatMap((vm) =>
      vm.loss === null
        ? []
        : `${vm.resource}: ${vm.loss}; see /var/log/kemari/${vm.resource}.log on ${vm.survivor}`,
    ),
    ...findings.failures,
  ];
  return {
    resource,
    fault: fence ? 'fence' : 'kill',
    node: target,
    result: failures.length > 0 ? 'failed' : unfinished === undefined ? 'passed' : 'unfinished',
    vms: observed.map(({ loss, ...vm }) => ({
      ...vm,
      kept_running: loss === null ? (vm.gap_ms === null ? null : true) : false,
    })),
    ping_gap_ms,
    ping_node,
    problems: unfinished === undefined ? failures : [...failures, unfinished],
  };
}

const seconds = (ms: number | null) => (ms === null ? null : `${(ms / 1000).toFixed(2)} s`);

export function describeReport({
  resource,
  result,
  vms,
  ping_gap_ms,
  ping_node,
  problems,
}: Report): string[] {
  const describe = (vm: VmReport) => {
    const rows = [
      ['network gap', seconds(vm.gap_ms)],
      ['ping gap', vm.resource === resource ? seconds(ping_gap_ms) : null],
      ['unprotected', seconds(vm.unprotected_ms)],
    ] as const;
    const verdict = { true: 'kept running', false: 'DID NOT KEEP RUNNING', null: 'was not seen to continue' };
    return [
      `${vm.resource}: the guest ${verdict[`${vm.kept_running}`]} on ${vm.survivor}`,
      ...rows.flatMap(([name, value]) => (value === null ? [] : `  ${name.padEnd(12)} ${value}`)),
    ];
  };
  const conclusion = { passed: 'passed', failed: 'FAILED', unfinished: 'is UNFINISHED' }[result];
  const notes =
    ping_gap_ms !== null && ping_node === vms[0]?.survivor
      ? [
          `The switch was not tested, because ${ping_node} has pinged its own guest. Ping the guest from a client.`,
        ]
      : [];
  return [
    ...vms.flatMap(describe),
    ...notes,
    `The drill ${conclusion}.`,
    ...problems.map((one) => `  ${one}`),
  ];
}
