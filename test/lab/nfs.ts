// The kernel's NFS server, for a cluster in the host VM. It runs outside the nodes, so that it survives their failures.
import type { Lab } from './lab.js';
import { POWER_ADDRESS, SUBNETS } from './networks.js';

export const NFS_MOUNT = '/mnt';
const EXPORT = '/var/tmp/export';
/** boot.sh and power/node.ts look for this file. */
const FSTAB = '/etc/lab-nfs';

/** Exports a folder, and makes each node mount it now and at every boot. Both sides use their default options. */
export async function startNfs(lab: Lab): Promise<void> {
  await lab.hub.run([
    ...['bash', '-ec'],
    `modprobe --all nfsd nfsv4
    install -d -o nobody ${EXPORT}
    mkdir -p /run/rpcbind
    mount --mkdir -t rpc_pipefs pipes /run/rpc_pipefs
    mount -t nfsd nfsd /proc/fs/nfsd
    exportfs -o rw ${SUBNETS.mgmt}.0/24:${EXPORT}
    for daemon in rpcbind 'rpc.statd --no-notify' nfsdcld rpc.mountd; do $daemon </dev/null &>/dev/null; done
    rpc.nfsd 16
    # This ends the grace period of lockd, because no client has locks to reclaim.
    sm-notify -f`,
  ]);
  for (const node of lab.nodes) {
    await lab
      .node(node)
      .run(['tee', FSTAB], { input: `${POWER_ADDRESS}:${EXPORT} ${NFS_MOUNT} nfs defaults\n` });
    await lab.node(node).run(['mount', '--all', '--fstab', FSTAB]);
  }
}

/** Powers the nodes off, and stops the server. A remaining mount would keep the cluster from ending. */
export async function stopNfs(lab: Lab): Promise<void> {
  for (const node of lab.nodes) await lab.power.off(node);
  await lab.hub.run(['rpc.nfsd', '0']);
}
