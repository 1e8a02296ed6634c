// Checks whether this host could run a VM whose files it does not have yet.
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { open, readFile, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { messageOf, systemCodeOf } from '../../common/error.js';
import { limits } from '../../common/limits.js';
import type { Environment } from '../../common/paths.js';
import type { StoreName } from '../../common/store-summary.js';
import { isDevice } from '../../config/device-store.js';
import { containerOf, locationOf } from '../../config/disk-location.js';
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
import { measureCopy } from '../../host/images.js';
import { lacksAddress } from '../../host/local-address.js';
import { isLocalFileSystem, isOnDrbd, isSharedFileSystem, mountContaining } from '../../host/mounts.js';
import { hostProbes } from '../../host/probes.js';
import { availableMemoryMib, freeBytes } from '../../host/resources.js';
import { whyCannotConnect } from '../../host/tcp-port.js';
import { resolveForStart } from '../../resolve/resolve-domain.js';
import { probeMachine } from './probe-machine.js';
import type { Candidate, DiskReport, HostReport, Place } from './report.js';

export function digestOf(contents: string | Buffer): string {
  return createHash('sha256').update(contents).digest('hex');
}

const SAMPLES = 64;
const SAMPLE_BYTES = 1 << 20;

/** Reads a large file only at its start, its end and evenly between them. */
export async function digestOfFile(path: string, bytes: number): Promise<string> {
  if (bytes <= limits.adopt_digest_bytes) return digestOf(await readFile(path));
  const hash = createHash('sha256').update(String(bytes));
  const file = await open(path);
  try {
    const sample = Buffer.alloc(SAMPLE_BYTES);
    for (let index = 0; index < SAMPLES; index++) {
      const offset = Math.floor(((bytes - SAMPLE_BYTES) / (SAMPLES - 1)) * index);
      const { bytesRead } = await file.read(sample, 0, SAMPLE_BYTES, offset);
      hash.update(sample.subarray(0, bytesRead));
    }
  } finally {
    await file.close();
  }
  return hash.digest('hex');
}

export async function surveyHost(
  me: string,
  resource: string,
  candidate: Candidate,
  env: Environment,
): Promise<HostReport> {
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
    if (found) files[path] = found.isFile() ? await digestOfFile(path, found.size) : 'no regular file';
  }
  const [missing, problems, [probed], available_mib, stores] = await Promise.all([
    missingOnHost(vm, host),
    Promise.all([vm.tpm ? tpmProblems() : [], ...endpoints.map((end) => endpointProblems(me, end))]),
    Promise.allSettled([probeMachine(vm, resource, me, env)]),
    availableMemoryMib(),
    surveyStores(vm),
  ]);
  // The engine would repeat what the host lacks, without the remedy.
  const refusal = probed.status === 'rejected' && missing.length === 0 ? [messageOf(probed.reason)] : [];
  return {
    problems: [...missing, ...refusal, ...problems.flat()],
    available_mib: available_mib ?? null,
    probe: probed.status === 'fulfilled' ? probed.value : null,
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
  const allocated_bytes = file.blocks * 512;
  // An overlay or a compressed image holds less than its copy will. The probe reports an unreadable image.
  const measured = isPlain && disk.format === 'qcow2' ? await measureCopy(path) : undefined;
  const found = {
    ...{ is_file: file.isFile(), identity, bytes, allocated_bytes, copy_bytes: measured ?? allocated_bytes },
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
