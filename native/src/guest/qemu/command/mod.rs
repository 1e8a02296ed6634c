//! Builds QEMU's command line. Both roles use this module, because they must start identical machines.

mod devices;
mod pv_devices;
mod storage;
mod virtio;

use std::ffi::OsString;
use std::path::Path;

use crate::guest::accel::Accel;
use crate::spec::{DiskFormat, Machine, Topology};

/// Numbers of the descriptors that QEMU inherits.
#[derive(Debug, Clone, Copy)]
pub struct Descriptors<'a> {
    /// Guest RAM, or -1 if the hypervisor owns it.
    pub ram: i32,
    /// One datagram socket per interface. The preload library presents each as a TAP device.
    pub nets: &'a [i32],
    /// The guest's disks.
    pub disks: &'a [DiskEnd],
    /// The guest agent channel, if the machine has one: a stream socket.
    pub agent: Option<i32>,
    /// QMP: a stream socket.
    pub general: i32,
    /// QMP for stop, save and cont: a packet socket that the preload library substitutes for a UDP socket. A test restore
    /// sends none of these commands and uses a stream socket.
    pub run_control: i32,
    /// The socket that the device state arrives on.
    pub incoming: i32,
}

/// QEMU's end of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskEnd {
    /// A stream socket connected to the engine's NBD server, or to its TPM relay.
    pub socket: i32,
    /// The disk size.
    pub bytes: u64,
}

/// The purpose of a QEMU process. QEMU always starts with its vCPUs stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Boot the guest.
    Boot,
    /// Wait for incoming state and resume the guest from it.
    Incoming,
    /// Test a restore. Guest RAM is mapped copy-on-write.
    TestRestore,
}

/// The addresses of a UDP socket that is never opened.
const PLACEHOLDER_ADDRESSES: &str = "host=127.0.0.1,port=9,localaddr=127.0.0.1,localport=9";

/// QEMU's seccomp filter. `elevateprivileges=deny` would kill QEMU when it drops its privileges. Afterwards QEMU cannot
/// regain them, because it has no capabilities and `no_new_privs` is set.
pub const SANDBOX: &str = "on,obsolete=deny,spawn=deny,resourcecontrol=deny";

/// Returns the arguments for `machine`. `purpose` does not affect the device state.
pub fn arguments(
    machine: &Machine,
    resource: &str,
    accel: Accel,
    fds: Descriptors<'_>,
    purpose: Purpose,
) -> Vec<OsString> {
    let mut list: Vec<OsString> = Vec::new();
    let mut add = |option: &str, value: OsString| list.extend([option.into(), value]);
    let memory = machine.memory_mib;
    let (suffix, share) = match purpose {
        Purpose::Boot | Purpose::Incoming => ("", "on"),
        // The core dump filter does not cover a private mapping.
        Purpose::TestRestore if machine.host_tuning.omits_ram_from_dumps => {
            ("-trial", "off,dump=off")
        }
        Purpose::TestRestore => ("-trial", "off"),
    };
    add("-name", format!("guest={resource}{suffix}").into());
    add("-uuid", machine.uuid.to_string().into());
    add(
        "-machine",
        format!(
            "{},memory-backend=ram,pflash0=firmware,vmport=off,hpet={}",
            machine.machine_type,
            if machine.hpet { "on" } else { "off" }
        )
        .into(),
    );
    add(
        "-accel",
        match accel {
            Accel::Kvm => "kvm",
            // A thread for each vCPU.
            Accel::Tcg => "tcg,thread=multi",
            Accel::Xen => "xen",
        }
        .into(),
    );
    add("-cpu", accel.cpu(&machine.cpu).into());
    add("-smp", processors(machine).into());
    add("-m", format!("{memory}M").into());
    add(
        "-object",
        format!(
            "memory-backend-file,id=ram,size={memory}M,share={share},mem-path=/proc/self/fd/{}",
            fds.ram
        )
        .into(),
    );
    // Use flash, because QEMU drops its ROM images with -incoming and a promoted guest would reboot into zeros. The flash is
    // read-only, because QEMU would overwrite a writable one from its stale copy.
    add("-blockdev", firmware(machine).into());
    list.extend(device_arguments(machine, fds, purpose));
    list
}

