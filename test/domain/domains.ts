// Sample domains, and helpers that read them.
import { readdirSync, readFileSync } from 'node:fs';
import { expect } from 'vitest';
import { AgentError } from '../../src/common/error.js';
import { LATEST_VERSION } from '../../src/domain/hardware-version.js';
import { inspectDomain, parseDomain, type Allowed, type DomainReport } from '../../src/domain/read-domain.js';
import { readDomain } from '../fixtures/read-domain.js';

export const FILE = '/etc/kemari/vm1.xml';

export const least = `<domain type='kvm'>
  <name>vm1</name>
  <uuid>6f1c1d2e-3a4b-4c5d-8e6f-7a8b9c0d1e2f</uuid>
  <memory unit='MiB'>256</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc-i440fx-7.2'>hvm</type>
    <kernel>/boot/vmlinuz</kernel>
    <initrd>/boot/initrd</initrd>
  </os>
  <features><acpi/></features>
  <devices>
    <interface type='bridge'>
      <mac address='52:54:00:6b:00:01'/>
      <source bridge='br0'/>
      <model type='virtio'/>
    </interface>
  </devices>
</domain>
`;

/** A live dump, with metadata and aliases. */
export const usual = `<?xml version='1.0' encoding='UTF-8'?>
<!-- edited by hand -->
<domain type='qemu' id='7' xmlns:q='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>db-1</name>
  <uuid>6F1C1D2E-3A4B-4C5D-8E6F-7A8B9C0D1E2F</uuid>
  <title>the database &amp; more</title>
  <metadata>
    <libosinfo:libosinfo xmlns:libosinfo="http://libosinfo.org/xmlns/libvirt/domain/1.0">
      <libosinfo:os id="http://debian.org/debian/12"/>
    </libosinfo:libosinfo>
  </metadata>
  <memory unit='KiB'>2097152</memory>
  <currentMemory unit='KiB'>2097152</currentMemory>
  <vcpu placement='static'>4</vcpu>
  <os>
    <type arch='x86_64' machine='pc-q35-7.2'>hvm</type>
    <loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE.fd</loader>
    <kernel>/boot/vmlinuz</kernel>
    <initrd>/boot/initrd</initrd>
    <cmdline>console=ttyS0 quiet</cmdline>
  </os>
  <features><acpi/><apic/><vmport state='off'/></features>
  <cpu mode='custom' match='exact' check='none'>
    <model fallback='forbid'>Skylake-Server</model>
    <topology sockets='1' dies='1' cores='2' threads='2'/>
    <feature policy='require' name='aes'/>
    <feature policy='disable' name='avx512f'/>
  </cpu>
  <clock offset='utc'>
    <timer name='rtc' tickpolicy='catchup'/>
    <timer name='pit' tickpolicy='delay'/>
    <timer name='hpet' present='no'/>
  </clock>
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <pm><suspend-to-mem enabled='no'/><suspend-to-disk enabled='no'/></pm>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <controller type='usb' index='0' model='none'/>
    <controller type='pci' index='0' model='pci-root'><alias name='pci.0'/></controller>
    <interface type='bridge'>
      <mac address='52:54:00:6B:00:02'/>
      <source bridge='br-lan'/>
      <target dev='vm-db'/>
      <model type='virtio'/>
      <link state='up'/>
      <alias name='net0'/>
    </interface>
    <serial type='file'>
      <source path='/var/log/db.console' append='on'/>
      <target type='isa-serial' port='0'><model name='isa-serial'/></target>
    </serial>
    <console type='file'>
      <source path='/var/log/db.console' append='on'/>
      <target type='serial' port='0'/>
    </console>
    <input type='mouse' bus='ps2'/>
    <memballoon model='none'/>
    <graphics type='vnc' port='5900' autoport='yes' listen='127.0.0.1'>
      <listen type='address' address='127.0.0.1'/>
      <alias name='graphics0'/>
    </graphics>
    <video>
      <model type='vga' vram='16384' heads='1' primary='yes'/>
      <alias name='video0'/>
    </video>
    <rng model='virtio'>
      <rate bytes='4096' period='2000'/>
      <backend model='random'>/dev/urandom</backend>
      <alias name='rng0'/>
    </rng>
  </devices>
</domain>
`;

/** One more interface. */
export function second(last: string, more = ''): string {
  return `<interface type='bridge'><mac address='52:54:00:6b:00:${last}'/><source bridge='br1'/><model type='e1000'/>${more}</interface>`;
}

export function disk(name: string, inside = '', path = `/srv/${name}.img`): string {
  return `<disk type='file'><source file='${path}'/><target dev='${name}'/>${inside}</disk>`;
}

/** In the minimal domain, the new devices are on line 18. */
export function withDevices(devices: string, text = least): string {
  return text.replace('</devices>', `${devices}\n</devices>`);
}

/** `text` must not state a hardware version. */
export function inLatestVersion(text: string): string {
  const hardware = `<k:hardware xmlns:k='urn:kemari:domain' version='${LATEST_VERSION}'/>`;
  return text.replace('<devices>', `<metadata>${hardware}</metadata>$&`);
}

const FIXTURES = new URL('../fixtures/domains/', import.meta.url);

export function fixture(name: string): string {
  return readFileSync(new URL(name, FIXTURES), 'utf8');
}

/** `folder` ends with a slash. */
export function fixtureNames(folder = ''): string[] {
  return readdirSync(new URL(folder, FIXTURES))
    .filter((name) => name.endsWith('.xml'))
    .map((name) => folder + name)
    .sort();
}

export function inspect(text: string, allowed: Allowed = {}): DomainReport {
  return inspectDomain(parseDomain(text, FILE).root, allowed);
}

export function refusalsOf(text: string): string[] {
  return inspect(text).refusals.map((refusal) => refusal.text);
}

/** The features of the notices. */
export function noticesOf(text: string): (string | undefined)[] {
  return inspect(text).notices.map(({ feature }) => feature);
}

export function refusalOf(text: string): string {
  try {
    readDomain(text, FILE);
  } catch (error) {
    if (!(error instanceof AgentError)) throw error;
    expect(error.code).toBe('bad-config');
    return error.message;
  }
  throw new Error('the domain was accepted');
}

/** The error for the minimal domain with `from` replaced by `to`. */
export function refusedWith(from: string, to: string): string {
  expect(least).toContain(from);
  return refusalOf(least.replace(from, to));
}
