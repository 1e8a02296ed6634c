// `kemari adopt`
import { setTimeout as sleep } from 'node:timers/promises';
import { monotonic } from '../../common/clock.js';
import { AgentError, messageOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import { pathsOf, type Environment } from '../../common/paths.js';
import { diskModeOf } from '../../config/replicated-disks.js';
import { nameOfSource } from '../../domain/disk-source.js';
import { readOverview, type Overview } from '../../monitoring/overview.js';
import { failuresOf } from '../../pacemaker/cluster-status.js';
import { valuesOf } from '../../pacemaker/parameter-texts.js';
import { cib, clusterStatus } from '../../pacemaker/tools.js';
import { describeVm } from '../../tune/describe.js';
import { tuningRisks } from '../../tune/missing-tuning.js';
import { planTuning } from '../../tune/plan.js';
import { formatFindings } from '../check-config.js';
import { awaitArming } from '../check-protection.js';
import { formatNotices, section } from '../import-domain.js';
import { parseBridges, parseDrops } from '../import-options.js';
import { tuningForNewVm } from '../new-vm-tuning.js';
import { parseTimeout } from '../timeout-option.js';
import { collectTuneEvidence } from '../tune-evidence.js';
import { observe, type AdoptRequest, type Observation } from './adopt-evidence.js';
import { logAfterHangup, UnfinishedReturn, whileChanging, whilePlanningAdoption } from './guest-state.js';
import { resourceToAdopt } from './names.js';
import { whyNotPlaced } from './placement.js';
import { planAdoption, type AdoptPlan } from './plan-adopt.js';
import type { DiskMode } from './plan-disks.js';
import { returnToLibvirt, type Return } from './release.js';
import { readSaved, type Origin, type SavedVirtualDomain } from './saved-definition.js';
import { refuse, Session, type SessionOptions } from './session.js';
import { commandLine, describeStep, type Step } from './step.js';
import { idOfDomain, type DomainId } from './virsh.js';

export interface AdoptOptions extends SessionOptions {
  readonly name: string;
  readonly disk_mode: string | undefined;
  /** In seconds. */
  readonly timeout: string | undefined;
  /** The options of `kemari import`. */
  readonly bridge: readonly string[];
  readonly drop: readonly string[];
  readonly qemu_commandline: boolean;
  readonly force: boolean;
  readonly verbose: boolean;
}

const UNPROTECTED = 2;

export async function adopt(options: AdoptOptions, env: Environment): Promise<number> {
  const answers = new Map<string, DiskMode>();
  const request = requestOf(options, answers, env);
  const { resource } = request;
  const session = await Session.open('adopt', options, env, parseTimeout(options.timeout));
  const start = await whilePlanningAdoption(session, resource, () =>
    begin(session, request, answers, options),
  );
  const { steps, plan } = start;
  const constraints = start.origin.virtual_domain?.constraints ?? [];
  if (options.dry_run) {
    session.report({ resource, result: 'planned', constraints, gap: null }, steps);
    return 0;
  }
  const isProtected = await whileChanging(session, resource, start.domain, async () => {
    if (plan) await handOver(session, request, answers, plan);
    // Only the run that the operator has confirmed may undo the adoption.
    return await awaitProtection(session, resource, plan !== undefined);
  });
  const gap = isProtected ? await describeGap(session, resource) : null;
  if (!isProtected)
    session.say(
      `To return the VM to libvirt instead, run: ${commandLine('kemari', ...session.releaseArguments(resource))}`,
    );
  session.say(...describeConstraints('Create the constraints again:', constraints));
  session.report({ resource, result: isProtected ? 'protected' : 'unprotected', constraints, gap }, steps);
  return isProtected ? 0 : UNPROTECTED;
}

interface Start {
  readonly domain: DomainId;
  readonly origin: Origin;
  readonly steps: readonly Step[];
  /** Absent if the resource exists. */
  readonly plan?: AdoptPlan;
}

/** Checks the cluster, shows the plan and asks for the confirmation. Changes nothing. @throws AgentError */
async function begin(
  session: Session,
  request: AdoptRequest,
  answers: Map<string, DiskMode>,
  options: AdoptOptions,
): Promise<Start> {
  const { resource } = request;
  const existing = (await clusterStatus()).vms.find(({ id }) => id === resource);
  if (existing) {
    const saved = await readSaved(resource);
    if (!saved || existing.disabled)
      refuse({
        reasons: [
          `${resource} is already a Kemari resource: see kemari status ${resource}, or return it with kemari release ${resource}`,
        ],
      });
    session.say(`The resource ${resource} exists, so only the wait for its protection remains.`);
    return { domain: idOfDomain(saved.xml), origin: saved.origin, steps: [] };
  }
  const first = await requirePlan(session, request, answers);
  const { plan, origin, evidence } = first;
  const reasons = await whyNotPlaced({
    ...{ resource, creation: plan.creation, replaces_virtual_domain: evidence.has_virtual_domain },
    ...{ node: session.me, peers: evidence.others.map(({ node }) => node) },
  });
  if (reasons.length > 0) refuse({ reasons });
  const steps = [plan.files, plan.checks, plan.leave, plan.create].flat();
  session.say(...describePlan(first, steps, options));
  if (!options.dry_run) await session.confirm();
  return { domain: evidence.vm, origin, steps, plan };
}

function requestOf(
  options: AdoptOptions,
  answers: ReadonlyMap<string, DiskMode>,
  env: Environment,
): AdoptRequest {
  const { name, bridge, drop, qemu_commandline, force } = options;
  const { resource } = pathsOf(resourceToAdopt(name), env);
  const values = valuesOf(resource, { disk_mode: options.disk_mode ?? '' });
  return {
    ...{ name, resource },
    choices: { allowed: { qemu_commandline }, bridges: parseBridges(bridge), drop: parseDrops(drop) },
    import_options: [
      ...bridge.flatMap((value) => ['--bridge', value]),
      ...drop.flatMap((value) => ['--drop', value]),
      ...(qemu_commandline ? ['--allow-qemu-commandline'] : []),
      ...(force ? ['--force'] : []),
    ],
    named: typeof values.disk_mode === 'string' ? [] : [...values.disk_mode.keys()],
    chosen: (disk) => answers.get(disk) ?? diskModeOf(disk, values),
  };
}

/** The disk modes decide which of the cluster's tuned settings the VM can use. */
async function planWithTuning({ evidence, cib }: Observation): Promise<ReturnType<typeof planAdoption>> {
  const plan = planAdoption(evidence);
  if ('reasons' in plan) return plan;
  const { vm, resource } = evidence;
  return planAdoption(evidence, await tuningForNewVm(cib, vm, resource, { disk_mode: plan.disk_mode }));
}

/** Asks for the mode of each disk that the nodes cannot identify, and adds it to `answers`. @throws AgentError */
async function requirePlan(
  session: Session,
  request: AdoptRequest,
  answers: Map<string, DiskMode>,
): Promise<Observation & { readonly plan: AdoptPlan }> {
  const observation = await session.signals.query(() => observe(session, request));
  for (;;) {
    const plan = await planWithTuning(observation);
    if (!('reasons' in plan)) return { ...observation, plan };
    const [disk] = plan.unknown;
    if (!disk || plan.reasons.length > 0) refuse(plan);
    const what = `${disk.name} (${nameOfSource(disk.source)})`;
    const answer = await session.ask(
      `Is ${what} one shared disk, or a separate disk on each node? [shared/replicated]`,
    );
    if (answer !== 'shared' && answer !== 'replicated')
      refuse({
        reasons: [
          `the nodes cannot tell whether they share ${what}: add --disk-mode ${disk.name}:shared, or ${disk.name}:replicated if each has its own`,
        ],
      });
    answers.set(disk.name, answer);
  }
}

function describePlan(
  { evidence, imported, origin, losses, plan }: Observation & { readonly plan: AdoptPlan },
  steps: readonly Step[],
  { name, verbose }: AdoptOptions,
): string[] {
  const constraints = origin.virtual_domain?.constraints ?? [];
  const modes = [...plan.modes].map(([disk, mode]) => `${disk} is ${mode === 'auto' ? 'shared' : mode}`);
  const effect = plan.leave.some(({ kind }) => kind === 'shut-down')
    ? 'The guest reboots once.'
    : 'The guest is off. It boots under Kemari, or under libvirt if that fails.';
  return [
    ...section('Warnings:', [
      ...formatFindings(name, imported.warnings),
      ...losses,
      ...tuningRisks(plan.tuning),
    ]),
    ...section('Changes:', formatFindings(name, imported.changes)),
    ...section('Notices:', formatNotices(name, imported.notices, verbose)),
    ...section('Disks:', modes),
    ...describeConstraints('These constraints are deleted with the VirtualDomain resource:', constraints),
    ...section(`These steps protect ${evidence.resource}. ${effect}`, steps.map(describeStep)),
  ];
}

function describeConstraints(title: string, constraints: SavedVirtualDomain['constraints']): string[] {
  const none = '# no direct replacement: see "Constraints" in docs/migrating.md';
  return section(
    title,
    constraints.flatMap(({ old, replacement }) => [`# ${old}`, replacement ?? none]),
  );
}

/** Plans again before each stage that cannot simply be repeated, and checks that the stage before it has taken effect. */
async function handOver(
  session: Session,
  request: AdoptRequest,
  answers: Map<string, DiskMode>,
  confirmed: AdoptPlan,
): Promise<void> {
  const after = async (stage: 'files' | 'leave') => {
    const { plan } = await requirePlan(session, request, answers);
    const [step] = plan[stage];
    if (!step) return plan;
    throw new AgentError('refused', `a step is needed again (${describeStep(step)}): repeat the command`);
  };
  await session.run(confirmed.files).catch(async (error: unknown) => {
    // A hangup may have ended kemari import or keygen after its work. A repeated step then refuses to replace the file.
    if (!session.signals.hasHungUp) throw error;
    await session.run((await requirePlan(session, request, answers)).plan.files);
  });
  const plan = await after('files');
  await session.run(plan.checks);
  const { create } = await session
    .run(plan.leave)
    .then(() => after('leave'))
    .catch((error: unknown) => giveUp(session, request.resource, messageOf(error), { is_undo: true }));
  await session.run(create).catch((error: unknown) => giveUp(session, request.resource, messageOf(error)));
}

/** @throws AgentError always */
async function giveUp(session: Session, resource: string, reason: string, how: Return = {}): Promise<never> {
  session.signals.interruption.throwIfAborted();
  session.say(`The adoption has failed (${reason}).`, `Returning ${resource} to libvirt.`);
  await returnToLibvirt(session, resource, how).catch((error: unknown) => {
    const message = `${reason}. The return to libvirt failed too (${messageOf(error)})`;
    throw new UnfinishedReturn('refused', message, { cause: error });
  });
  throw new AgentError('refused', `${reason}. libvirt has ${resource} again`);
}

/**
 * The time of an initial sync does not count towards the timeout, because it depends on the size of the disks.
 * @returns false if the guest is not protected in time
 */
async function awaitProtection(session: Session, resource: string, mayGiveUp: boolean): Promise<boolean> {
  let [deadline, shown, hasBooted] = [monotonic() + session.timeout_ms, '', false];
  for (;;) {
    await sleep(limits.tick_ms);
    const { cluster, vms } = await session.signals.query(() => readOverview(session.env, resource));
    const { state = 'unknown', reason, next_step, primary } = vms[0]?.protection ?? {};
    const failure =
      typeof cluster === 'string'
        ? undefined
        : failuresOf(cluster, resource).find(({ node }) => node === session.me);
    const isStarting = mayGiveUp && !hasBooted && state === 'down' && !failure;
    const line = `${resource}: ${isStarting ? 'waiting for the guest to boot' : [state, reason ?? []].flat().join(': ')}`;
    if (line !== shown) session.say(line);
    if (state === 'protected') return true;
    shown = line;
    const isRunning = typeof primary === 'string';
    if (state === 'syncing' || (isRunning && !hasBooted)) deadline = monotonic() + session.timeout_ms;
    hasBooted ||= isRunning;
    const isLate = monotonic() >= deadline;
    if (mayGiveUp && !hasBooted && (failure ?? isLate))
      await giveUp(
        session,
        resource,
        `Kemari failed to boot the guest: ${failure?.summary ?? reason ?? state}`,
      );
    if (!isLate) continue;
    const guest = isRunning ? `is running on ${primary}` : state === 'unknown' ? 'may be off' : 'is off';
    const message = `Kemari has ${resource}, but does not protect it yet. The guest ${guest}. Next step: ${next_step ?? 'kemari status'}`;
    session.say(message);
    logAfterHangup(session, resource, message);
    return false;
  }
}

/** The VM is protected, so an error here must not fail the command. */
async function describeGap(session: Session, resource: string): Promise<object | null> {
  try {
    // A new pair arms a few seconds after it is protected, and the prediction depends on that.
    const read = (): Promise<Overview> => readOverview(session.env, resource);
    await awaitArming(await read(), read);
    const { vms, changes, advice } = planTuning(await collectTuneEvidence(await cib()), undefined, false);
    const forecast = vms.find((vm) => vm.resource === resource);
    if (!forecast) return null;
    const hints = [
      ...changes.map(({ summary }) => summary),
      ...advice.map(({ reason }) => `Note: ${reason}`),
    ];
    session.say(...describeVm(forecast), ...section('To shorten the gap, see kemari tune:', hints));
    return forecast;
  } catch (error) {
    session.say(`Failed to predict the gap (${messageOf(error)}): run kemari tune`);
    return null;
  }
}
