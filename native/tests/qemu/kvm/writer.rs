//! A guest that runs only `writer.s`. It writes to memory in every way that a tracker must find, each in an area of its own.

use std::arch::global_asm;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::fd::AsRawFd;

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::report::chain;
use serde_json::{Value, json};

use crate::common::Lab;
use crate::common::disk::{store, with_disk};
use crate::common::engine::bare_spec;
use crate::common::guest::start;

/// The writer of an area. The value is the area's offset in the memory file, in MiB.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Area {
    /// vCPU 0.
    Vcpu = 1,
    /// KVM's instruction emulator.
    Emulator,
    /// vCPU 0 in system management mode.
    Smm,
    /// KVM, which updates kvmclock.
    Kvmclock,
    /// A device in QEMU.
    Device,
    /// Nothing, but vCPU 0 reads it.
    Read,
    /// Nothing.
    Unused,
    /// vCPU 1, but only while QEMU replaces the memory slot of all these areas.
    Sweep = 16,
    /// vCPU 0, through the video adapter.
    Video = 32,
}

impl Area {
    const ALL: [Self; 9] = [
        Self::Vcpu,
        Self::Emulator,
        Self::Smm,
        Self::Kvmclock,
        Self::Device,
        Self::Read,
        Self::Unused,
        Self::Sweep,
        Self::Video,
    ];

    /// The areas that the guest writes on this host.
    pub fn used() -> BTreeSet<Self> {
        let is_used = |area: &Self| {
            ![Self::Read, Self::Unused].contains(area) && (*area != Self::Smm || has_smm())
        };
        Self::ALL.into_iter().filter(is_used).collect()
    }

    pub const fn start(self) -> usize {
        (self as usize) << 20
    }

    /// `None` for the first MiB, which holds the code and its variables.
    pub fn of(page: usize) -> Option<Self> {
        (Self::ALL.into_iter()).rfind(|area| area.start() <= page * PAGE_BYTES)
    }
}

const VIDEO_SLOT: u8 = 8;
/// The offset of a byte in the firmware. The guest sends SMIs if it is set.
const HAS_SMM: usize = 0xf00;

global_asm!(
    include_str!("writer.s"),
    VCPU = const Area::Vcpu.start(),
    EMULATOR = const Area::Emulator.start(),
    SMM = const Area::Smm.start(),
    KVMCLOCK = const Area::Kvmclock.start(),
    DEVICE = const Area::Device.start(),
    READ = const Area::Read.start(),
    SWEEP = const Area::Sweep.start(),
    AREA_PAGES = const (1 << 20) / PAGE_BYTES,
    SWEEP_PAGES = const (Area::Video.start() - Area::Sweep.start()) / PAGE_BYTES,
    HAS_SMM = const HAS_SMM,
    VIDEO_SLOT = const VIDEO_SLOT,
    options(att_syntax)
);

// SAFETY: writer.s defines this symbol as 64 KiB of read-only data.
unsafe extern "C" {
    safe static KEMARI_WRITER_FIRMWARE: [u8; 0x10000];
}

/// A KVM without hardware virtualization may lack system management mode.
fn has_smm() -> bool {
    let kvm = File::open("/dev/kvm").expect("open /dev/kvm");
    // SAFETY: `KVM_CHECK_EXTENSION` takes a number, here `KVM_CAP_X86_SMM`.
    unsafe { libc::ioctl(kvm.as_raw_fd(), 0xae03, 117_usize) > 0 }
}

/// The specification of the machine. The guest does not use its disk.
pub fn spec(lab: &Lab, node: u8) -> Value {
    let path = lab.folder().join(format!("writer-{node}.bin"));
    let mut firmware = KEMARI_WRITER_FIRMWARE.to_vec();
    firmware[HAS_SMM] = has_smm().into();
    fs::write(&path, firmware).expect("write the firmware");
    let mut spec = with_disk(bare_spec(lab, node), &store(lab));
    let machine = &mut spec["machine"];
    machine["accel"] = json!("kvm");
    machine["memory_mib"] = json!(Area::Video as usize);
    machine["vcpus"] = json!(2);
    machine["firmware"] = json!(path);
    machine["video"] = json!({
        "memory_mib": 8, "firmware": "/usr/share/seabios/vgabios-stdvga.bin",
        "properties": {"addr": format!("{VIDEO_SLOT:#x}")},
    });
    spec
}

/// Starts the paused guest with the `kvm-log` tracker.
pub fn start_guest(lab: &Lab) -> Guest {
    let started = start(lab, &spec(lab, 1), Accel::Kvm, Kind::KvmLog);
    started
        .unwrap_or_else(|error| panic!("{}", chain(&error)))
        .0
}
