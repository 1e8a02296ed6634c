// Checks whether this host could run a VM whose files it does not have yet.
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { messageOf, systemCodeOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { StoreName } from '../../common/store-summary.js';
import { isDevice } from '../../config/device-store.js';
import { containerOf, locationOf } from '../../config/disk-location.js';
import { qemuOf } from '../../config/engine-spec.js';
import { missingOnHost } from '../../config/host-support.js';
import { summarizeNvram } from '../../config/nvram-file.js';
import { isBlank } from '../../config/replicated-disks.js';
import { isBlank as isBlankImage, readImage } from '../../config/store-image.js';
import { checkSwtpm } from '../../config/tpm-file.js';
import { isDrbdPath } from '../../domain/disk-source.js';
import { parseDomain, requireVm } from '../../domain/read-domain.js';
import type { Disk, Vm } from '../../domain/vm.js';
import { swtpmProfileRemedy } from '../../host/apparmor.js';
import { SWTPM_STATE } from '../../host/convert-tpm.js';
import { readDiskFacts } from '../../host/disk-facts.js';
import { lacksAddress } from '../../host/local-address.js';
import { isLocalFileSystem, isOnDrbd, isSharedFileSystem, mountContaining } from '../../host/mounts.js';
import { hostProbes } from '../../host/probes.js';
import { queryCpus } from '../../host/qemu.js';
import { availableMemoryMib, freeBytes } from '../../host/resources.js';
import { whyCannotConnect } from '../../host/tcp-port.js';
import { resolveForStart } from '../../resolve/resolve-domain.js';
import type { Candidate, DiskReport, HostReport, Place } from './report.js';

export function digestOf(contents: string | Buffer): string {
  return createHash('sha256').update(contents).digest('hex');
}

export async function surveyHost(me: string, candidate: Candidate): Promise<HostReport> {
  const { xml, qemu_commandline, endpoints } = candidate;
  const [name, host] = ['the domain XML', hostProbes()];
  const vm = requireVm(await resolveForStart(parseDomain(xml, name), { qemu_commandline }, host), name);
  const { disks, files, places }: Pick<HostReport, 'disks' | 'files' | 'places'> = {
    disks: {},
    files: {},
    places: {},
  };
  for (const disk of vm.disks)
    if (!disk.read_only && disk.source.kind === 'local')
      disks[disk.name] = await surveyDisk(disk, disk.source.path);
  for (const path of candidate.files) {
    const found = await statIfPresent(path);
    places[path] = { ...(await surveyPlace(path)), bytes: found?.size ?? 0 };
    if (!found) continue;
    const isSmall = found.isFile() && found.size <= limits.adopt_digest_bytes;
    files[path] = isSmall ? digestOf(await readFile(path)) : `${found.size} bytes`;
  }
  const [problems, cpu, available_mib, stores] = await Promise.all([
    Promise.all([
      missingOnHost(vm, host),
      vm.tpm ? tpmProblems() : [],
      ...endpoints.map((end) => endpointProblems(me, end)),
    ]),
    // missingOnHost reports an emulator that does not answer.
    surveyCpu(vm).catch(() => null),
    availableMemoryMib(),
    surveyStores(vm),
  ]);
  return {
    problems: problems.flat(),
    available_mib: available_mib ?? null,
    cpu,
    disks,
    files,
    places,
    stores,
  };
}

function statIfPresent(path: string) {
  return stat(path).catch((error: unknown) => {
    if (systemCodeOf(error) !== 'ENOENT') throw error;
  });
}

async function surveyPlace(path: string): Promise<Place> {
  const { target, fstype } = await mountContaining(path);
  let existing = path;
  while (!existsSync(existing)) existing = dirname(existing);
  return {
    mount: target,
    is_local: isLocalFileSystem(fstype),
    free_bytes: (await freeBytes(existing)) ?? null,
  };
}

export async function surveyStores({ nvram, tpm }: Pick<Vm, 'nvram' | 'tpm'>): Promise<HostReport['stores']> {
  const dataOf = async (name: StoreName, path: string) => {
    const image = isDevice(path) ? undefined : await readImage(name, path);
    return image && !isBlankImage(image) ? image : undefined;
  };
  const used: string[] = [];
  if (nvram && (await summarizeNvram(nvram, await dataOf('nvram', nvram.path))).contents !== 'template')
    used.push(nvram.path);
  if (tpm && (await dataOf('tpm', tpm.path))) used.push(tpm.path);
  if (tpm && (await dataOf('tpm', join(tpm.libvirt_directory, SWTPM_STATE))))
    used.push(tpm.libvirt_directory);
  const stores: HostReport['stores'] = [];
  for (const path of used) {
    const { target, fstype } = await mountContaining(path);
    if (!isSharedFileSystem(fstype)) stores.push({ path, mount: target });
  }
  return stores;
}

async function surveyDisk(disk: Disk, path: string): Promise<DiskReport> {
  const [place, file] = await Promise.all([surveyPlace(path), statIfPresent(path)]);
  if (!file) return { ...place, found: null };
  // The host does not have the secrets yet. An image that it cannot read counts as data.
  const isPlain = !disk.encryption && !disk.backing;
  const container = () => readDiskFacts(containerOf(disk));
  const { identity, bytes } = await (isPlain
    ? readDiskFacts(locationOf(disk)).catch(container)
    : container());
  const found = {
    ...{ is_file: file.isFile(), identity, bytes, allocated_bytes: file.blocks * 512 },
    is_on_drbd: isDrbdPath(path) || (await isOnDrbd(path)),
    is_blank: isPlain && (await isBlank(disk).catch(() => false)),
  };
  return { ...place, found };
}

async function tpmProblems(): Promise<string[]> {
  const missing = await checkSwtpm().then(() => undefined, messageOf);
  if (missing !== undefined) return [missing];
  const remedy = await swtpmProfileRemedy();
  return remedy === undefined
    ? []
    : [`the AppArmor profile of swtpm prevents the start of the TPM: ${remedy}`];
}

/** Nothing listens on the port yet, so a refused connection shows that the peer is reachable. */
async function endpointProblems(me: string, end: Candidate['endpoints'][number]): Promise<string[]> {
  const { node, address, port } = end;
  if (node === me)
    return (await lacksAddress(address))
      ? [`this host lacks its sync address ${address}: bring up the sync interface`]
      : [];
  const why = await whyCannotConnect(address, port);
  return why === undefined || why === 'ECONNREFUSED'
    ? []
    : [`failed to reach ${node} at ${address}, TCP port ${port} (${why}): check the link and the firewall`];
}

/** `wanted`: the CPU features that the guest would get on this host. */
async function surveyCpu(vm: Vm): Promise<HostReport['cpu']> {
  const { accelerator, maximum, runnable } = await queryCpus(qemuOf(vm), vm.accel === 'auto');
  const [name = '', ...settings] = vm.cpu.replaceAll('_', '-').split(',');
  const isNamed = (model: { name: string }) => [name, `${name}-v1`].includes(model.name.replaceAll('_', '-'));
  const model = name === 'host' ? maximum : runnable.find(isNamed);
  const offered = [...maximum.features];
  const isWanted = (feature: string) =>
    settings.includes(`${feature}=on`) ||
    (model?.features.has(feature) === true && !settings.includes(`${feature}=off`));
  // Nested virtualization is always off.
  return {
    accelerator,
    offered,
    wanted: offered.filter((one) => isWanted(one) && !/^(?:vmx|svm)/.test(one)),
  };
}
