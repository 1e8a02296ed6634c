// Plans what remains of an adoption. Pure.
//
// The plan follows from the present state of the nodes alone, so the same command continues after an interruption.
// libvirt loses the domain on every node before the resource exists. At no step can both start the guest.
import { syncKeyPath } from '../../config/sync-key.js';
import { secretFilesOf, type DiskSource } from '../../domain/disk-source.js';
import type { Disk, Vm } from '../../domain/vm.js';
import { NO_TUNING, tuningArguments, type MissingTuning } from '../../tune/missing-tuning.js';
import { witnessKeyPath } from '../../witness/key.js';
import { defaultPath } from '../import-steps.js';
import { planDisks, type DiskEvidence, type DiskMode } from './plan-disks.js';
import { whyNoSpace, type Demand } from './plan-space.js';
import { SHUT_OFF, type AdoptReport } from './report.js';
import { savedPath, type Origin } from './saved-definition.js';
import { commandLine, runOn, type Refusal, type Step } from './step.js';
import { referenceTo, VIRSH } from './virsh.js';

export interface AdoptEvidence extends Omit<DiskEvidence, 'disks'> {
  readonly resource: string;
  readonly vm: Vm;
  /** The libvirt domain has a TPM, even if the import drops it. */
  readonly had_tpm: boolean;
  /** The base images of each disk, by target name. */
  readonly bases: ReadonlyMap<string, readonly string[]>;
  readonly saved: { readonly text: string; readonly digest: string } & Pick<Origin, 'imports'>;
  /** The digest of the imported domain XML. */
  readonly config_digest: string;
  /** The options of `kemari import`, as words. */
  readonly import_options: readonly string[];
  /** The cluster has a VirtualDomain resource of this name. */
  readonly has_virtual_domain: boolean;
  /** It has one, or an interrupted run has deleted it. */
  readonly had_virtual_domain: boolean;
  /** The obstacles that no single node reports. */
  readonly cluster_problems: readonly string[];
}

/** The stages run in this order. The guest runs on under libvirt until `leave`. */
export interface AdoptPlan {
  readonly modes: ReadonlyMap<string, DiskMode>;
  /** The value of the parameter `disk_mode`. Empty for its default. */
  readonly disk_mode: string;
  readonly tuning: MissingTuning;
  readonly files: readonly Step[];
  readonly checks: readonly Step[];
  readonly leave: readonly Step[];
  readonly create: readonly Step[];
  /** The arguments of pcs in `create`. */
  readonly creation: readonly string[];
}

const pathOf = (source: DiskSource): string[] => (source.kind === 'local' ? [source.path] : []);

/** The files that must be identical on all nodes. */
export function filesOf(resource: string, vm: Vm, bases: readonly string[]): string[] {
  const files = [
    ...[savedPath(resource), defaultPath(resource), syncKeyPath, witnessKeyPath(syncKeyPath)],
    ...vm.disks.flatMap(secretFilesOf),
    ...[vm.kernel, vm.initrd, ...vm.cdroms.map(({ medium }) => medium)].flatMap((path) => path ?? []),
    ...vm.disks.flatMap(({ source, read_only }) => (read_only ? pathOf(source) : [])),
    ...bases,
  ];
  return [...new Set(files)].filter((path) => !path.startsWith('/dev/'));
}

/** @param tuning depends on `disk_mode`, which does not depend on it */
export function planAdoption(
  evidence: AdoptEvidence,
  tuning: MissingTuning = NO_TUNING,
): AdoptPlan | (Refusal & { readonly unknown: readonly Disk[] }) {
  const { resource, vm, own, others, import_options } = evidence;
  const disks = planDisks({ ...evidence, disks: vm.disks });
  const files = planFiles(evidence, basesToShare(evidence, disks.modes));
  const reasons = [
    ...evidence.cluster_problems,
    ...[own, ...others].flatMap((report) =>
      whyNotHere(evidence, report).map((why) => `${report.node}: ${why}`),
    ),
    ...files.reasons,
    ...disks.reasons,
    ...whyNoSpace([...files.demands, ...disks.demands]),
  ];
  if (reasons.length > 0 || disks.unknown.length > 0) return { reasons, unknown: disks.unknown };
  const disk_mode = diskModeText(disks.modes);
  const parameters = [
    ...(disk_mode === '' ? [] : [`disk_mode=${disk_mode}`]),
    ...(import_options.includes('--allow-qemu-commandline') ? ['allow_qemu_commandline=true'] : []),
  ];
  const variables = [
    `OCF_RESOURCE_INSTANCE=${resource}`,
    ...[...parameters, ...tuning.parameters].map((one) => `OCF_RESKEY_${one}`),
  ];
  const creation = [
    'resource',
    'create',
    resource,
    'ocf:kemari:vm',
    ...parameters,
    ...tuningArguments(tuning),
    'promotable',
  ];
  return {
    modes: disks.modes,
    disk_mode,
    tuning,
    files: [...files.steps, ...disks.steps],
    checks: [own, ...others].map(({ node }) =>
      runOn(node, 'env', 'OCF_CHECK_LEVEL=10', ...variables, 'kemari', 'validate-all'),
    ),
    leave: planLeave(evidence),
    create: [runOn(own.node, 'pcs', ...creation)],
    creation,
  };
}

