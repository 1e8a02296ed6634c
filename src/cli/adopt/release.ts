// `kemari release`
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { AgentError, quote } from '../../common/error.js';
import { pathsOf, type Environment } from '../../common/paths.js';
import { readConfigFile, readVm } from '../../config/read-config.js';
import { exportStateOf } from '../../config/tpm-file.js';
import { readOverview } from '../../monitoring/overview.js';
import { warnOfDuplicates } from '../../ownership/duplicates.js';
import { namesOfNodes } from '../../pacemaker/cib.js';
import { valuesOf } from '../../pacemaker/parameter-texts.js';
import { cib as wholeCib, cibConfiguration, clusterStatus } from '../../pacemaker/tools.js';
import { readChangedMedia } from '../../state/changed-media.js';
import { section } from '../import-domain.js';
import { checkDefinedDomain, checkDefinition, type DefinitionCheck } from './definition-check.js';
import { planFailCountRemoval } from './fail-counts.js';
import { whileChanging, whilePlanningRelease } from './guest-state.js';
import { withNamedFirmware } from './named-firmware.js';
import { resourceToRelease } from './names.js';
import { planRelease, type ReleaseEvidence, type ReleasePlan } from './plan-release.js';
import { recreationCommands } from './recreate-virtual-domain.js';
import { describeDefinitionChanges, type DefinitionChanges } from './release-advice.js';
import { SHUT_OFF } from './report.js';
import { readSaved, savedPath } from './saved-definition.js';
import { refuse, Session, type SessionOptions } from './session.js';
import { describeStep, type Step } from './step.js';
import { watchForcedOff } from '../../state/forced-off.js';
import { describeShutdownLimit, shutdownLimitOf } from './stop-limit.js';
import { lastParameters } from './survey-copies.js';
import { isUnmanaged, virtualDomains } from './virtual-domain.js';

export interface ReleaseOptions extends SessionOptions {
  readonly resource: string;
  readonly definition: string | undefined;
}

export interface Return {
  /** The file that replaces the saved definition. */
  readonly definition?: string | undefined;
  /**
   * This process has seen that Kemari has not run the guest on any node, and has not tried to create the resource since.
   * This node therefore has the newest data, and needs no answer from the others.
   */
  readonly is_undo?: boolean;
}

interface Planned extends ReleasePlan, DefinitionChanges, Pick<ReleaseEvidence, 'origin' | 'domain'> {
  readonly is_running: boolean;
  /** How long Kemari waits for the guest's shutdown, in seconds. Undefined unless Kemari runs the guest. */
  readonly shutdown_s: number | undefined;
}

export async function release(options: ReleaseOptions, env: Environment): Promise<number> {
  const session = await Session.open('release', options, env);
  const resource = resourceToRelease(options.resource, env);
  const definition = options.definition === undefined ? undefined : resolve(options.definition);
  const { plan, steps } = await whilePlanningRelease(session, resource, async () => {
    const found = await readPlan(session, resource, { definition });
    const all = [...found.stop, ...found.remove, ...found.start];
    if (all.length === 0) session.say(`libvirt already has ${resource} on ${session.me}.`);
    else {
      session.say(...describePlan(found, all, resource, session.me));
      if (!options.dry_run) await session.confirm();
    }
    return { plan: found, steps: all };
  });
  const { forced_off } =
    options.dry_run || steps.length === 0
      ? { forced_off: false }
      : await whileChanging(session, resource, plan.domain, () =>
          returnToLibvirt(session, resource, { definition }),
        );
  session.report(
    {
      resource,
      result: options.dry_run ? 'planned' : 'released',
      outdated: plan.outdated,
      changes: plan.changes.map(({ text }) => text),
      forced_off,
    },
    steps,
  );
  return 0;
}

function describePlan(plan: Planned, steps: readonly Step[], resource: string, me: string): string[] {
  const { is_running, shutdown_s } = plan;
  const effect =
    shutdown_s !== undefined
      ? 'The guest reboots once.'
      : is_running
        ? 'The guest keeps running.'
        : 'The guest is off, and boots at the end.';
  return [
    ...describeDefinitionChanges(plan),
    `These steps return ${resource} to libvirt on ${me}. ${effect}`,
    ...steps.map((step) => `  ${describeStep(step)}`),
    ...(shutdown_s === undefined ? [] : [describeShutdownLimit(resource, shutdown_s)]),
  ];
}

/** Plans again before each stage, because the stage before it changes the evidence. @throws AgentError */
export async function returnToLibvirt(
  session: Session,
  resource: string,
  how: Return,
): Promise<{ readonly forced_off: boolean }> {
  const replan = () => session.signals.query(() => readPlan(session, resource, how));
  const wasForcedOff = watchForcedOff(pathsOf(resource, session.env));
  let forced_off = false;
  let plan = await replan();
  for (const stage of ['stop', 'remove', 'start'] as const) {
    if (plan[stage].length === 0) continue;
    await session.run(plan[stage]);
    if (stage === 'start') break;
    if (stage === 'stop' && (plan.shutdown_s === 0 || wasForcedOff())) {
      forced_off = true;
      session.say(
        'Warning: Kemari has forced the guest off. Check its file systems and databases after the boot.',
      );
    }
    plan = await replan();
    if (plan.stop.length + plan[stage].length > 0)
      throw new AgentError(
        'unavailable',
        `Pacemaker has not stopped and deleted ${resource}: see pcs status`,
      );
  }
  await session.run(planFailCountRemoval(await session.signals.query(wholeCib), resource, session.me));
  session.say(`${resource} runs under libvirt on ${session.me}.`);
  if (plan.outdated.length > 0)
    session.say(
      'These copies are now outdated. Never boot from them, and delete them when you no longer need them:',
      ...plan.outdated.map(({ node, path }) => `  ${node}: ${path}`),
    );
  const former = plan.origin?.virtual_domain;
  if (
    former &&
    !virtualDomains(await session.signals.query(cibConfiguration)).some(({ id }) => id === resource)
  ) {
    const stale = [...new Set(plan.outdated.map(({ node }) => node))];
    const ban =
      stale.length > 0
        ? ` They keep it off ${stale.join(' and ')}, where it would boot from an outdated copy.`
        : '';
    session.say(
      ...section(
        `Pacemaker no longer manages the VM. These commands create its VirtualDomain resource again.${ban}`,
        recreationCommands(resource, plan.domain, former, stale),
      ),
      ...section(
        'It had these constraints:',
        former.constraints.map(({ old }) => old),
      ),
    );
  }
  return { forced_off };
}