/// Returns the arguments that do not depend on the hypervisor: boot files, devices and monitors.
pub fn device_arguments(
    machine: &Machine,
    fds: Descriptors<'_>,
    purpose: Purpose,
) -> Vec<OsString> {
    let mut list: Vec<OsString> = Vec::new();
    let mut add = |option: &str, value: OsString| list.extend([option.into(), value]);
    if let Some(kernel) = &machine.kernel {
        add("-kernel", kernel.clone().into());
        if let Some(initrd) = &machine.initrd {
            add("-initrd", initrd.clone().into());
        }
        add("-append", machine.cmdline.clone().into());
    }
    for (option, value) in devices::options(machine, fds) {
        add(option, value.into());
    }
    // The engine relays the console. Pipes merge single bytes, where a socket would be full after a few hundred.
    add("-chardev", "stdio,id=console,signal=off".into());
    if !machine.devices.iter().any(devices::is_console) {
        add("-serial", "chardev:console".into());
    }
    add(
        "-chardev",
        format!("socket,id=talk,fd={}", fds.general).into(),
    );
    add("-chardev", run_control(purpose, fds).into());
    for id in ["talk", "orders"] {
        add("-qmp", format!("chardev:{id}").into());
    }
    add("-display", "none".into());
    // Keep QEMU alive after a guest power-off until the secondary has acknowledged it.
    add("-action", "shutdown=pause".into());
    // The device state has no configuration section. The handshake compares the configuration instead.
    add("-global", "migration.send-configuration=off".into());
    // Debian builds Xen's QEMU without seccomp.
    if machine.xen.is_none() {
        add("-sandbox", SANDBOX.into());
    }
    if purpose != Purpose::Boot {
        add("-incoming", "defer".into());
    }
    // QEMU rejects and names any device whose state cannot be saved.
    list.extend(["-only-migratable", "-nodefaults", "-no-user-config", "-S"].map(OsString::from));
    // Extra arguments come last, so that devices without an address take the remaining slots.
    list.extend(machine.qemu_arguments.iter().map(OsString::from));
    list
}

fn processors(machine: &Machine) -> String {
    let vcpus = machine.vcpus;
    let online = machine.topology.map_or_else(
        || vcpus.to_string(),
        |Topology {
             sockets,
             dies,
             cores,
             threads,
         }| {
            format!("cpus={vcpus},sockets={sockets},dies={dies},cores={cores},threads={threads}")
        },
    );
    match machine.max_vcpus {
        Some(slots) => format!("{online},maxcpus={slots}"),
        None => online,
    }
}

/// Doubles commas, as QEMU's option syntax requires.
fn escaped(path: &Path) -> String {
    path.to_string_lossy().replace(',', ",,")
}

/// Returns the chardev of the monitor for stop, save and cont.
fn run_control(purpose: Purpose, fds: Descriptors<'_>) -> String {
    match purpose {
        Purpose::TestRestore => format!("socket,id=orders,fd={}", fds.run_control),
        // QEMU reads UDP by packet and all other back ends by byte. The monitor gets its open event only with mux=on.
        Purpose::Boot | Purpose::Incoming => {
            format!("udp,id=orders,{PLACEHOLDER_ADDRESSES},mux=on")
        }
    }
}

fn firmware(machine: &Machine) -> String {
    let (driver, file) = match machine.firmware_format {
        None | Some(DiskFormat::Raw) => ("file", "filename"),
        Some(DiskFormat::Qcow2) => ("qcow2", "file.driver=file,file.filename"),
    };
    let path = escaped(&machine.firmware);
    format!("driver={driver},node-name=firmware,{file}={path},read-only=on")
}

#[cfg(test)]
mod tests {
    use super::*;

