// Runs the test guest under ocf:heartbeat:VirtualDomain. It restarts the guest after a power cut, and it uses QEMU's
// live migration for a planned move.
import { domainPath, domainXml, writeDomain, type DomainOptions } from '../../lab/kemari/domain.js';
import type { Lab } from '../../lab/lab.js';
import { LIBVIRT_URI, startLibvirtd } from '../../lab/libvirt.js';
import { guestAddress, guestEthernetAddress } from '../../lab/networks.js';
import { COUNTER_PORT, Traffic } from '../../lab/traffic/traffic.js';
import { waitFor } from '../../lab/wait-for.js';
import { SETTLED_MS, gapDuring } from '../cluster/gaps.js';

const RESOURCE = 'vm1';
const ADDRESS = guestAddress(1);

export class VirtualDomain {
  readonly #lab: Lab;

  private constructor(lab: Lab) {
    this.#lab = lab;
  }

  /** Creates the resource on a two-node cluster that has fencing and the guest image. */
  static async create(lab: Lab, accel: string, options: DomainOptions = {}): Promise<VirtualDomain> {
    const xml = domainXml(options)
      .replace("type='kvm'", accel === 'kvm' ? "type='kvm'" : "type='qemu'")
      // The agent's probe needs the emulator's name on a rebooted node where libvirtd does not run yet.
      .replace('<devices>', '<devices><emulator>/usr/bin/qemu-system-x86_64</emulator>');
    await writeDomain(lab, RESOURCE, xml);
    for (const node of lab.nodes) await startLibvirtd(lab.node(node), { listen: true });
    await lab
      .node('n1')
      .run([
        ...['pcs', 'resource', 'create', RESOURCE, 'ocf:heartbeat:VirtualDomain'],
        ...[`config=${domainPath(RESOURCE)}`, `hypervisor=${LIBVIRT_URI}`, 'migration_transport=tcp'],
        ...['cpu', 'host_memory', 'hv_memory'].map((name) => `autoset_utilization_${name}=false`),
        ...['meta', 'allow-migrate=true', 'resource-stickiness=100'],
      ]);
    // ARP retries would add up to a second to the measured restart.
    const neighbour = [ADDRESS, 'lladdr', guestEthernetAddress(1), 'dev', 'eth0', 'nud', 'permanent'];
    await lab.client.run(['ip', 'neighbour', 'replace', ...neighbour]);
    await Traffic.guestIsUp(lab);
    return new VirtualDomain(lab);
  }

  /** Returns the time from a power cut until the restarted guest accepts a new connection. */
  async restart_ms(): Promise<number> {
    const lab = this.#lab;
    const host = await this.#settledHost();
    await lab.power.crash(host);
    const began_ms = Date.now();
    const connect = `timeout 0.1 bash -c ': <>/dev/tcp/${ADDRESS}/${COUNTER_PORT}' 2>/dev/null`;
    await lab.client.run(['bash', '-c', `until ${connect}; do sleep 0.02; done`]);
    const downtime_ms = Date.now() - began_ms;
    await this.#settledHost();
    await startLibvirtd(lab.node(host), { listen: true });
    return downtime_ms;
  }

  /** Returns the longest gap between replies on one connection during a live migration. */
  async migration_ms(): Promise<number> {
    const lab = this.#lab;
    const host = await this.#settledHost();
    const target = lab.nodes.find((node) => node !== host) ?? '';
    return gapDuring(lab, async () => {
      await lab.node(host).run(['pcs', 'resource', 'move', RESOURCE, target]);
      await waitFor(`${RESOURCE} to run on ${target}`, async () => (await this.#host()) === target, {
        timeout_ms: SETTLED_MS,
      });
    });
  }

  async #settledHost(): Promise<string> {
    await this.#lab.settled(SETTLED_MS);
    return this.#host();
  }

  async #host(): Promise<string> {
    return (
      await this.#lab.node('n1').run(['crm_resource', '--resource', RESOURCE, '--locate', '--quiet'])
    ).trim();
  }
}
