import { join } from 'node:path';
import { AgentError, quote } from '../common/error.js';
import { find, findAll, type Element } from '../common/xml.js';
import { attempt, type Resolver } from './resolution.js';

/** Pool types in which a volume's path is the pool's target path plus the volume's name. */
const FILE_POOLS = ['dir', 'fs', 'netfs'];
const BLOCK_POOLS = ['logical', 'disk', 'zfs'];

type Lookup = { readonly path: string; readonly isBlock: boolean } | { readonly problem: string };

function locate(pool: Element | AgentError | undefined, volume: string): Lookup {
  if (pool === undefined) return { problem: 'the pool is not defined on this host' };
  if (pool instanceof AgentError) return { problem: pool.message };
  if (/^\.{0,2}$|\//.test(volume)) return { problem: 'the volume name is invalid' };
  const type = pool.attributes.get('type') ?? '';
  const directory = find(pool, 'target/path')?.text;
  if (directory === undefined || ![...FILE_POOLS, ...BLOCK_POOLS].includes(type))
    return { problem: `a pool of type '${type}' has no fixed paths` };
  return { path: join(directory, volume), isBlock: BLOCK_POOLS.includes(type) };
}

/** Replaces each storage pool volume with its path on this host. */
export const resolveVolumes: Resolver = async (domain, result, host) => {
  for (const disk of findAll(domain, 'devices/disk')) {
    if (disk.attributes.get('type') !== 'volume') continue;
    const source = find(disk, 'source');
    if (!source) {
      disk.setAttribute('type', 'file');
      result.changed(disk, "changed the type of the empty drive from 'volume' to 'file'");
      continue;
    }
    const [pool, volume] = [source.attributes.get('pool') ?? '', source.attributes.get('volume') ?? ''];
    const subject = `volume '${quote(volume)}' of pool '${quote(pool)}'`;
    const found = locate(await attempt(host.libvirt('pool', pool)), volume);
    if ('problem' in found) {
      result.failed(
        disk,
        'storage-volume',
        `cannot resolve ${subject}: ${found.problem}; use type='file' with <source file='PATH'/> or type='block' with <source dev='PATH'/> (virsh vol-path prints the path)`,
      );
      continue;
    }
    disk.setAttribute('type', found.isBlock ? 'block' : 'file');
    for (const name of ['pool', 'volume', 'mode']) source.removeAttribute(name);
    source.setAttribute(found.isBlock ? 'dev' : 'file', found.path);
    result.changed(disk, `resolved ${subject} to ${quote(found.path)}`);
  }
};
