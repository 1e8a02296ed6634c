// Gives a benchmark guest the hardware that the agent derives from a domain XML file in test/bench/layouts.
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { pathsOf } from '../../../src/common/paths.js';
import { translate, type EngineSpec } from '../../../src/config/engine-spec.js';
import { readParameters } from '../../../src/pacemaker/parameters.js';
import { PROJECT } from '../../lab/project.js';
import { readDomain } from '../../fixtures/read-domain.js';

/** A device costs more per checkpoint once its driver is active. */
export const MODULES = 'ahci,xhci-pci,usbhid,hid-generic,virtio_console';

/** Keeps the kernel, vCPUs, memory, network and disk image of `spec`. Without an image, both hosts share the raw image `disk`. */
export async function withLayout(spec: EngineSpec, layout: string, disk: string): Promise<EngineSpec> {
  const file = join(PROJECT, 'test/bench/layouts', `${layout}.xml`);
  // The agent derives the CPU topology from the number of vCPUs.
  const xml = (await readFile(file, 'utf8')).replace(/\d+(?=<\/vcpu>)/, String(spec.machine.vcpus));
  const vm = readDomain(xml, file);
  const values = readParameters({ OCF_RESKEY_config: file, OCF_RESKEY_disk_mode: 'shared' });
  const paths = { ...pathsOf(spec.resource, {}), run_dir: spec.runtime_dir };
  const { machine } = translate({ vm, values, node: spec.node, ends: spec, supervisor: [] }, paths, PROJECT);
  const { accel, memory_mib, kernel, initrd, cmdline, console_log, interfaces, disks } = spec.machine;
  return {
    ...spec,
    machine: {
      ...machine,
      ...{ accel, memory_mib, kernel, initrd, console_log },
      cmdline: `${cmdline} kemari.modules=${MODULES}`,
      interfaces: machine.interfaces.map((nic, number) => ({ ...nic, ...interfaces[number] })),
      disks: machine.disks.map((one, number) => ({
        ...one,
        source: { kind: 'local', path: disk },
        format: 'raw',
        ...disks[number],
      })),
    },
  };
}
