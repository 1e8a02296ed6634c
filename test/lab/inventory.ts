// The hosts that are in the cluster, and their current addresses. node-changes.ts applies each change to the hosts.
import { nodeAddress, nodeNumber, type Network } from './networks.js';
import { machineNames, type LabSettings } from './settings.js';

export class Inventory {
  #members: readonly string[];
  readonly #changed = new Map<string, string>();

  constructor(settings: LabSettings) {
    this.#members = machineNames(settings).slice(0, settings.nodes);
  }

  /** The nodes in corosync.conf, by node ID. */
  get members(): readonly string[] {
    return this.#members;
  }

  add(node: string): void {
    this.#members = [...this.#members, node].sort((one, other) => nodeNumber(one) - nodeNumber(other));
  }

  remove(node: string): void {
    this.#members = this.#members.filter((name) => name !== node);
  }

  address(node: string, network: Network): string {
    return this.#changed.get(`${node} ${network}`) ?? nodeAddress(network, nodeNumber(node));
  }

  setAddress(node: string, network: Network, address: string): void {
    this.#changed.set(`${node} ${network}`, address);
  }
}
