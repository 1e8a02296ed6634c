//! QEMU's command line. Primary and secondary must start the same machine: it is built in this one place.

mod devices;
mod storage;

use std::ffi::OsString;
use std::path::Path;

use crate::guest::accel::Accel;
use crate::spec::{Machine, Topology};

/// Numbers of the descriptors that QEMU inherits.
#[derive(Debug, Clone, Copy)]
pub struct Descriptors<'a> {
    /// Guest RAM.
    pub ram: i32,
    /// The guest's network: a datagram socket for each interface, which the preload library makes a TAP device of.
    pub nets: &'a [i32],
    /// The guest's disks.
    pub disks: &'a [DiskEnd],
    /// The guest agent channel, if the machine has one: a stream socket.
    pub agent: Option<i32>,
    /// QMP: a stream socket.
    pub talk: i32,
    /// QMP again. A socket of packets, which the preload library gives QEMU in place of a UDP socket; in a QEMU without it,
    /// which gets no orders, a stream.
    pub orders: i32,
    /// The socket that the device state arrives on.
    pub incoming: i32,
}

/// QEMU's end of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskEnd {
    /// A stream socket, at whose other end is an NBD server.
    pub socket: i32,
    /// Its size.
    pub bytes: u64,
}

/// What a QEMU is started for. In each case its vCPUs are stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// To boot the guest.
    Boot,
    /// To wait for the state of a guest that it will go on with.
    Await,
    /// To load the state of a guest, and to be thrown away: what it writes stays its own.
    Try,
}

/// The addresses of a UDP socket that is never opened.
const NOWHERE: &str = "host=127.0.0.1,port=9,localaddr=127.0.0.1,localport=9";

