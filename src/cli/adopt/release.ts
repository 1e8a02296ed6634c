// `kemari release`
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { resourceOfArgument } from '../../actions/context.js';
import { AgentError, messageOf, quote } from '../../common/error.js';
import { pathsOf, type Environment } from '../../common/paths.js';
import { readVm } from '../../config/read-config.js';
import { isBlank, readImage } from '../../config/store-image.js';
import type { Tpm } from '../../domain/vm.js';
import { SWTPM_STATE } from '../../host/convert-tpm.js';
import { readOverview } from '../../monitoring/overview.js';
import { warnOfDuplicates } from '../../ownership/duplicates.js';
import { namesOfNodes } from '../../pacemaker/cib.js';
import { valuesOf } from '../../pacemaker/parameter-texts.js';
import { cibConfiguration, clusterStatus } from '../../pacemaker/tools.js';
import { checkDefinedDomain, checkDefinition, type DefinitionCheck } from './definition-check.js';
import { planRelease, type ReleaseEvidence, type ReleasePlan } from './plan-release.js';
import { readSaved, savedPath } from './saved-definition.js';
import { refuse, Session, type SessionOptions } from './session.js';
import { describeStep } from './step.js';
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

type Planned = ReleasePlan & Pick<ReleaseEvidence, 'origin'>;

export async function release(options: ReleaseOptions, env: Environment): Promise<number> {
  const session = await Session.open('release', options, env);
  const resource = resourceOfArgument(options.resource, env);
  const definition = options.definition === undefined ? undefined : resolve(options.definition);
  const plan = await readPlan(session, resource, { definition });
  const steps = [...plan.stop, ...plan.remove, ...plan.start];
  if (steps.length === 0) session.say(`libvirt already has ${resource} on ${session.me}.`);
  else {
    session.say(
      `These steps return ${resource} to libvirt on ${session.me}. A running guest reboots once.`,
      ...steps.map((step) => `  ${describeStep(step)}`),
    );
    if (!options.dry_run) {
      await session.confirm();
      await returnToLibvirt(session, resource, { definition }).catch((error: unknown) => {
        const message = `${messageOf(error)}. The release is incomplete, and the same command continues it`;
        throw error instanceof AgentError ? new AgentError(error.code, message, { cause: error }) : error;
      });
    }
  }
  session.report(
    { resource, result: options.dry_run ? 'planned' : 'released', outdated: plan.outdated },
    steps,
  );
  return 0;
}

/** Plans again before each stage, because the stage before it changes the evidence. @throws AgentError */
export async function returnToLibvirt(session: Session, resource: string, how: Return): Promise<void> {
  const stages = ['stop', 'remove', 'start'] as const;
  let plan = await readPlan(session, resource, how);
  for (const stage of stages) {
    if (plan[stage].length === 0) continue;
    await session.run(plan[stage]);
    if (stage === 'start') break;
    plan = await readPlan(session, resource, how);
    if (plan.stop.length + plan[stage].length > 0)
      throw new AgentError(
        'unavailable',
        `Pacemaker has not stopped and deleted ${resource}: see pcs status`,
      );
  }
  session.say(`${resource} runs under libvirt on ${session.me}.`);
  if (plan.outdated.length > 0)
    session.say(
      'These copies are now outdated. Never boot from them, and delete them when you no longer need them:',
      ...plan.outdated.map(({ node, path }) => `  ${node}: ${path}`),
    );
  const former = plan.origin?.virtual_domain;
  if (former && !virtualDomains(await cibConfiguration()).some(({ id }) => id === resource))
    session.say(
      'Pacemaker no longer manages the VM. It had this VirtualDomain resource:',
      `  ${former.command}`,
      ...former.constraints.map(({ old }) => `  ${old}`),
    );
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
  let check: DefinitionCheck = { name: vm.name, reasons: [missing] };
  if (own.libvirt) check = await checkDefinedDomain(own.libvirt.name, values.config);
  else if (file !== undefined) check = await checkDefinition(file, values.config);
  // Such a VM would boot from the disk as soon as this resource is deleted.
  const reasons = [
    ...check.reasons,
    ...duplicates.filter(({ kind }) => kind === 'disk').map(({ text }) => text),
  ];
  const evidence: ReleaseEvidence = {
    ...{ resource, own, others: all.filter((report) => report !== own), origin: saved?.origin },
    domain: { name: check.name, uuid: vm.uuid },
    configured: configured && { ...configured, ...protection },
    definition: reasons.length === 0 && file !== undefined ? file : { reasons },
    tpm: await tpmStateOf(vm.tpm),
    has_unmanaged_virtual_domain:
      Boolean(saved?.origin.virtual_domain) &&
      virtualDomains(cib).some((one) => one.id === resource && isUnmanaged(one)),
  };
  const plan = planRelease(evidence);
  return 'reasons' in plan ? refuse(plan) : { ...plan, origin: evidence.origin };
}

/** The import and the export both give the two files the same modification time. */
async function tpmStateOf(tpm: Tpm | undefined): Promise<ReleaseEvidence['tpm']> {
  if (!tpm) return 'none';
  const [own, libvirt] = await Promise.all(
    [tpm.path, join(tpm.libvirt_directory, SWTPM_STATE)].map((path) => readImage('tpm', path)),
  );
  if (own && isBlank(own)) return 'none';
  if (!libvirt || libvirt.modified_s < (own?.modified_s ?? 0)) return 'unexported';
  return libvirt.modified_s === own?.modified_s ? 'exported' : 'superseded';
}
