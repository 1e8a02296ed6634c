// `kemari drill`
import { isIP } from 'node:net';
import { createInterface } from 'node:readline';
import { isatty } from 'node:tty';
import { isDeepStrictEqual } from 'node:util';
import { resourceOfArgument } from '../../actions/context.js';
import { AgentError, quote } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { pathsOf, type Environment } from '../../common/paths.js';
import { printable } from '../../common/printable.js';
import { writeAll } from '../../common/write-all.js';
import { requireRoot } from '../../disks/configured-vm.js';
import { readOverview } from '../../monitoring/overview.js';
import { readHazards } from '../../monitoring/read-hazards.js';
import { lastFencings } from '../../pacemaker/fencing-history.js';
import { cibConfiguration, fencingHistory, nodeName } from '../../pacemaker/tools.js';
import { readSpec } from '../../state/launch.js';
import { awaitArming } from '../check-protection.js';
import { withProgress } from '../progress.js';
import { parseRemoteShell } from '../rsh-option.js';
import { parseTimeout } from '../timeout-option.js';
import { pingNodes, type PingRequest } from './ping-probe.js';
import { planDrill, type DrillEvidence, type Plan } from './plan.js';
import { describePlan, describeReport, reportOf, RESULT_CODES, type Report } from './report.js';
import { DrillRun } from './run.js';

export interface DrillOptions {
  readonly resource: string;
  readonly fence: boolean;
  readonly yes: boolean;
  readonly json: boolean;
  readonly ping: string | undefined;
  /** In seconds. */
  readonly timeout: string | undefined;
  readonly rsh: readonly string[];
}

function print(descriptor: number, lines: readonly string[]): void {
  writeAll(descriptor, lines.map((line) => `${printable(line)}\n`).join(''));
}

/** @throws AgentError only if nothing was changed */
export async function drill(options: DrillOptions, env: Environment): Promise<number> {
  const report = await perform(options, env).catch((error: unknown) => {
    if (!(error instanceof AgentError)) throw error;
    throw new AgentError(error.code, `the drill did not start: ${error.message}`, { cause: error });
  });
  try {
    if (options.json) writeAll(1, `${JSON.stringify(report)}\n`);
    else print(1, describeReport(report));
  } catch {
    // The terminal has hung up. The exit code must still say that the fault was injected.
  }
  return RESULT_CODES[report.result];
}

async function perform(options: DrillOptions, env: Environment): Promise<Report> {
  const { fence, yes, ping: address } = options;
  const [rsh, timeout_ms] = [parseRemoteShell(options.rsh), parseTimeout(options.timeout) ?? limits.drill_ms];
  if (address !== undefined && isIP(address) === 0)
    throw new AgentError('refused', `invalid --ping "${quote(address)}": give the guest's IP address`);
  if (!yes && !isatty(0))
    throw new AgentError('refused', 'standard input is not a terminal: confirm with --yes');
  requireRoot('drill');
  const request = {
    resource: resourceOfArgument(options.resource, env),
    fence,
    local_node: await nodeName(),
  };
  const plan = await requirePlan(request, env);
  const ping = address === undefined ? undefined : await pingRequest(address, plan, request.local_node, env);
  print(2, describePlan(plan));
  if (!yes && !(await isConfirmed())) throw new AgentError('refused', 'it was not confirmed');
  const verify = async () => {
    if (!isDeepStrictEqual(await requirePlan(request, env), plan))
      throw new AgentError('refused', 'the cluster has changed meanwhile: run the command again');
  };
  const findings = await withProgress((report, signal) =>
    new DrillRun(plan, { env, local_node: request.local_node, rsh, ping, timeout_ms, report, signal }).run(
      verify,
    ),
  );
  return reportOf(plan, findings);
}

async function pingRequest(
  address: string,
  plan: Plan,
  local_node: string,
  env: Environment,
): Promise<PingRequest> {
  const spec = plan.vms[0]?.survivor === local_node ? await readSpec(pathsOf(plan.resource, env)) : undefined;
  const has_macvtap = spec?.machine.interfaces.some(({ port }) => port?.macvtap) ?? false;
  return { address, nodes: pingNodes(plan, local_node, has_macvtap), has_macvtap };
}

async function requirePlan(
  request: Pick<DrillEvidence, 'resource' | 'fence' | 'local_node'>,
  env: Environment,
): Promise<Plan> {
  const read = () => readOverview(env);
  const overview = await awaitArming(await read(), read);
  const [hazards, history, cib] = await Promise.all([
    readHazards(overview),
    fencingHistory(limits.whole_cib_ms),
    cibConfiguration(),
  ]);
  const plan = planDrill({ ...request, overview, hazards, fencings: lastFencings(history), cib });
  if (!('reasons' in plan)) return plan;
  const [first = '', ...more] = plan.reasons;
  print(2, more);
  throw new AgentError('refused', first);
}

async function isConfirmed(): Promise<boolean> {
  writeAll(2, 'Start the drill? [y/N] ');
  for await (const answer of createInterface({ input: process.stdin }))
    return /^y(?:es)?$/i.test(answer.trim());
  return false;
}