/** The replica of an overlay has no base, so only a disk that every node opens needs its bases there. */
function basesToShare({ vm, bases }: AdoptEvidence, modes: AdoptPlan['modes']): string[] {
  const isOpenedEverywhere = (name: string) =>
    !vm.disks.some((disk) => disk.name === name && !disk.read_only) ||
    (modes.has(name) && modes.get(name) !== 'replicated');
  return [...bases].flatMap(([name, paths]) => (isOpenedEverywhere(name) ? paths : []));
}

function diskModeText(modes: ReadonlyMap<string, DiskMode>): string {
  if (modes.size > 0 && [...modes.values()].every((mode) => mode === 'replicated')) return 'replicated';
  const entries = [...modes].filter(([, mode]) => mode !== 'auto').map(([name, mode]) => `${name}:${mode}`);
  return entries.join(';');
}

const DISCARD = {
  'managed-save': 'has a managed save image: start the guest, so that it resumes',
  snapshot:
    'has snapshots, which libvirt would forget: remove them with virsh snapshot-delete. Add --metadata to keep their data in the images',
  checkpoint:
    'has checkpoints, which libvirt would forget: remove them with virsh checkpoint-delete. Add --metadata if the guest is off',
} as const;

function whyNotHere({ resource, vm, own }: AdoptEvidence, report: AdoptReport): string[] {
  const { libvirt, is_active, durable, host } = report;
  const reasons = [...host.problems];
  if (is_active || (durable && (durable.generation > 0 || durable.vm_uuid !== vm.uuid)))
    reasons.push(
      `Kemari has run ${resource} before: run kemari release ${resource}, or remove /var/lib/kemari/${resource} if that guest's data is obsolete`,
    );
  if (libvirt)
    reasons.push(...libvirt.attachments.map((kind) => `the domain ${libvirt.name} ${DISCARD[kind]}`));
  if (report === own) {
    if (libvirt && ![SHUT_OFF, 'running', 'in shutdown'].includes(libvirt.state))
      reasons.push(`the guest is ${libvirt.state}, so it cannot shut down: resume it, or shut it off`);
    return reasons;
  }
  if (libvirt && (libvirt.state !== SHUT_OFF || !own.libvirt))
    reasons.push(`libvirt has the domain ${libvirt.name} there (${libvirt.state}): run this command there`);
  // The local node has had room for the guest under libvirt.
  if (host.available_mib !== null && host.available_mib < vm.memory_mib)
    reasons.push(
      `the replica needs ${vm.memory_mib} MiB of memory, and ${host.available_mib} MiB are available: stop other workloads`,
    );
  return reasons;
}

/** No remedy replaces a file on another node, because other VMs may depend on it. */
function remedyForDifferent(
  path: string,
  node: string,
  bases: readonly string[],
  secrets: readonly string[],
): string {
  if (path === syncKeyPath || path === witnessKeyPath(syncKeyPath))
    return 'all VMs share this key, so find out which one they use, and copy that one with scp -p';
  const how = secrets.includes(path)
    ? 'give this VM a new libvirt secret with virsh secret-define and virsh secret-set-value, and name its UUID in the definition'
    : bases.includes(path)
      ? 'shut this guest down, copy its base to a new path, and point its overlay there with qemu-img rebase -u'
      : "copy this VM's file to a new name, and use that name in its definition";
  return `do not replace it, because other VMs on ${node} may depend on it; ${how}`;
}

