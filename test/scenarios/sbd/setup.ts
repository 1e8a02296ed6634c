// Boots the hosts of a site, and protects the small guest.
import { readFile } from 'node:fs/promises';
import { WAIT } from '../../host-vm/site/host.js';
import type { Site } from '../../host-vm/site/site.js';
import { domainXml, writeDomain } from '../../lab/kemari/domain.js';
import { installKemari } from '../../lab/kemari/install.js';
import { createCommand } from '../../lab/kemari/resource.js';
import { waitFor } from '../../lab/wait-for.js';
import { DISK, say } from '../host-vm-cluster.js';
import { RESOURCE } from '../protected-guest.js';

/** These parameters shorten the boot of a guest whose emulator is itself emulated. */
const KERNEL_PARAMETERS = 'mitigations=off init_on_alloc=0 cryptomgr.notests';
const CONSOLE = `/var/log/kemari/${RESOURCE}.console`;
const IMAGES = { replicated: DISK, shared: `/srv/${RESOURCE}.img` } as const;

export async function bootHosts(site: Site): Promise<void> {
  say(`booting the hosts; their logs are in ${site.run}`);
  const hosts = site.machines.map((name) => site.node(name));
  await Promise.all(hosts.map((host) => host.powerOn()));
  await Promise.all(hosts.map((host) => host.booted()));
  say('installing Kemari');
  await installKemari(site.lab);
  await Promise.all(hosts.map((host) => host.run(['systemctl', 'start', 'pcsd'])));
}

/** Stands in for `kemari adopt`, which needs libvirt. */
export async function createGuest(site: Site, disk_mode: keyof typeof IMAGES): Promise<void> {
  say('creating the resource');
  const image = IMAGES[disk_mode];
  const xml = domainXml({ memory_mib: 128, disk: { source: image } })
    .replace("type='kvm'", "type='qemu'")
    .replace('</cmdline>', ` ${KERNEL_PARAMETERS}$&`);
  await writeDomain(site.lab, RESOURCE, xml);
  for (const node of site.nodes) await site.node(node).run(['truncate', '-s', '16M', image]);
  // Checkpoints would leave the guest little time to boot.
  const parameters = { disk_mode, epoch_age: '1s', protect: 'false' };
  await site.node('n1').run(createCommand(RESOURCE, parameters));
  await protectBootedGuest(site);
}

/** Removes the resource, its state and its console log. */
export async function removeGuest(site: Site): Promise<void> {
  say('removing the resource');
  await site.node('n1').run(['pcs', 'resource', 'delete', RESOURCE]);
  for (const node of site.nodes)
    await site.node(node).run(['rm', '-r', `/var/lib/kemari/${RESOURCE}`, CONSOLE]);
}

async function protectBootedGuest(site: Site): Promise<void> {
  const consoles = site.nodes.map((node) => site.onDisk(node, CONSOLE));
  const hasBooted = async () =>
    (await Promise.all(consoles.map((file) => readFile(file, 'utf8')))).join('').includes('READY');
  await waitFor('the guest to boot', hasBooted, WAIT);
  say('protecting the guest');
  await site.node('n1').run(['pcs', 'resource', 'update', RESOURCE, 'protect=true']);
}
