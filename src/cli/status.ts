import { exitCode, exitCodeOf } from '../pacemaker/exit-codes.js';
import { AgentError, quote } from '../common/error.js';
import type { Environment } from '../common/paths.js';
import { printable } from '../common/printable.js';
import { writeAll } from '../common/write-all.js';
import { resourceOfArgument } from '../actions/context.js';
import { summaryJson } from '../history/event-json.js';
import { clusterDenial } from '../pacemaker/cluster-access.js';
import { describeInstance } from '../monitoring/describe-instance.js';
import { explainAbsence } from '../monitoring/explain-absence.js';
import { readOverview, type Overview, type VmOverview } from '../monitoring/overview.js';
import { readHazards, type Hazards } from '../monitoring/read-hazards.js';
import { readHistories, type Histories } from '../monitoring/read-histories.js';
import { summarize } from '../monitoring/summary.js';
import { awaitArming, awaitProtection, obstacles, unarmed } from './check-protection.js';

export interface StatusOptions {
  readonly resource: string | undefined;
  readonly json: boolean;
  /** With `json`, also lists the VMs that have no instance on this node. */
  readonly all: boolean;
  /** Also shows the internal values of the local instances. */
  readonly verbose: boolean;
  readonly check: boolean;
  readonly wait: boolean;
  /** The limit of `wait` in seconds. */
  readonly timeout: string | undefined;
}

interface Findings {
  readonly hazards: Hazards;
  readonly histories: Histories;
}

/**
 * `kemari status`: prints the protection of every VM, and the details of the instances on this node.
 * @returns 7 if no instance runs here, and 4 if the caller may not see that; with `check` or `wait`, 1 unless all VMs are protected; with `check`,
 * also 1 if there is a hazard or an unarmed pair
 */
export async function status(options: StatusOptions, env: Environment): Promise<number> {
  const resource = options.resource === undefined ? undefined : resourceOfArgument(options.resource, env);
  const timeout_ms = timeoutOf(options);
  const read = () => readOverview(env, resource);
  const first = await (options.wait ? awaitProtection(env, resource, timeout_ms) : read());
  const isCheck = options.check || options.wait;
  if (first.is_denied) {
    writeAll(2, `kemari: ${clusterDenial().message}\n`);
    if (options.json) printJson(first, { hazards: new Map(), histories: new Map() }, options);
    return isCheck ? exitCode.generic : exitCodeOf['not-permitted'];
  }
  const overview = await explainAbsence(options.check ? await awaitArming(first, read) : first);
  const [hazards, histories] = await Promise.all([readHazards(overview), readHistories(overview, env)]);
  const findings = { hazards, histories };
  const isDenied = overview.vms.some(({ local }) => local.details.denied);
  if (options.json && isDenied)
    writeAll(2, 'warning: omitting the local instances: run kemari status as root to see them\n');
  if (options.json) printJson(overview, findings, options);
  else writeAll(1, `${format(overview, findings, isCheck && !options.verbose, options.verbose)}\n`);
  // A hazard does not pass by itself, so `--wait` alone ignores it.
  if (options.check && [...hazards.values()].some((list) => list.length > 0)) return exitCode.generic;
  if (options.check && unarmed(overview).length > 0) return exitCode.generic;
  if (isCheck)
    return obstacles(overview, resource !== undefined).length === 0 ? exitCode.ok : exitCode.generic;
  if (overview.vms.some(({ local: { details } }) => !details.denied && details.phase !== 'none'))
    return exitCode.ok;
  return isDenied ? exitCodeOf['not-permitted'] : exitCode.not_running;
}

function printJson(
  { vms }: Overview,
  { hazards, histories }: Findings,
  { resource, all, check, wait }: StatusOptions,
): void {
  const listsAll = all || check || wait || resource !== undefined;
  const listed = vms
    .filter(({ is_local, local }) => is_local || local.details.denied === true || listsAll)
    .map((vm) => ({
      ...vm.local.details,
      // Every object has these fields, so an unknown value is null.
      ...(vm.local.details.denied && { phase: null, failure: null }),
      protection: vm.protection,
      hazards: hazards.get(vm.resource) ?? [],
      history: summaryJson(histories.get(vm.resource)),
    }));
  writeAll(1, `${JSON.stringify(resource === undefined ? listed : listed[0])}\n`);
}

function timeoutOf({ wait, timeout }: StatusOptions): number {
  if (timeout === undefined) return Infinity;
  if (!wait) throw new AgentError('unknown-command', '--timeout needs --wait: see kemari status --help');
  if (/^\d{1,7}s?$/.test(timeout)) return Number.parseInt(timeout, 10) * 1000;
  throw new AgentError(
    'unknown-command',
    `invalid --timeout "${quote(timeout)}": give a whole number of seconds`,
  );
}

function format(
  { cluster, vms }: Overview,
  { hazards, histories }: Findings,
  isBrief: boolean,
  isVerbose: boolean,
): string {
  if (vms.length === 0) {
    const why =
      typeof cluster === 'string'
        ? `failed to query Pacemaker: ${printable(cluster)}`
        : 'the cluster has no Kemari resource';
    return `no resource runs on this node\n${why}`;
  }
  // If the cluster has no such resource or does not answer, the local error is the best explanation.
  const hasDetails = ({ is_local, local, protection }: VmOverview) =>
    !isBrief && (is_local || local.details.denied === true || protection.state === 'unknown');
  const details = vms.filter(hasDetails).map(({ local }) => describeInstance(local.details, isVerbose));
  return [...vms.map((vm) => summarize(vm, hazards.get(vm.resource), histories.get(vm.resource))), ...details]
    .filter(Boolean)
    .join('\n\n');
}
