import type { AdaptedRow } from './row.js';

/** Settings that Kemari changes or ignores. Each gives a notice. */
export const ADAPTED = {
  'host-tuning': {
    xml: "`placement='auto'` in `<vcpu>` or `<numatune>`",
    paths: `cputune/* cputune/*/* numatune/* numatune/memory/* memtune blkiotune resource perf iothreads iothreadids defaultiothread throttlegroups
      features/{hap,ioapic,msrs,tcg,async-teardown} features/kvm/{hint-dedicated,dirty-ring}
      devices/{controller,rng,video,input}/driver devices/interface/driver/* devices/controller/{@vectors,@ports,target,pcihole64} devices/controller/target/*
      devices/interface/{tune,coalesce,backend,@trustGuestRxFilters} devices/interface/source/@macTableManager`,
    effect: 'ignored: Kemari does not apply this host tuning',
  },
  'invalid-tuning': {
    xml: 'An invalid CPU list, scheduler or share in `<cputune>`, or node list or mode in `<numatune>`',
    effect:
      "ignored: the value is invalid; write lists like '1-4,^3', use a mode that libvirt knows, and give fifo and rr a priority from 1 to 99",
  },
  'top-priority': {
    xml: 'The priority 99 in `<vcpusched>` or `<emulatorsched>`',
    effect: 'lowered to 98, so that the guest cannot starve sbd or Corosync',
  },
  'rate-limit': {
    paths: 'devices/disk/{iotune,throttlefilters}',
    effect: 'ignored: Kemari applies only the <iotune> of a hard disk',
  },
  'io-limit': {
    xml: '`<iotune>` of a disk',
    effect:
      'applied, but each checkpoint completes the requests that wait, so a protected guest with a deep queue can exceed the limit',
  },
  'invalid-io-limit': {
    xml: 'An invalid value in `<iotune>`',
    paths: 'devices/disk/iotune/*',
    effect:
      'ignored: write a known limit with a whole number, and give each _max rate an average that is not higher',
  },
  'tpm-setup': {
    paths: 'devices/tpm/backend/{active_pcr_banks,profile}',
    effect: "ignored: an imported TPM keeps its PCR banks and profile, and a new one has swtpm's defaults",
  },
  'disk-tuning': {
    paths: 'devices/disk/driver/* devices/disk/source/{reconnect,timeout,readahead}',
    effect: 'ignored: the engine controls caching and queues',
  },
  'write-cache': {
    xml: "`cache='writethrough'` and `cache='directsync'`, before hardware version 3",
    effect: 'ignored: the disk has a write cache, so a write is durable only after the guest has flushed it',
  },
  discard: {
    xml: "`discard='ignore'`, before hardware version 3",
    effect: "ignored: the guest's discards reach the storage, and can make a preallocated image sparse",
  },
  'error-policy': {
    xml: "`error_policy='ignore'`",
    effect: 'the guest receives I/O errors, because hiding them would corrupt its data',
  },
  'backing-store': {
    xml: '`<backingStore>` with a source, unless a base is encrypted or on RBD or iSCSI',
    effect:
      "ignored: the engine opens the base images that the image's header names; kemari check-config refuses a difference",
  },
  drbd: {
    xml: 'A disk below `/dev/drbd`',
    effect:
      'is on DRBD, but both nodes must open the disk at once; move it as "From DRBD" in docs/migrating.md describes',
  },
  geometry: {
    paths: 'devices/disk/geometry',
    effect:
      'ignored: the disk has 16 heads and 63 sectors per track, so a boot loader that uses CHS addresses can fail',
  },
  'open-tray': {
    xml: "`tray='open'` of a drive with a medium",
    effect: 'ignored: the guest can read the medium and boot from it; to prevent that, remove <source>',
  },
  'drive-detail': {
    paths: 'devices/disk/target/{@tray,@removable,@dpofua}',
    effect: 'ignored: the drive uses its default',
  },
  'startup-policy': {
    paths: 'devices/disk/source/@startupPolicy',
    effect: 'ignored: the source must exist when the guest starts',
  },
  'memory-backing': {
    paths: 'memoryBacking/* memoryBacking/locked/*',
    effect: 'ignored: guest RAM is shared memory without huge pages',
  },
  'security-label': {
    paths: 'seclabel devices/*/source/seclabel os/nvram/source/seclabel',
    effect:
      "ignored: QEMU runs unprivileged in a seccomp sandbox, without libvirt's SELinux or AppArmor confinement",
  },
  lease: {
    paths: 'devices/lease on_lockfailure',
    effect: 'ignored: cluster fencing prevents a second running copy',
  },
  hotplug: { paths: 'maxMemory vcpus', effect: 'ignored: Kemari has no CPU or memory hotplug' },
  numa: { paths: 'cpu/numa', effect: 'ignored: the guest has one NUMA node with all its vCPUs and memory' },
  balloon: {
    xml: '`<memballoon>`, a smaller `<currentMemory>`',
    effect: 'the balloon device is omitted, and the guest keeps all of its memory',
  },
  'nested-virtualization': {
    xml: 'CPU features `vmx` and `svm`, and those that depend on them',
    paths: 'features/hyperv/{evmcs,emsr_bitmap,reenlightenment} features/hyperv/tlbflush/direct',
    effect: 'disabled: a checkpoint does not contain the state of nested guests',
  },
  'hyperv-synic': {
    xml: 'only before hardware version 4',
    paths: 'features/hyperv/{synic,stimer}',
    effect: 'disabled: an idle Windows guest can then use much CPU time; select hardware version 4',
  },
  'host-cpu-detail': {
    xml: "`match='minimum'`, `policy='optional'`, `<maxphysaddr mode='passthrough'>`",
    paths: 'cpu/cache',
    effect: "ignored: the guest's CPU must be the same on both nodes",
  },
  'invariant-tsc': {
    xml: "The CPU feature `invtsc`; `migratable='off'`",
    effect:
      'ignored: a failover can disturb the TSC, so the guest does not see it as invariant, and may choose a slower clock source',
  },
  'async-page-faults': {
    xml: 'The CPU features `kvm-asyncpf`, `kvm-asyncpf-int`, `kvm-asyncpf-vmexit` and `kvm-pv-enforce-cpuid`',
    effect: "ignored: Kemari hides asynchronous page faults, because they can hang a guest's process",
  },
  'no-acpi': {
    xml: 'No `<acpi/>` in `<features>`',
    effect: 'ACPI is off, so the guest has no power button; for a clean stop, add <acpi/> to <features>',
  },
  suspend: {
    xml: "`<pm>` with `enabled='yes'`",
    effect: 'disabled: a suspended guest cannot be checkpointed',
  },
  'lifecycle-action': {
    xml: 'Other lifecycle actions, watchdog action `dump`',
    effect: 'Kemari uses the closest supported action',
  },
  ib700: {
    xml: "`<watchdog model='ib700'>`",
    effect: "the duration of a failover counts against this watchdog's timeout; prefer i6300esb",
  },
  'clock-adjustment': {
    xml: '`<clock>` with `adjustment` or `timezone`, in hardware version 1',
    effect:
      "ignored: the guest's clock starts at the host's UTC or local time; kemari import applies the offset",
  },
  'clock-offset': {
    xml: 'An `adjustment` of local time or of more than 24 hours; an invalid `timezone`',
    effect: "ignored: the guest's clock starts at the host's UTC or local time; set the guest to expect that",
  },
  'timer-detail': {
    xml: 'Other tick policies',
    paths: 'clock/timer/{@track,@mode,@present,@tickpolicy,catchup}',
    effect: "ignored: the timer uses QEMU's default",
  },
  'volatile-variables': {
    xml: 'A `pflash` loader without `<nvram>`',
    effect: 'UEFI variables are lost at power-off; add <nvram> to keep them',
  },
  'legacy-virtio': {
    xml: 'Model `virtio`',
    effect:
      "uses legacy virtio, which shortens checkpoint pauses; model 'virtio-non-transitional' selects modern virtio",
  },
  'legacy-boot-device': {
    xml: 'A virtio device that SeaBIOS boots from, in hardware version 1',
    effect:
      'SeaBIOS cannot boot from legacy virtio on QEMU 10.0.13 and similar releases; select hardware version 2',
  },
  'io-ports': {
    xml: 'Virtio devices behind more than 8 root ports',
    effect: 'uses modern virtio because the I/O port space is full; checkpoint pauses are longer',
  },
  'assigned-address': {
    xml: '`<interface>` without `<address>`',
    effect:
      'gets the PCI address that libvirt would assign; if the guest had another address before, its interface name changes; add <address> to keep it',
  },
  'address-type': {
    xml: '`<address>` of the wrong type',
    effect: 'ignored: the device is on another kind of bus, and gets its default address',
  },
  'unused-controller': {
    xml: 'Controllers and trailing root ports without a device',
    effect: 'omitted to shorten checkpoint pauses: no device uses it',
  },
  placeholder: {
    xml: 'A PCI slot whose function 0 is omitted',
    effect:
      'an empty virtio-serial controller fills function 0 of this slot, so that the guest finds the device',
  },
  'virtio-serial-ports': {
    xml: "`<controller type='virtio-serial'>`",
    effect: 'virtio-serial ports after the last used one are omitted to shorten checkpoint pauses',
  },
  'network-bridge': {
    xml: "`<interface type='network'>` with a bridge",
    effect:
      'uses the bridge directly; it must reach the same LAN on both nodes, because connections through NAT do not survive a failover',
  },
  'nic-queues': {
    xml: 'An interface with `<driver queues>`',
    effect: 'ignored: the interface has one queue in each direction',
  },
  'nic-offloads': {
    xml: '`<host>` and `<guest>` in the `<driver>` of an interface, in hardware version 1',
    effect: "ignored: the interface has QEMU's default offloads; to apply the settings, run kemari import",
  },
  macvtap: {
    xml: "`<interface type='direct'>`",
    effect:
      'a macvtap device receives no packets during a failover, so clients wait for their retransmission',
  },
  'ip-learning': {
    xml: 'A filter without the parameter `IP`',
    effect:
      "each node allows only the first IPv4 address that the guest uses there; to set the addresses, add <parameter name='IP' value='ADDRESS'/>",
  },
  'rate-floor': {
    xml: '`floor` in `<bandwidth>`',
    effect: 'ignored: the interface has no guaranteed rate',
  },
  'invalid-bandwidth': {
    xml: 'An invalid rate in `<bandwidth>`',
    effect: 'ignored: the value is invalid; write kilobytes as whole numbers up to 16000000',
  },
  'network-fallback': {
    xml: 'Network boot after a disk or a loaded CD-ROM drive',
    effect: 'ignored: if its drives fail to boot, the guest no longer tries the network',
  },
  'option-rom': { paths: 'devices/interface/rom', effect: 'ignored: network interfaces have no option ROM' },
  video: {
    xml: 'Video models `qxl`, `virtio`, `cirrus`, `bochs`, `vmvga`, `ramfb`; other memory sizes',
    paths: 'devices/video/model/*',
    effect: 'the guest gets a standard VGA adapter with one head and no acceleration',
  },
  spice: { xml: "`<graphics type='spice'>`", effect: 'served as VNC on loopback' },
  'no-password': {
    xml: '`<graphics>` that listens and has no `passwd`',
    effect:
      "any local user can connect without a password; virsh dumpxml shows a password only with --security-info; <listen type='none'/> closes the port",
  },
  'long-password': {
    xml: 'A `passwd` of more than 8 bytes',
    effect: 'VNC checks only the first 8 bytes of the password',
  },
  'locked-display': {
    xml: 'An empty `passwd`; `passwdValidTo` without `passwd`',
    effect:
      'nothing listens, because the password is empty or missing; set passwd, or dump the XML from libvirtd with virsh dumpxml --security-info',
  },
  'loopback-only': {
    xml: '`<graphics>` that listens on all addresses, or on an address or network of the host',
    effect: 'listens on loopback only; connect through ssh -L',
  },
  'no-listener': {
    xml: 'Any other `<graphics>`: no port, TLS only, a socket, or a second display',
    effect: "nothing listens for this display; Kemari offers one <graphics type='vnc' listen='127.0.0.1'/>",
  },
  'display-option': {
    paths: 'devices/graphics/*',
    effect: "ignored: Kemari's VNC server does not have this option",
  },
  sound: { xml: '`<sound>`, `<audio>`', effect: 'omitted: the guest has no sound' },
  'usb-redirection': {
    paths: 'devices/{redirdev,redirfilter}',
    effect: 'omitted: USB redirection is not available',
  },
  channel: {
    xml: 'Other `<channel>` devices',
    effect: "omitted: only the guest agent channel of type 'unix' is available",
  },
  'extra-console': {
    xml: 'Further serial ports, virtio consoles',
    effect: 'omitted: the guest has only one console',
  },
  'serial-port': {
    xml: 'A first serial port other than COM1, before hardware version 3',
    effect: 'omitted: the guest lacks this port; to make it the console, select hardware version 3',
  },
  'virtio-console': {
    xml: 'A virtio console in a domain without a serial port, in hardware version 1',
    effect: 'omitted: the guest has COM1 instead of hvc0; kemari import adds the virtio console',
  },
  'console-backend': {
    xml: "A console of type `unix`, `null`, `stdio`, `vc`, `spicevmc`, `spiceport` or `dbus`; `append='off'`",
    paths: 'devices/{serial,console}/{log,protocol,address}',
    effect: 'kemari console serves the console, which only appends to one log file',
  },
  'empty-drive': {
    xml: "An empty floppy drive; an empty CD-ROM drive on USB or on an emulated SCSI controller; `<boot dev='fd'>`",
    effect: 'omitted: Kemari does not have this kind of drive',
  },
  'minor-device': {
    xml: "Further video adapters, other USB controller models, `<vmport state='on'>`",
    paths: 'genid devices/parallel',
    effect: 'omitted: the guest runs without this device',
  },
  'xen-pv-drivers': {
    xml: 'A Xen domain without `nopv` in `<cmdline>`',
    effect:
      "if the guest uses Xen's PV drivers, it must suspend itself for each checkpoint, which is slow; boot Linux with the kernel parameter nopv (see docs/xen.md)",
  },
  'xen-pv-device': {
    xml: 'In a Xen domain, the model `netfront`, a disk after `xvdd`, and a read-only disk on the Xen bus',
    effect: 'only a guest with PV drivers sees this device; replace it before you boot the guest with nopv',
  },
  'xen-cpu': {
    xml: '`<cpu>` in a Xen domain',
    effect:
      "ignored: the guest sees the host's CPU without nested virtualization, so both nodes need the same model",
  },
  'xen-clock': {
    xml: 'A `<clock>` other than UTC in a Xen domain',
    effect: "ignored: the guest's clock starts at UTC; set the guest to expect that",
  },
  'xen-channel': {
    xml: "A `<channel>` with `<target type='xen'>`",
    effect: "omitted: for the guest agent, write <channel type='unix'> with type='virtio' in <target>",
  },
  'xen-vnc-password': {
    xml: '`<graphics>` with `passwd` in a Xen domain',
    effect:
      "nothing listens, because Debian's QEMU for Xen cannot check a VNC password; use kemari console, or remove passwd to let any local user connect",
  },
  'xen-setting': {
    xml: 'In a Xen domain, `<viridian>`, `<hyperv>`, `<hap>`, CPU pinning, `<numatune>`, `<memoryBacking>`, other TSC modes, and no `<acpi/>`',
    effect: 'ignored: Kemari does not apply this setting to a Xen domain',
  },
  'no-effect': {
    xml: '`<cmdline>` without a kernel, an unused `<sysinfo>`, a filter that only accepts',
    paths:
      'os/dtb features/{viridian,privnet} qemu:{capabilities,deprecation} devices/interface/guest devices/interface/target/@managed',
    effect: 'has no effect',
  },
  'stray-attribute': {
    paths: `{name,uuid,memory,currentMemory,vcpu,clock,features,pm,devices,on_poweroff,on_reboot,on_crash}/@*
      os/{type,boot,bootmenu,kernel,initrd,cmdline}/@* devices/emulator/@* devices/interface/{model,mtu,link}/@*`,
    effect: 'ignored, as under libvirt: the element has no such attribute',
  },
} as const satisfies Record<string, AdaptedRow>;

export type AdaptedFeature = keyof typeof ADAPTED;
