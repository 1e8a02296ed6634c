import { join } from 'node:path';
import type { Element } from '../common/xml.js';
import { flashSize, listFirmware, type Firmware } from './firmware.js';
import { baseImages } from './images.js';
import { readLibvirtDefinition, type LibvirtObject } from './libvirt.js';
import { checkNftables, listBridges, listLinks, listOpenvswitchBridges } from './links.js';
import { resolvePath } from './mounts.js';
import { installedEmulator, isExecutable, queryCapabilities, queryCpus } from './qemu.js';

/** Everything that resolving and validating a domain needs to know about a host. Probes run only when called. */
export interface HostProbes {
  readonly isExecutable: typeof isExecutable;
  readonly installedEmulator: typeof installedEmulator;
  readonly capabilities: typeof queryCapabilities;
  readonly cpus: typeof queryCpus;
  readonly bridges: typeof listBridges;
  readonly links: typeof listLinks;
  readonly openvswitchBridges: typeof listOpenvswitchBridges;
  readonly nftables: typeof checkNftables;
  readonly baseImages: typeof baseImages;
  readonly resolvePath: typeof resolvePath;
  readonly flashSize: typeof flashSize;
  readonly firmware: () => Promise<readonly Firmware[]>;
  readonly libvirt: (kind: LibvirtObject, name: string) => Promise<Element | undefined>;
}

/** @param root the directory under which firmware and libvirt's files are looked up */
export function hostProbes(root = '/'): HostProbes {
  return {
    isExecutable,
    installedEmulator,
    capabilities: queryCapabilities,
    cpus: queryCpus,
    bridges: listBridges,
    links: listLinks,
    openvswitchBridges: listOpenvswitchBridges,
    nftables: checkNftables,
    baseImages,
    resolvePath,
    flashSize: (path) => flashSize(join(root, path)),
    firmware: () => listFirmware(root),
    libvirt: (kind, name) => readLibvirtDefinition(root, kind, name),
  };
}
