// `kemari libvirt-server`. A libvirt client starts one for each connection, locally or through SSH.
import { readFile } from 'node:fs/promises';
import { constants, setPriority } from 'node:os';
import type { Environment } from '../common/paths.js';
import { writeAll } from '../common/write-all.js';
import { serveClient } from '../libvirt/connection.js';
import { LibvirtError } from '../libvirt/error.js';
import { nodeHypervisor } from '../libvirt/node/hypervisor.js';

export async function serveLibvirt(env: Environment): Promise<number> {
  const is_root = process.geteuid?.() === 0;
  // A busy client must not take CPU time from a guest or the cluster.
  if (is_root) setPriority(constants.priority.PRIORITY_BELOW_NORMAL);
  // Ctrl-C in virsh also reaches this process. It ends when the client disconnects.
  for (const signal of ['SIGINT', 'SIGHUP']) process.on(signal, () => undefined);
  const cgroup = await readFile('/proc/self/cgroup', 'utf8').catch(() => '');
  try {
    await serveClient({ input: process.stdin, output: process.stdout, is_root, cgroup }, nodeHypervisor(env));
    return 0;
  } catch (error) {
    if (!(error instanceof LibvirtError)) throw error;
    writeAll(2, `kemari: closing the libvirt connection: ${error.message}\n`);
    return 1;
  }
}
