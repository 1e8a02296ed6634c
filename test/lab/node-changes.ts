// Stops, starts, adds, removes and readdresses nodes. pcs needs systemd for that, and the test nodes have
// none. These functions therefore take the steps of the pcs commands themselves.
import { writeFile } from 'node:fs/promises';
import { corosyncConf } from './corosync-conf.js';
import type { Lab } from './lab.js';
import { INTERFACES, type Network } from './networks.js';
import { waitFor } from './wait-for.js';

const CONF = '/etc/corosync/corosync.conf';
const SCRIPTS = '/run/project/test/lab/node';
/** Allows for a demote and a stop. */
const WAIT = { timeout_ms: 240_000, interval_ms: 200 };

/** Like `pcs cluster start --wait`. */
export async function startCluster(lab: Lab, node: string): Promise<void> {
  await lab.note(node, 'cluster start');
  await lab.node(node).run([`${SCRIPTS}/start-cluster.sh`]);
  const isOnline = async () =>
    (await lab.status(node)).nodes.some(({ name, online, pending }) => name === node && online && !pending);
  await waitFor(`${node} to join the cluster`, isOnline, WAIT);
}

/** Like `pcs cluster stop`. */
export async function stopCluster(lab: Lab, node: string): Promise<void> {
  await lab.note(node, 'cluster stop');
  await lab.node(node).run([`${SCRIPTS}/stop-cluster.sh`], WAIT);
}

/** Like `pcs cluster node add --start --wait`, for a spare or removed node. */
export async function addNode(lab: Lab, node: string): Promise<void> {
  await lab.note(node, 'node add');
  const [member = ''] = await runningMembers(lab);
  lab.inventory.add(node);
  await distributeConf(lab, member);
  await startCluster(lab, node);
}

/** Like `pcs cluster node remove`. The node may be off. It keeps Kemari's files, and loses its CIB. */
export async function removeNode(lab: Lab, node: string): Promise<void> {
  await lab.note(node, 'node remove');
  if (await lab.power.isOn(node)) {
    await stopCluster(lab, node);
    await lab.node(node).run(['find', '/var/lib/pacemaker/cib', '-type', 'f', '-delete']);
  }
  lab.inventory.remove(node);
  const [member = ''] = await runningMembers(lab);
  await distributeConf(lab, member);
  await lab.node(member).run(['crm_node', '--force', '--remove', node]);
}

/**
 * Replaces the address of a running host on one network. The host keeps it across reboots. Corosync cannot change the
 * address of a link, so remove the node first if the network carries one.
 */
export async function readdress(lab: Lab, node: string, network: Network, address: string): Promise<void> {
  if (lab.settings.rings.includes(network) && lab.nodes.includes(node))
    throw new Error(`${node} uses ${network} for Corosync: remove the node before you change this address`);
  await lab.note(node, `address ${address}`);
  const [old, device] = [lab.inventory.address(node, network), INTERFACES[network]];
  const input = `addr del ${old}/24 dev ${device}\naddr add ${address}/24 dev ${device}\n`;
  // boot.sh replays this file.
  await lab.node(node).run(['sh', '-c', 'tee -a /etc/lab-addresses | ip -batch -'], { input });
  lab.inventory.setAddress(node, network, address);
}

async function runningMembers(lab: Lab): Promise<string[]> {
  const running: string[] = [];
  for (const node of lab.nodes) {
    const isOn = await lab.power.isOn(node);
    if (isOn && (await lab.exec(node, ['pidof', 'corosync'])).exit_code === 0) running.push(node);
  }
  return running;
}

/** Writes corosync.conf to every host, and has `member` reload it in the whole cluster. */
async function distributeConf(lab: Lab, member: string): Promise<void> {
  const input = corosyncConf(lab.settings, lab.inventory);
  for (const node of lab.machines) {
    if (await lab.power.isOn(node)) await lab.node(node).run(['tee', CONF], { input });
    else await writeFile(lab.onDisk(node, CONF), input);
  }
  await lab.node(member).run(['corosync-cfgtool', '-R']);
}