    pub const FDS: Descriptors<'static> = Descriptors {
        ram: 3,
        nets: &[4],
        disks: &[],
        agent: None,
        general: 5,
        run_control: 6,
        incoming: 7,
    };

    pub fn machine() -> Machine {
        let spec: crate::spec::Spec = serde_json::from_str(include_str!(
            "../../../../../test/contract/spec/engine.json"
        ))
        .expect("golden");
        spec.machine
    }

    fn list(machine: &Machine) -> String {
        let list = arguments(machine, "vm1", Accel::Tcg, FDS, Purpose::Boot);
        let words: Vec<_> = list.iter().map(|word| word.to_string_lossy()).collect();
        words.join(" ")
    }

    #[test]
    fn cpu_topology_and_hpet_follow_the_spec() {
        let mut machine = machine();
        assert!(list(&machine).contains(" -smp 1 "));
        assert!(list(&machine).contains(",hpet=on "));
        machine.vcpus = 4;
        machine.topology = Some(Topology {
            sockets: 1,
            dies: 1,
            cores: 2,
            threads: 2,
        });
        machine.hpet = false;
        assert!(list(&machine).contains(" -smp cpus=4,sockets=1,dies=1,cores=2,threads=2 "));
        assert!(list(&machine).contains(",hpet=off "));
        (machine.vcpus, machine.max_vcpus) = (2, Some(4));
        assert!(
            list(&machine).contains(" -smp cpus=2,sockets=1,dies=1,cores=2,threads=2,maxcpus=4 ")
        );
    }

    #[test]
    fn cpu_settings_that_require_kvm_are_adapted_for_tcg() {
        let mut machine = machine();
        machine.cpu = "host,hv-vpindex=on,vmx=off".to_owned();
        assert!(list(&machine).contains(" -cpu max,la57=off,vmx=off "));
        assert_eq!(Accel::Kvm.cpu(&machine.cpu), machine.cpu);
    }

    #[test]
    fn direct_boot_options_are_omitted_without_a_kernel() {
        let mut machine = machine();
        assert!(list(&machine).contains(" -kernel /var/lib/kemari/images/vmlinuz -initrd "));
        (machine.kernel, machine.initrd) = (None, None);
        for option in ["-kernel", "-initrd", "-append"] {
            assert!(!list(&machine).contains(option), "{option}");
        }
    }

    #[test]
    fn another_serial_port_replaces_com1() {
        let mut machine = machine();
        assert!(list(&machine).contains(" -serial chardev:console "));
        let port = serde_json::json!([{"driver": "isa-serial", "properties": {"index": "1"}}]);
        machine.devices = serde_json::from_value(port).expect("devices");
        assert!(list(&machine).contains(" -device isa-serial,chardev=console,index=1 "));
        assert!(!list(&machine).contains(" -serial "));
    }

    #[test]
    fn extra_arguments_come_last_for_every_purpose() {
        let mut machine = machine();
        let words = ["-device", "i6300esb", "-action", "watchdog=reset"];
        machine.qemu_arguments = words.map(str::to_owned).to_vec();
        for purpose in [Purpose::Boot, Purpose::Incoming, Purpose::TestRestore] {
            let list = arguments(&machine, "vm1", Accel::Tcg, FDS, purpose);
            assert!(list.ends_with(&words.map(OsString::from)), "{list:?}");
            machine.qemu_arguments.clear();
            let ours = arguments(&machine, "vm1", Accel::Tcg, FDS, purpose);
            assert_eq!(ours, list[..list.len() - words.len()]);
            machine.qemu_arguments = words.map(str::to_owned).to_vec();
        }
    }

    #[test]
    fn omitting_ram_from_dumps_changes_only_the_arguments_of_a_test_restore() {
        let mut omitting = machine();
        omitting.host_tuning.omits_ram_from_dumps = true;
        // The peer compares these arguments, and may have another setting.
        assert_eq!(list(&omitting), list(&machine()));
        let trial = arguments(&omitting, "vm1", Accel::Tcg, FDS, Purpose::TestRestore);
        assert!(
            trial
                .iter()
                .any(|word| word.to_string_lossy().contains(",share=off,dump=off,"))
        );
    }

    #[test]
    fn primary_and_secondary_differ_only_in_incoming() {
        let with = |purpose| arguments(&machine(), "vm1", Accel::Tcg, FDS, purpose);
        let primary = with(Purpose::Boot);
        let mut secondary = with(Purpose::Incoming);
        let at = secondary
            .iter()
            .position(|a| a == "-incoming")
            .expect("incoming");
        secondary.drain(at..at + 2);
        assert_eq!(primary, secondary);
        let (waits, tries) = (with(Purpose::Incoming), with(Purpose::TestRestore));
        assert_eq!(waits.len(), tries.len());
        let differs: Vec<_> = waits.iter().zip(&tries).filter(|(w, t)| w != t).collect();
        let wanted = ["guest=vm1-trial", "share=off", "socket,id=orders"];
        assert_eq!(differs.len(), wanted.len());
        for ((_, tries), wanted) in differs.iter().zip(wanted) {
            assert!(tries.to_string_lossy().contains(wanted), "{tries:?}");
        }
        for needed in [
            "-only-migratable",
            "-S",
            "migration.send-configuration=off",
            "shutdown=pause",
        ] {
            assert!(primary.iter().any(|a| a == needed), "{needed}");
        }
    }
}
