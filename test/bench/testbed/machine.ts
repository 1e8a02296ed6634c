// Builds engine specifications for the benchmark guests. They extend the golden specification, so they inherit its new
// fields.
import { readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import * as v from 'valibot';
import { engineSpec, type EngineSpec } from '../../../src/config/engine-spec.js';
import { PROJECT } from '../../lab/project.js';
import type { SyncMode } from '../arguments.js';
import { withLayout } from './layout.js';

export interface Machine {
  /** At most 8 characters: network interfaces are named after it. */
  readonly name: string;
  /** Folder of its image, absolute or in cache/. */
  readonly image: string;
  readonly memory_mib: number;
  readonly vcpus: number;
  /** The last octet of the guest's address. Its comparison guests use the following numbers. */
  readonly number: number;
  /** Set if the guest has a disk with a file system. That is the database guest's root, unless `data_image` is set. */
  readonly disk_mode?: 'shared' | 'replicated';
  /** Enlarges the database guest's root file system to this size. */
  readonly root_gib?: number;
  /** The raw image from which the disks are copied. The guest then runs from its initrd. */
  readonly data_image?: string;
  /** The file in test/bench/layouts that defines its devices. */
  readonly layout?: string;
  /** The format of the protected guest's disk. Without `disk_mode`, the disk is replicated, and the caller creates both images. */
  readonly data_disk?: 'raw' | 'qcow2';
  /** A library that is preloaded into the engines and the unprotected QEMU. */
  readonly preload?: string;
  /** The folder with the engine and its preload library, if it is not the current build. */
  readonly dist?: string;
  /** Variables for the engines, as NAME=VALUE. */
  readonly environment?: readonly string[];
  /** The primary on n1 reaches its peer through this local port. */
  readonly proxy_port?: number;
  /** Overrides the automatic choice. */
  readonly tracker?: EngineSpec['machine']['tracker'];
}

/** Returns the variant that runs under an engine without a peer. */
export function soloVariant(machine: Machine): Machine {
  return { ...machine, name: `s${machine.name}`, number: machine.number + 2 };
}

/** Returns the variant that measures the pause floor. */
export function floorVariant(machine: Machine): Machine {
  return { ...machine, name: 'floor', number: machine.number + 3 };
}

/** A minimal guest, in which Kemari's own overhead dominates the checkpoint cost. */
export const SMALL: Machine = { name: 'small', image: 'guest', memory_mib: 256, vcpus: 1, number: 10 };
/** The guest with nginx and Redis. */
export const DEBIAN: Machine = {
  ...{ name: 'debian', image: 'guest-debian', memory_mib: 1024, vcpus: 2, number: 20 },
};

/** The database guest on a shared disk. */
export const DISK: Machine = {
  ...{ name: 'disk', image: 'guest', memory_mib: 512, vcpus: 1, number: 30, disk_mode: 'shared' },
};
/** The database guest on a replicated disk. */
export const COPIES: Machine = { ...DISK, name: 'copies', number: 40, disk_mode: 'replicated' };

const PORT = 7900;

/** The disk of a guest on a host. */
export function diskOf(run: string, machine: Machine, host: 'n1' | 'n2'): string {
  return join(run, isReplicated(machine) ? `${machine.name}-${host}.img` : `${machine.name}.img`);
}

function isReplicated({ disk_mode, data_disk }: Machine): boolean {
  return disk_mode === undefined ? data_disk !== undefined : disk_mode === 'replicated';
}

/** The port on which the engines of a guest listen. */
export function portOf({ number }: Machine): number {
  return PORT + number;
}

/** Path of the key that the engines of a testbed share. */
export function syncKeyOf(run: string): string {
  return join(run, 'sync.key');
}

export function addressOf(number: number): string {
  return `10.77.3.${number}`;
}

export function macOf(number: number): string {
  return `52:54:00:6b:00:${number.toString(16).padStart(2, '0')}`;
}

export interface SpecOptions {
  readonly machine: Machine;
  readonly host: 'n1' | 'n2';
  /** Run folder of the testbed. */
  readonly run: string;
  readonly sync_mode?: SyncMode | undefined;
}

/** Specification of the engine on `host`. */
export async function specOf({ machine, host, run, sync_mode }: SpecOptions): Promise<EngineSpec> {
  const golden = JSON.parse(
    await readFile(join(PROJECT, 'test/contract/spec/engine.json'), 'utf8'),
  ) as EngineSpec;
  const folder = join(run, `${machine.name}-${host}`);
  const other = host === 'n1' ? 'n2' : 'n1';
  const image = resolve(PROJECT, 'cache', machine.image);
  const port = portOf(machine);
  const proxy = host === 'n1' && machine.proxy_port && { address: '10.77.2.1', port: machine.proxy_port };
  const [first] = golden.machine.interfaces;
  const disk = {
    ...{
      source: { kind: 'local', path: diskOf(run, machine, host) },
      format: machine.data_disk ?? 'raw',
      read_only: false,
    },
    ...{ serial: null, boot_order: null },
    marks: isReplicated(machine) ? join(run, `${machine.name}-${host}.marks`) : null,
    assumed_shared: false,
  };
  const spec = v.parse(engineSpec, {
    ...golden,
    resource: machine.name,
    node: host,
    listen: { address: `10.77.2.${host.slice(1)}`, port },
    peers: [{ node: other, address: `10.77.2.${other.slice(1)}`, port, ...proxy }],
    transport: { kind: 'tls', key: syncKeyOf(run) },
    runtime_dir: folder,
    control_socket: join(folder, 'engine.sock'),
    supervisor: null,
    preload: join(machine.dist ?? join(PROJECT, 'dist'), 'libkemari_qemu.so'),
    tuning: { ...golden.tuning, ...(sync_mode === undefined ? {} : { sync_mode }) },
    machine: {
      ...golden.machine,
      memory_mib: machine.memory_mib,
      vcpus: machine.vcpus,
      tracker: machine.tracker ?? 'auto',
      kernel: join(image, 'vmlinuz'),
      initrd: join(image, 'initrd.gz'),
      cmdline: `console=ttyS0 quiet panic=-1 no_timer_check kemari.ip=${addressOf(machine.number)}/24${machine.disk_mode && !machine.data_image ? ' kemari.root=/dev/vda' : ''}`,
      console_log: join(folder, 'console'),
      disks: (machine.disk_mode ?? machine.data_disk) ? [disk] : [],
      interfaces: [{ ...first, mac: macOf(machine.number), tap: `k${machine.name}`, bridge: 'br0' }],
    },
  });
  return machine.layout ? withLayout(spec, machine.layout, diskOf(run, machine, host)) : spec;
}