async function readPlan(session: Session, resource: string, how: Return): Promise<Planned> {
  const paths = pathsOf(resource, session.env);
  const [cib, status, saved] = await Promise.all([cibConfiguration(), clusterStatus(), readSaved(resource)]);
  const configured = status.vms.find(({ id }) => id === resource);
  const values = valuesOf(resource, await lastParameters(paths));
  if (!configured && !existsSync(values.config))
    refuse({ reasons: [`the cluster has no VM ${quote(resource)}: see pcs resource`] });
  const nodes = namesOfNodes(cib);
  const absent = nodes.filter(
    (node) => !status.nodes.some((one) => one.name === node && one.online && !one.unclean),
  );
  const needsPeers = !how.is_undo || configured !== undefined;
  if (needsPeers && absent.length > 0)
    refuse({
      reasons: absent.map((node) => `${node} is offline, and may have newer state of ${resource}: start it`),
    });
  // An interrupted adoption has not recorded whether the domain may have QEMU arguments.
  const vm = await readVm(values.config, { qemu_commandline: true });
  if (vm.xen)
    refuse({ reasons: [`${resource} is a Xen guest: follow "The single steps back" in docs/migrating.md`] });
  // An undo still asks each peer that is online, because someone may have started the guest there.
  const survey = (node: string) =>
    session.survey([node], { resource, domain: { name: vm.name, uuid: vm.uuid } }).catch((error: unknown) => {
      if (needsPeers || node === session.me) throw error;
      return [];
    });
  const [reports, overview, duplicates] = await Promise.all([
    Promise.all(nodes.filter((node) => !absent.includes(node)).map(survey)).then((lists) => lists.flat()),
    readOverview(session.env, resource, status),
    warnOfDuplicates(vm, values.config, ''),
  ]);
  const all = reports.flatMap(({ copies, ...report }) => (copies ? [{ ...report, copies }] : []));
  const [own, protection] = [all.find(({ node }) => node === session.me), overview.vms[0]?.protection];
  if (!own || !protection || all.length < reports.length)
    throw new AgentError(
      'protocol',
      'a node has sent an incomplete report: install the same release on all nodes',
    );
  const file = how.definition ?? (saved && savedPath(resource));
  const missing = `${session.me} has no saved definition of ${resource}: add --definition FILE with libvirt's domain XML, or with ${values.config}`;
  let check: DefinitionCheck = { name: vm.name, reasons: [missing], changes: [], changed_drives: [] };
  const alternative = how.definition === undefined && !own.libvirt ? values.config : undefined;
  const current = { config: values.config, media: await readChangedMedia(paths) };
  if (own.libvirt) check = await checkDefinedDomain(own.libvirt.name, current);
  else if (file !== undefined) check = await checkDefinition(file, current, alternative);
  // Such a VM would boot from the disk as soon as this resource is deleted.
  const reasons = [
    ...check.reasons,
    ...duplicates.filter(({ kind }) => kind === 'disk').map(({ text }) => text),
  ];
  const text = file === values.config ? withNamedFirmware(await readConfigFile(file), file) : undefined;
  const evidence: ReleaseEvidence = {
    ...{ resource, own, others: all.filter((report) => report !== own), origin: saved?.origin },
    domain: { name: check.name, uuid: vm.uuid },
    configured: configured && { ...configured, ...protection },
    definition: reasons.length === 0 && file !== undefined ? file : { reasons },
    adapted: text === undefined ? undefined : { path: join(paths.state_dir, 'libvirt.xml'), text },
    tpm: vm.tpm ? await exportStateOf(vm.tpm) : 'none',
    has_unmanaged_virtual_domain:
      Boolean(saved?.origin.virtual_domain) &&
      virtualDomains(cib).some((one) => one.id === resource && isUnmanaged(one)),
  };
  const plan = planRelease(evidence);
  if ('reasons' in plan) refuse(plan);
  const is_running = (own.libvirt?.state ?? SHUT_OFF) !== SHUT_OFF;
  const stops_guest = plan.stop.length > 0 && protection.primary !== null;
  return {
    ...{ ...plan, origin: evidence.origin, domain: evidence.domain, is_running },
    ...{ changed_drives: check.changed_drives, file: own.libvirt ? undefined : file, alternative },
    changes: is_running ? [] : check.changes,
    shutdown_s: stops_guest ? shutdownLimitOf(cib, resource) : undefined,
  };
}
