// Recognizes one storage under different names. Two disks are the same if they have a key in common.
//
// Other nodes and later releases compare these keys, so their format must not change.
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { bounded } from '../common/bounded.js';
import { limits } from '../common/limits.js';
import { storesOf } from '../config/device-store.js';
import type { MachineSpec } from '../config/machine-spec.js';
import {
  imagesOf,
  nameOfSource,
  type DiskSource,
  type DiskStorage,
  type RbdSource,
} from '../domain/disk-source.js';
import type { Vm } from '../domain/vm.js';
import { identifyFile } from '../host/disk-facts.js';
import { lookUpHost } from '../host/look-up.js';

export interface KeyedDisk {
  /** The path or URL in the domain XML. */
  readonly name: string;
  readonly read_only: boolean;
  readonly keys: string[];
}

/** `is_shared`: the other nodes reach the same storage. Otherwise its names apply to one node. */
type UsedDisk = DiskStorage & { readonly read_only: boolean; readonly is_shared?: boolean };

export function disksOfMachine({ disks }: MachineSpec): UsedDisk[] {
  return disks.map((disk) => ({ ...disk, is_shared: disk.marks === null && !disk.read_only }));
}

export function disksOfDomain(vm: Vm): UsedDisk[] {
  const stores = storesOf(vm).map(({ path, format }): UsedDisk => ({
    source: { kind: 'local', path },
    format,
    read_only: false,
  }));
  return [...vm.disks, ...stores];
}

/** Includes the base images that the domain XML names. Never throws: unreachable storage is known by its name alone. */
export function keyDisks(disks: readonly UsedDisk[], node: string): Promise<KeyedDisk[]> {
  const keyImages = (disk: UsedDisk) =>
    imagesOf(disk).map(async ({ source }, depth) => {
      const { local = [], global } = await namesOf(source);
      const names = [...local, ...global]
        .map((name) => `${node} ${name}`)
        .concat(disk.is_shared ? global : []);
      const keys = [...new Set(names)].map((name) =>
        createHash('sha256').update(name).digest('hex').slice(0, 16),
      );
      return { name: nameOfSource(source), read_only: disk.read_only || depth > 0, keys };
    });
  return Promise.all(disks.flatMap(keyImages));
}

/** Whether two VMs cannot use these disks together. Pure. */
export function collide(one: KeyedDisk, other: KeyedDisk): boolean {
  return !(one.read_only && other.read_only) && one.keys.some((key) => other.keys.includes(key));
}

/** The `global` names of shared storage are equal on all nodes. */
async function namesOf(source: DiskSource): Promise<{ local?: string[]; global: string[] }> {
  switch (source.kind) {
    case 'local': {
      const file = await identifyFile(source.path);
      if (!file) return { local: [source.path], global: [] };
      const paths = [source.path, file.real_path];
      const local = [...paths, file.local_id];
      // An inode number is unique only within its file system, and a kernel's device name only on its host.
      if ('inode' in file) return { local, global: paths.map((path) => `inode ${file.inode} ${path}`) };
      return { local, global: [`device ${file.identity ?? source.path}`] };
    }
    case 'nbd': {
      const hosts = await withAddresses([source.host]);
      return { global: hosts.map((host) => `nbd ${host} ${source.port} ${source.export}`) };
    }
    case 'iscsi':
      // A target has one worldwide name, whatever its portals (RFC 7143, section 4.2.7).
      return { global: [`iscsi ${source.target.toLowerCase()} ${source.lun}`] };
    case 'rbd': {
      const { pool, namespace = '', image, snapshot = '' } = source;
      const clusters = await cephNames(source);
      return {
        global: clusters.map((cluster) => `rbd ${cluster} ${pool}/${namespace}/${image}@${snapshot}`),
      };
    }
  }
}

/** Each monitor identifies its cluster. */
async function cephNames({ monitors, config = '/etc/ceph/ceph.conf' }: RbdSource): Promise<string[]> {
  if (monitors.length > 0) return await withAddresses(monitors.map(({ host }) => host));
  const [, list = ''] =
    /^\s*mon[ _-]host\s*=([^#\n]*)/m.exec(await readFile(config, 'utf8').catch(() => '')) ?? [];
  // An entry is a host, or has a form such as [v2:10.0.0.1:3300/0,v1:[fd00::1]:6789/0].
  const entries = list.replaceAll(/\[?\bv[12]:/g, '').split(/[\s,;"]+/);
  const hosts = entries.flatMap(
    (entry) => /(?<=\[)[\da-f:]+(?=\])|^[\da-f]*:[\da-f]*:.*|[\w.-]+/i.exec(entry) ?? [],
  );
  return [config, ...(await withAddresses(hosts))];
}

async function withAddresses(hosts: readonly string[]): Promise<string[]> {
  const resolve = (host: string) =>
    bounded(`resolving ${host}`, lookUpHost(host), limits.look_up_ms).catch(() => []);
  const found = (await Promise.all(hosts.map(resolve))).flat();
  return [...hosts, ...found].map((host) => host.toLowerCase());
}