/// The arguments for `machine`. The purposes differ in nothing that a state could show.
pub fn arguments(
    machine: &Machine,
    resource: &str,
    accel: Accel,
    fds: Descriptors<'_>,
    purpose: Purpose,
) -> Vec<OsString> {
    let mut list: Vec<OsString> = Vec::new();
    let mut add = |option: &str, value: OsString| {
        list.push(option.into());
        list.push(value);
    };
    let memory = machine.memory_mib;
    let (suffix, share) = match purpose {
        Purpose::Boot | Purpose::Await => ("", "on"),
        Purpose::Try => ("-trial", "off"),
    };
    let name = format!("guest={resource}{suffix},debug-threads=on");
    add("-name", name.into());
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
    // Flash instead of a ROM: with -incoming QEMU drops its ROM images, and a promoted guest that reboots would run
    // into zeros. Read-only, because QEMU writes back a writable flash from its own stale copy.
    add(
        "-blockdev",
        format!(
            "driver=file,node-name=firmware,filename={},read-only=on",
            escaped(&machine.firmware)
        )
        .into(),
    );
    if let Some(kernel) = &machine.kernel {
        add("-kernel", kernel.clone().into());
        if let Some(initrd) = &machine.initrd {
            add("-initrd", initrd.clone().into());
        }
        add("-append", machine.cmdline.clone().into());
    }
    for (option, value) in devices::options(machine, accel, fds) {
        add(option, value.into());
    }
    add(
        "-chardev",
        format!(
            "file,id=console,path={},append=on",
            match purpose {
                Purpose::Try => "/dev/null".to_owned(),
                Purpose::Boot | Purpose::Await => escaped(&machine.console_log),
            }
        )
        .into(),
    );
    add("-serial", "chardev:console".into());
    add("-chardev", format!("socket,id=talk,fd={}", fds.talk).into());
    add("-chardev", orders(purpose, fds).into());
    for id in ["talk", "orders"] {
        add("-mon", format!("chardev={id},mode=control").into());
    }
    add("-display", "none".into());
    // A guest that powers itself off stays in QEMU until its end has been acknowledged.
    add("-action", "shutdown=pause".into());
    // The state travels without QEMU's own description of the configuration; the handshake compares it instead.
    add("-global", "migration.send-configuration=off".into());
    add(
        "-sandbox",
        "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny".into(),
    );
    if purpose != Purpose::Boot {
        add("-incoming", "defer".into());
    }
    // Devices whose state cannot be saved are refused here, by QEMU, by name.
    list.extend(["-only-migratable", "-nodefaults", "-no-user-config", "-S"].map(OsString::from));
    // Last: devices that are not told their places take those that ours have left.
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

/// A file system path may hold a comma, which QEMU wants doubled.
fn escaped(path: &Path) -> String {
    path.to_string_lossy().replace(',', ",,")
}

/// Where QEMU is given orders.
fn orders(purpose: Purpose, fds: Descriptors<'_>) -> String {
    match purpose {
        Purpose::Try => format!("socket,id=orders,fd={}", fds.orders),
        // QEMU reads UDP by packets, and everything else one byte at a time. Only if it could be shared is it told that
        // somebody has opened it.
        Purpose::Boot | Purpose::Await => format!("udp,id=orders,{NOWHERE},mux=on"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub const FDS: Descriptors<'static> = Descriptors {
        ram: 3,
        nets: &[4],
        disks: &[],
        agent: None,
        talk: 5,
        orders: 6,
        incoming: 7,
    };

    pub fn machine() -> Machine {
        let spec: crate::spec::Spec =
            serde_json::from_str(include_str!("../../../test/contract/spec/engine.json"))
                .expect("golden");
        spec.machine
    }

    fn list(machine: &Machine) -> String {
        let list = arguments(machine, "vm1", Accel::Tcg, FDS, Purpose::Boot);
        let words: Vec<_> = list.iter().map(|word| word.to_string_lossy()).collect();
        words.join(" ")
    }

    #[test]
    fn processors_are_arranged_as_asked_and_a_timer_is_left_out() {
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
        assert!(list(&machine).contains(" -cpu max,vmx=off "));
        assert_eq!(Accel::Kvm.cpu(&machine.cpu), machine.cpu);
    }

    #[test]
    fn without_a_kernel_the_firmware_has_nothing_but_the_disks() {
        let mut machine = machine();
        assert!(list(&machine).contains(" -kernel /var/lib/kemari/images/vmlinuz -initrd "));
        (machine.kernel, machine.initrd) = (None, None);
        for option in ["-kernel", "-initrd", "-append"] {
            assert!(!list(&machine).contains(option), "{option}");
        }
    }

    #[test]
    fn words_that_were_added_are_the_last_in_their_order_whatever_qemu_is_started_for() {
        let mut machine = machine();
        let words = ["-device", "i6300esb", "-action", "watchdog=reset"];
        machine.qemu_arguments = words.map(str::to_owned).to_vec();
        for purpose in [Purpose::Boot, Purpose::Await, Purpose::Try] {
            let list = arguments(&machine, "vm1", Accel::Tcg, FDS, purpose);
            assert!(list.ends_with(&words.map(OsString::from)), "{list:?}");
            machine.qemu_arguments.clear();
            let ours = arguments(&machine, "vm1", Accel::Tcg, FDS, purpose);
            assert_eq!(ours, list[..list.len() - words.len()]);
            machine.qemu_arguments = words.map(str::to_owned).to_vec();
        }
    }

    #[test]
    fn both_sides_differ_in_nothing_but_incoming() {
        let with = |purpose| arguments(&machine(), "vm1", Accel::Tcg, FDS, purpose);
        let primary = with(Purpose::Boot);
        let mut secondary = with(Purpose::Await);
        let at = secondary
            .iter()
            .position(|a| a == "-incoming")
            .expect("incoming");
        secondary.drain(at..at + 2);
        assert_eq!(primary, secondary);
        let (waits, tries) = (with(Purpose::Await), with(Purpose::Try));
        assert_eq!(waits.len(), tries.len());
        let differs: Vec<_> = waits.iter().zip(&tries).filter(|(w, t)| w != t).collect();
        let wanted = [
            "guest=vm1-trial,",
            "share=off",
            "path=/dev/null",
            "socket,id=orders",
        ];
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
