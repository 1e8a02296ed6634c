// Builds the test network: one bridge per network in this process's namespace, one namespace per node and one for the
// client.
import {
  CLIENT_ADDRESS,
  INTERFACES,
  NETWORKS,
  POWER_ADDRESS,
  QNETD_ADDRESS,
  nodeAddress,
  nodeInterfaceAddress,
  nodeNumber,
  switchAddress,
  switchPort,
  type Network,
} from '../networks.js';
import { command, ip } from './command.js';

/** Creates the bridges and the client namespace. */
export async function buildSwitch(): Promise<void> {
  await ip([
    'link set lo up',
    // Fix the MAC address. By default a bridge uses its lowest port address, which can change when a node boots. Stale
    // ARP entries would then keep fence agents from reaching the power controller.
    ...NETWORKS.map(
      (network) =>
        `link add ${network} address ${switchAddress(network)} ` +
        'type bridge stp_state 0 forward_delay 0 mcast_snooping 0',
    ),
    ...NETWORKS.map((network) => `link set ${network} up`),
    `addr add ${POWER_ADDRESS}/24 dev mgmt`,
    `addr add ${QNETD_ADDRESS}/24 dev quorum`,
    'netns add client',
    'link add client type veth peer name eth0 netns client',
    'link set client master lan up',
  ]);
  await inNamespace('client', [
    'link set lo up',
    `addr add ${CLIENT_ADDRESS}/24 dev eth0`,
    'link set eth0 up',
  ]);
}

/**
 * Creates a node's interfaces with all links down. Each boot gets a new namespace, because sockets from the previous
 * boot would otherwise keep retransmitting.
 */
export async function wireNode(node: string, isFirstBoot: boolean): Promise<void> {
  const number = nodeNumber(node);
  if (!isFirstBoot) {
    await ip([...NETWORKS.map((network) => `link del ${switchPort(node, network)}`), `netns del ${node}`]);
  }
  await ip([
    `netns add ${node}`,
    ...NETWORKS.flatMap((network) => [
      // Keep the MAC address across reboots so that ARP entries stay valid.
      `link add ${switchPort(node, network)} type veth peer name ${INTERFACES[network]} netns ${node} ` +
        `address ${nodeInterfaceAddress(network, number)}`,
      `link set ${switchPort(node, network)} master ${network}`,
    ]),
  ]);
  const addressed = NETWORKS.filter((network) => network !== 'lan');
  await inNamespace(node, [
    'link set lo up',
    ...addressed.map((network) => `addr add ${nodeAddress(network, number)}/24 dev ${INTERFACES[network]}`),
    ...addressed.map((network) => `link set ${INTERFACES[network]} up`),
  ]);
}

async function inNamespace(namespace: string, lines: readonly string[]): Promise<void> {
  await command('ip', ['-netns', namespace, '-batch', '-'], `${lines.join('\n')}\n`);
}

/** Sets the state of a node's switch ports. The node sees a carrier change. */
export async function setLinks(
  node: string,
  networks: readonly Network[],
  state: 'up' | 'down',
): Promise<void> {
  if (networks.length === 0) return;
  await ip(networks.map((network) => `link set ${switchPort(node, network)} ${state}`));
}