function planFiles(
  evidence: AdoptEvidence,
  bases: readonly string[],
): Refusal & { readonly steps: readonly Step[]; readonly demands: readonly Demand[] } {
  const { resource, vm, saved, config_digest, import_options, own, others } = evidence;
  const [savedFile, config, force] = [
    savedPath(resource),
    defaultPath(resource),
    import_options.includes('--force'),
  ];
  const secrets = vm.disks.flatMap(secretFilesOf);
  const [steps, reasons, here] = [[] as Step[], [] as string[], own.host.files];
  if (here[savedFile] !== saved.digest)
    steps.push({ node: own.node, kind: 'save', path: savedFile, text: saved.text });
  if (here[config] !== config_digest || secrets.some((path) => !(path in here))) {
    // The loop below refuses a file that this adoption must not replace.
    const options = config in here && !force ? ['--force'] : [];
    const words = ['kemari', 'import', '-', config, ...import_options, ...options];
    const command = `${commandLine('tail', '-n', '+2', savedFile)} | ${commandLine(...words)}`;
    steps.push({ node: own.node, kind: 'run', command });
  }
  if (!(syncKeyPath in here)) {
    const holder = others.find(({ host }) => syncKeyPath in host.files);
    if (holder)
      reasons.push(`only ${holder.node} has the sync key: copy ${syncKeyPath} from there with scp -p`);
    else steps.push(runOn(own.node, 'kemari', 'keygen'));
  }
  const demands: Demand[] = [];
  const wanted: Record<string, string> = { ...here, [savedFile]: saved.digest, [config]: config_digest };
  for (const { node, host } of [own, ...others])
    for (const path of filesOf(resource, vm, bases)) {
      const [ours, theirs] = [wanted[path], host.files[path]];
      const willExist = ours !== undefined || path === syncKeyPath || secrets.includes(path);
      const differs = ours !== undefined && theirs !== undefined && ours !== theirs;
      if (differs && path !== savedFile && !(path === config && (force || saved.imports.includes(theirs))))
        reasons.push(
          path === config
            ? `${node}: ${path} exists with other contents: move it away, or replace it with --force`
            : `${node}: ${path} differs from the file on ${own.node}: ${remedyForDifferent(path, node, bases, secrets)}`,
        );
      else if (node !== own.node && (differs || (willExist && theirs === undefined))) {
        steps.push({ node, kind: 'copy', path, replaces: differs });
        const place = host.places[path];
        if (place) demands.push({ what: path, node, place, bytes: own.host.places[path]?.bytes ?? 0 });
      }
    }
  return { steps, demands, reasons };
}

function planLeave({
  resource,
  vm,
  own,
  others,
  has_virtual_domain,
  had_virtual_domain,
  had_tpm,
}: AdoptEvidence): Step[] {
  const steps: Step[] = [];
  const add = (...words: readonly string[]) => steps.push(runOn(own.node, ...words));
  // VirtualDomain's own stop would destroy a guest that does not shut down.
  if (has_virtual_domain) add('pcs', 'resource', 'unmanage', resource, '--monitor');
  // libvirt deletes the TPM state of a transient domain when it shuts down.
  if (own.libvirt?.is_persistent === false) add(...VIRSH, 'define', savedPath(resource));
  if (own.libvirt && own.libvirt.state !== SHUT_OFF) {
    const domain = { name: vm.name, uuid: vm.uuid };
    steps.push({
      node: own.node,
      kind: 'shut-down',
      domain,
      command: commandLine(...VIRSH, 'shutdown', referenceTo(vm)),
    });
  }
  // Without --force, pcs refuses, because Pacemaker has not seen the guest stop.
  if (has_virtual_domain) add('pcs', 'resource', 'delete', resource, '--force');
  // Pacemaker must have stopped the deleted resource before another one takes its name.
  if (had_virtual_domain && own.libvirt) add('crm_resource', '--wait');
  // The local node comes last, so that a repeated command still finds the domain here.
  for (const { node, libvirt } of [...others, own]) {
    if (!libvirt) continue;
    const keep = ['--keep-nvram', ...(had_tpm ? ['--keep-tpm'] : [])];
    steps.push(
      runOn(node, ...VIRSH, 'undefine', ...keep, referenceTo({ name: libvirt.name, uuid: vm.uuid })),
    );
  }
  return steps;
}
