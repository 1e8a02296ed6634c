// Boots the hardware of a domain with the real engine and QEMU, in a network namespace.
import { copyFile, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { execa } from 'execa';
import { pathsOf } from '../../src/common/paths.js';
import { storesOf, withStores } from '../../src/config/device-store.js';
import { TPM_FILE_BYTES } from '../../src/config/tpm-file.js';
import type { DiskFormat } from '../../src/domain/disk-source.js';
import type { Vm } from '../../src/domain/vm.js';
import { withEngine } from '../../src/engine/client.js';
import type { EngineStatus } from '../../src/engine/messages.js';
import { PROJECT } from '../lab/project.js';
import { waitFor } from '../lab/wait-for.js';
import { specOf } from './spec-of.js';

export const ENGINE = join(PROJECT, 'dist/kemari-engine');
export const NVRAM_TEMPLATE = '/usr/share/OVMF/OVMF_VARS_4M.fd';
const TIMEOUT_MS = 120_000;
/** QEMU resolves 127.0.0.1 only if the host has another IPv4 address. */
const WITH_BRIDGE =
  'ip link set lo up && ip link add br0 up type bridge && ip addr add 10.77.3.1/24 dev br0 && exec "$@"';

/** Replaces the storage, sockets and bridges of the domain with scratch ones. */
async function withScratchBackends(vm: Vm, folder: string): Promise<Vm> {
  const image = async (name: string, format: DiskFormat): Promise<string> => {
    await execa('qemu-img', ['create', '-f', format, join(folder, name), '8M']);
    return join(folder, name);
  };
  const nvram = vm.nvram && { ...vm.nvram, path: join(folder, 'nvram') };
  if (nvram) await copyFile(NVRAM_TEMPLATE, nvram.path);
  const tpm = vm.tpm && { ...vm.tpm, path: join(folder, 'tpm') };
  if (tpm) await writeFile(tpm.path, Buffer.alloc(TPM_FILE_BYTES));
  return {
    ...vm,
    ...(tpm && { tpm }),
    accel: 'tcg',
    memory_mib: 128,
    emulator: undefined,
    console_log: undefined,
    nvram,
    guest_agent: vm.guest_agent && { ...vm.guest_agent, socket: undefined },
    interfaces: vm.interfaces.map((nic) => ({ ...nic, bridge: 'br0' })),
    disks: await Promise.all(
      vm.disks.map(async (disk) => ({
        ...disk,
        source: { kind: 'local' as const, path: await image(disk.name, disk.format) },
      })),
    ),
    cdroms: await Promise.all(
      vm.cdroms.map(async (drive) => ({
        ...drive,
        medium: drive.medium && (await image(drive.name, drive.format)),
      })),
    ),
  };
}

/** Returns the engine's status after a cold boot, and stops it. */
export async function startQemu(domain: Vm): Promise<EngineStatus> {
  const folder = await mkdtemp(join(tmpdir(), 'kemari-domain-'));
  const paths = pathsOf('vm1', { KEMARI_RUN_DIR: folder, KEMARI_STATE_DIR: folder, KEMARI_LOG_DIR: folder });
  await mkdir(paths.run_dir, { mode: 0o700 });
  const vm = await withScratchBackends(domain, folder);
  const spec = withStores(
    specOf(vm, paths, join(PROJECT, 'dist')),
    storesOf(vm).map((store) => ({ ...store, mode: 'shared' })),
    folder,
  );
  await writeFile(paths.spec, JSON.stringify({ ...spec, supervisor: null }));
  // The PID namespace ends QEMU and the storage daemons together with the engine.
  const engine = execa(
    'unshare',
    [
      '--net',
      '--pid',
      '--mount-proc',
      '--kill-child',
      'sh',
      '-c',
      WITH_BRIDGE,
      'sh',
      ENGINE,
      '--spec',
      paths.spec,
    ],
    { reject: false },
  );
  try {
    await waitFor(
      'the engine',
      async () =>
        engine.exitCode !== null || (await withEngine(paths.engine_socket, (client) => client.status())),
      { timeout_ms: TIMEOUT_MS },
    );
    return await withEngine(paths.engine_socket, async (client) => {
      await client.promote('cold', 1, TIMEOUT_MS);
      return await client.status();
    });
  } catch (error) {
    engine.kill('SIGKILL');
    throw new Error(`the engine failed to boot the guest:\n${(await engine).stderr}`, { cause: error });
  } finally {
    engine.kill('SIGKILL');
    await engine;
    await rm(folder, { recursive: true, force: true });
  }
}
