// Faults of a node's connection to the guest's network. On each node, the bridge br0 has the uplink eth3.
import type { Lab } from './lab.js';
import { INTERFACES } from './networks.js';

export const GUEST_BRIDGE = 'br0';
export const GUEST_UPLINK = INTERFACES.lan;

/** Pulls the uplink's cable. The node sees the loss of the carrier. */
export async function cutUplink(lab: Lab, node: string): Promise<void> {
  await lab.power.cut(node, 'lan');
}

/** Reverts `cutUplink`. */
export async function restoreUplink(lab: Lab, node: string): Promise<void> {
  await lab.power.uncut(node, 'lan');
}

/** Like `ifdown br0; ifup br0`. The new bridge has the uplink, but no TAP device. It must match that of boot.sh. */
export async function recreateBridge(lab: Lab, node: string): Promise<void> {
  await lab.note(node, 'recreate the bridge');
  const commands = [
    `link del ${GUEST_BRIDGE}`,
    `link add ${GUEST_BRIDGE} type bridge stp_state 0 forward_delay 0 mcast_snooping 0`,
    `link set ${GUEST_UPLINK} master ${GUEST_BRIDGE} up`,
    `link set ${GUEST_BRIDGE} up`,
  ];
  await lab.node(node).run(['ip', '-batch', '-'], { input: `${commands.join('\n')}\n` });
}
