// Reads the domain XML of a backup for a trial VM.
import { join } from 'node:path';
import { AgentError } from '../common/error.js';
import { decodeXml, findAll, type Element } from '../common/xml.js';
import { DOMAIN_FILE } from '../disks/manifest.js';
import { isXenDomain } from '../domain/platform.js';
import { parseDomain, requireVm } from '../domain/read-domain.js';
import type { Vm } from '../domain/vm.js';
import type { HostProbes } from '../host/probes.js';
import { resolveForStart } from '../resolve/resolve-domain.js';

/** `trialMachine` replaces every back end, so this host need not have the libvirt networks and pools that the XML names. */
function replaceLibvirtSources(domain: Element): void {
  const replace = (path: string, libvirtType: string, type: string, value: string): void => {
    for (const [index, device] of findAll(domain, path).entries()) {
      if (device.attributes.get('type') !== libvirtType) continue;
      device.setAttribute('type', type);
      for (const source of findAll(device, 'source')) {
        for (const name of source.attributes.keys()) source.removeAttribute(name);
        source.setAttribute(type, `${value}${index}`);
      }
    }
  };
  replace('devices/interface', 'network', 'bridge', 'unused');
  replace('devices/disk', 'volume', 'file', '/unused');
}

/** @throws AgentError refused, bad-config */
export async function readBackupDomain(
  directory: string,
  xml: Buffer | undefined,
  host: HostProbes,
): Promise<Vm> {
  const path = join(directory, DOMAIN_FILE);
  if (!xml) throw new AgentError('refused', `${path} is missing: copy the VM's domain XML there`);
  const document = parseDomain(decodeXml(xml), path);
  if (isXenDomain(document.root))
    throw new AgentError(
      'refused',
      `${path} is a Xen domain, which cannot run as a trial VM: see "Copy a VM" in docs/life-cycle.md`,
    );
  replaceLibvirtSources(document.root);
  // The reader accepts only QEMU arguments that name no file and no back end.
  return requireVm(await resolveForStart(document, { qemu_commandline: true }, host), path);
}
