import { findAll, type XmlDocument } from '../common/xml.js';
import type { Finding } from '../domain/finding.js';
import { inspectDomain, type Allowed } from '../domain/read-domain.js';
import type { RefusedFeature } from '../domain/support/refused.js';
import { DROPPABLE } from '../domain/support/table.js';

/** The display password is never refused, and consists of attributes. */
const PASSWORD = 'graphics-password';

/** The values of `kemari import --drop`. */
export const DROP_KINDS: readonly string[] = [...DROPPABLE, PASSWORD];

/** What the removal of a feature means, where that is more than a missing device or setting. */
const EFFECTS: Readonly<Record<string, string>> = {
  tpm: 'the guest loses its TPM and all keys sealed in it; before the first boot, turn off TPM disk unlocking (BitLocker, LUKS) or have the recovery key ready',
  filesystem: 'the guest can no longer mount the share; remove it from its /etc/fstab',
  vsock: "the guest's vsock services are no longer reachable",
  'memory-device': 'the guest loses the module and any data stored on it',
  'launch-security': "the guest's RAM is no longer encrypted",
  'graphics-password': 'everyone who can reach the display can now open it without a password',
  'network-boot': 'the guest no longer boots from the network',
  filterref: "the guest's traffic is no longer filtered",
  'port-isolation': 'the guest can now reach other isolated guests',
  vlan: "the guest's traffic is now untagged",
  virtualport: 'the interface now needs a Linux bridge; --bridge OLD=NAME replaces an Open vSwitch bridge',
  'interface-setup': 'the host no longer applies this network setup',
  'link-down': 'the interface is now connected',
  shareable: 'another VM that writes to this disk will corrupt it',
  transient: "the guest's writes to this disk are now permanent",
  'network-medium': 'the drive is now empty',
  'xen-loader': 'the guest now boots with SeaBIOS',
  'host-smbios': "the guest now sees QEMU's default SMBIOS values",
  unknown: 'Kemari does not know how this affects the guest',
} satisfies Partial<Record<RefusedFeature | typeof PASSWORD, string>>;

/** The elements that `--drop` removes even in a form that Kemari supports. */
const SUPPORTED: Readonly<Record<string, string>> = {
  filterref: 'devices/interface/filterref',
  'port-isolation': 'devices/interface/port',
  vlan: 'devices/interface/vlan',
  virtualport: 'devices/interface/virtualport',
  tpm: 'devices/tpm',
} satisfies Partial<Record<RefusedFeature, string>>;

function removal(line: number, subject: string, feature: string): Finding {
  const effect = EFFECTS[feature] ?? 'the guest now runs without it';
  return { line, text: `removed ${subject} (--drop ${feature}): ${effect}` };
}

function dropPasswords({ root }: XmlDocument): Finding[] {
  const changes: Finding[] = [];
  for (const display of findAll(root, 'devices/graphics'))
    for (const name of ['passwd', 'passwdValidTo'].filter((one) => display.attributes.has(one))) {
      display.removeAttribute(name);
      changes.push(removal(display.line, `attribute ${name} of <graphics>`, PASSWORD));
    }
  return changes;
}

function dropRefused(document: XmlDocument, kinds: readonly string[], allowed: Allowed): Finding[] {
  const changes: Finding[] = [];
  for (const { line, text, feature, drop } of inspectDomain(document.root, allowed).refusals) {
    if (!drop || feature === undefined || !kinds.includes(feature)) continue;
    drop();
    const subject = /^(.*?) is not supported/.exec(text)?.[1] ?? feature;
    changes.push(removal(line, subject, feature));
  }
  // A removal can expose another refusal, such as the next boot device.
  return changes.length === 0 ? [] : [...changes, ...dropRefused(document, kinds, allowed)];
}

/** Removes the settings of the given kinds. @returns one change for each, with its consequence. */
export function dropFeatures(document: XmlDocument, kinds: readonly string[], allowed: Allowed): Finding[] {
  if (kinds.length === 0) return [];
  // An option that a refusal advises must not remove the supported settings of other devices.
  const refused = new Set(inspectDomain(document.root, allowed).refusals.map(({ feature }) => feature));
  const changes = kinds.includes(PASSWORD) ? dropPasswords(document) : [];
  for (const [feature, path] of Object.entries(SUPPORTED))
    for (const element of kinds.includes(feature) && !refused.has(feature)
      ? findAll(document.root, path)
      : []) {
      element.remove();
      changes.push(removal(element.line, `<${element.name}>`, feature));
    }
  return [...changes, ...dropRefused(document, kinds, allowed)];
}
