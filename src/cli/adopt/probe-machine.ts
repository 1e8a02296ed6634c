// Lets the engine check a VM that it does not run yet; see native/src/guest/qemu/probe.rs.
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { enginePath, libraryDir, pathsOf, type Environment } from '../../common/paths.js';
import { translate } from '../../config/engine-spec.js';
import { secretFilesOf } from '../../domain/disk-source.js';
import type { Disk, Vm } from '../../domain/vm.js';
import { compareProbes, probeSpec } from '../../engine/probe.js';
import { baseImages } from '../../host/images.js';
import { readParameters } from '../../pacemaker/parameters.js';
import type { AdoptReport } from './report.js';

/** The smallest flash chip that x86 firmware has. */
const FIRMWARE_BYTES = 128 << 10;

/** The probe opens no socket. */
const UNUSED_ENDS = {
  listen: { address: '127.0.0.1', port: 1 },
  peers: [{ node: 'unused-peer', address: '127.0.0.1', port: 2 }],
};

/** Adopt probes again after it has created and copied the missing files. */
async function hasFiles(disk: Disk): Promise<boolean> {
  if (!secretFilesOf(disk).every((path) => existsSync(path))) return false;
  const { source, format, backing = [] } = disk;
  if ([disk, ...backing].some((one) => one.source.kind === 'local' && !existsSync(one.source.path)))
    return false;
  const bases = source.kind === 'local' && format === 'qcow2' ? await baseImages(source.path) : undefined;
  return !bases?.some(({ state }) => state === 'missing');
}

/**
 * The machine lacks the boot files and media, which a secondary gets from its primary or from adopt. It also lacks the
 * device stores and the extra QEMU arguments, whose files and ports the running guest may hold.
 * @returns the engine's description of the machine, for {@link describeMismatches}
 * @throws AgentError with the error that the start would report
 */
export async function probeMachine(
  domain: Vm,
  resource: string,
  node: string,
  env: Environment,
): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-probe-'));
  try {
    const disks: Disk[] = [];
    for (const disk of domain.disks) if (await hasFiles(disk)) disks.push(disk);
    // One blank file stands for all boot files. A machine needs a boot source, and this node may have no disk yet.
    const firmware = join(folder, 'firmware');
    const vm: Vm = {
      ...{ ...domain, disks, firmware, nvram: undefined, cdroms: [], qemu_arguments: [] },
      ...{ kernel: firmware, initrd: undefined, cmdline: '', console_log: join(folder, 'console') },
    };
    const paths = pathsOf(resource, {
      KEMARI_RUN_DIR: folder,
      KEMARI_STATE_DIR: folder,
      KEMARI_LOG_DIR: folder,
    });
    const values = readParameters({ OCF_RESKEY_disk_mode: 'shared' });
    const { machine, ...spec } = translate(
      { vm, values, node, ends: UNUSED_ENDS, supervisor: [] },
      paths,
      libraryDir(env),
    );
    const video = machine.video && { ...machine.video, firmware };
    await mkdir(paths.run_dir);
    await writeFile(firmware, Buffer.alloc(FIRMWARE_BYTES));
    await writeFile(
      paths.spec,
      JSON.stringify({
        ...spec,
        machine: { ...machine, video, firmware_format: undefined },
        supervisor: null,
      }),
    );
    return await probeSpec(enginePath(env), paths.spec);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** The refusal of each node's handshake with this node. A node without a probe has reported its own problem. */
export async function describeMismatches(
  own: AdoptReport,
  others: readonly AdoptReport[],
  env: Environment,
): Promise<string[]> {
  const reasons: string[] = [];
  for (const { node, host } of others) {
    if (own.host.probe === null || host.probe === null) continue;
    const difference = await compareProbes(enginePath(env), own.host.probe, host.probe);
    if (difference === undefined) continue;
    const remedy = difference.accelerators_differ
      ? 'enable KVM on both nodes'
      : "for a difference of the CPU, run virsh edit and set mode='host-model', or a model that both nodes run; otherwise install the same QEMU on both nodes";
    reasons.push(
      `${node} could not hold the replica, because its machine differs (${difference.description}): ${remedy}`,
    );
  }
  return reasons;
}
