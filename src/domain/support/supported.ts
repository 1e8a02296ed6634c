import { NIC_MODELS, WATCHDOG_ACTIONS } from '../vm.js';
import type { SupportedRow } from './row.js';

const list = (values: readonly string[]): string => values.map((value) => `\`${value}\``).join(', ');

/** Settings that take effect as under libvirt. The state of these devices is replicated. */
export const SUPPORTED: readonly SupportedRow[] = [
  {
    xml: '`<domain type>`',
    details:
      '`kvm` uses KVM where it works, and emulation elsewhere. `qemu` always uses emulation. `xen` runs an HVM guest on Xen, with [fewer settings](xen.md#domain-xml).',
  },
  {
    xml: '`<name>`, `<uuid>`',
    details: 'Required. The name may differ from the resource name. The guest sees the UUID.',
  },
  {
    xml: '`<memory>`',
    details:
      '16 MiB to 1 TiB, rounded up to whole MiB. For `dumpCore`, see [Host tuning](hosts.md#host-tuning).',
  },
  {
    xml: '`<vcpu>`',
    details: '1 to 64 online vCPUs. With `current`, up to 255 possible vCPUs. There is no hotplug.',
  },
  {
    xml: '`<cputune>`, `<vcpu cpuset>`, `<numatune><memory>`, `<memoryBacking><locked>`',
    details:
      '`vcpupin`, `emulatorpin`, `vcpusched`, `emulatorsched` and `shares`. See [Host tuning](hosts.md#host-tuning).',
  },
  {
    xml: '`<cpu>`',
    details:
      "`custom` with a `<model>`, or `host-passthrough` on identical hosts. `<topology>`, `<feature>` and `<maxphysaddr mode='emulate'>`. The default model is `qemu64`. See [CPU features](#cpu-features).",
  },
  {
    xml: '`<os><type>`',
    details: 'x86_64, with any versioned i440FX or q35 machine type of the installed QEMU.',
  },
  {
    xml: '`<loader>`, `<nvram>`',
    details:
      "A read-only firmware image; the default is SeaBIOS. UEFI variables are replicated, and count as one disk. `secure='yes'` enables SMM for Secure Boot.",
  },
  {
    xml: '`<kernel>`, `<initrd>`, `<cmdline>`',
    details: 'Direct kernel boot. A domain without a drive needs a kernel.',
  },
  {
    xml: '`<boot>`, `<bootmenu>`, `<bios>`',
    details: "`dev='hd'`, `dev='cdrom'`, or an `order` on each drive. The default is the first disk.",
  },
  {
    xml: '`<sysinfo>`, `<smbios>`',
    details: "BIOS, system, base board and chassis entries and OEM strings, with `mode='sysinfo'`.",
  },
  {
    xml: '`<features>`',
    details: list(['acpi', 'apic', 'smm', 'pmu', 'pvspinlock', 'ps2', 'vmcoreinfo', 'kvm']) + '.',
  },
  {
    xml: '`<hyperv>`',
    details:
      list([
        'relaxed',
        'vapic',
        'spinlocks',
        'vpindex',
        'runtime',
        'reset',
        'vendor_id',
        'frequencies',
        'tlbflush',
        'ipi',
        'avic',
        'xmm_input',
      ]) + '. From hardware version 4, also `synic` and `stimer`, with `direct`. They need KVM.',
  },
  {
    xml: '`<clock>`',
    details:
      '`utc`, `localtime`, `timezone`, or `variable` with an `adjustment` of UTC. Timers: `rtc` (`catchup`, `delay`), `pit` (`delay`, `discard`), `hpet`, `kvmclock`, `hypervclock`, and the `tsc` frequency.',
  },
  {
    xml: '`<on_poweroff>`, `<on_reboot>`, `<on_crash>`',
    details:
      'Power-off: `destroy`. Reboot: `restart` or `destroy`. Crash: `destroy`, `restart` or `preserve`, with a `<panic>` device.',
  },
  { xml: '`<pm>`', details: "`enabled='no'` disables the sleep state." },
  { xml: '`<emulator>`', details: 'The QEMU executable. The default is `/usr/bin/qemu-system-x86_64`.' },
  {
    xml: '`<disk>`',
    details:
      'Up to 16 raw or qcow2 disks on virtio, virtio-scsi, SATA or IDE, or read-only on USB. The source is a file, a block device, an NBD export, or an [RBD image or iSCSI unit](../storage.md#iscsi-and-ceph-rbd) with `<auth>`. [LUKS](../storage.md#encrypted-disks) `<encryption>`. `<readonly>`, `<serial>`, `<wwn>`, `<vendor>`, `<product>` and `<blockio>`. [`discard`](disks.md#discards). `error_policy` and `rerror_policy`; see [Storage failures](disks.md#storage-failures).',
  },
  {
    xml: "`<disk device='cdrom'>`",
    details:
      'Drives on SATA, IDE or virtio-scsi, empty or with a raw or qcow2 image. Both nodes need the same image at the same path. `kemari media` changes the medium at run time.',
  },
  {
    xml: '`<interface>`',
    details: `1 to 8 interfaces on Linux bridges, Open vSwitch bridges or macvtap devices. Models: ${list(NIC_MODELS)}, and QEMU's names for them, such as \`virtio-net\`. [VLANs, isolation, filters, rate limits and offloads](../networking.md#guest-interfaces). \`<mtu>\` and \`<acpi index>\`. \`<target dev>\` names the TAP device.`,
  },
  {
    xml: '`<controller>`, `<address>`',
    details:
      'PCI root ports, switches and bridges; USB, virtio-scsi, SATA, IDE and virtio-serial controllers. Devices keep their PCI, drive, USB and virtio-serial addresses.',
  },
  { xml: '`<input>`, `<hub>`', details: 'Mouse, keyboard and tablet on PS/2, USB or virtio. USB hubs.' },
  {
    xml: '`<serial>`, `<console>`',
    details:
      "COM1, or else the first ISA serial port, or else the first virtio console, for `kemari console`. Its log goes to the path of `type='file'` or `<log>`, or else to `/var/log/kemari/RESOURCE.console`.",
  },
  {
    xml: "`<channel type='unix'>`",
    details:
      'The guest agent channel, `org.qemu.guest_agent.0`. Without a path of your own, its socket is `/run/kemari/RESOURCE/guest-agent.sock`.',
  },
  { xml: '`<video>`', details: '`vga` with 8, 16, 32 or 64 MiB, or `none`.' },
  {
    xml: "`<graphics type='vnc'>`",
    paths: 'devices/graphics/{@passwd,@passwdValidTo}',
    details:
      'Listens on the primary, on 127.0.0.1 or ::1. See [Display](#display). `autoport` takes the first free port from 5900, which the engine logs.',
  },
  {
    xml: '`<rng>`',
    details: 'One virtio device with `/dev/urandom`, `/dev/random` or `builtin`, and an optional `<rate>`.',
  },
  {
    xml: '`<tpm>`',
    paths: 'devices/tpm/backend/{@persistent_state,@debug}',
    details:
      "`tpm-crb` or `tpm-tis`, with the `emulator` back end and version 2.0. `<source type='dir'>` moves its state. The state is replicated, and counts as one disk. See [TPM](../tpm.md).",
  },
  { xml: '`<watchdog>`', details: `\`i6300esb\`, or \`itco\` on q35. Actions: ${list(WATCHDOG_ACTIONS)}.` },
  { xml: '`<panic>`', details: '`isa`, `pvpanic` or `hyperv`.' },
  {
    paths: `@id title description metadata cpu/vendor features/pae os/firmware os/nvram/@templateFormat os/nvram/source/@index
      devices/*/alias devices/disk/{@snapshot,backingStore} devices/disk/source/@index
      devices/interface/source/{@network,@portid,@portgroup} devices/interface/mac/{@type,@check}
      devices/{serial,console}/@tty devices/channel/target/@state`,
    details: "Descriptions and libvirt's own records. They do not change the machine.",
  },
];
