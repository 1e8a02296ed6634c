//! The guest of `kemari selftest`: 64 KiB of real-mode firmware for three vCPUs, which `firmware.s` defines.
//!
//! | vCPU | Work |
//! |---|---|
//! | 0 | Writes RAM and video memory, and uses the disk. Causes one interrupt after another, and stops for good if one is lost |
//! | 1 | Handles these interrupts and the PIT's, and answers each [`Request`] after its [`PageWrites`] |
//! | 2 | Starts again at each INIT from vCPU 0 |
//!
//! The guest stays in real mode, because some nested hosts can run nothing else under KVM. It enables paging only for
//! [`PageWrites`], which must reach the RAM above 4 GiB.

use std::arch::global_asm;

/// The UDP port on which the guest answers, at any IPv4 address.
pub const PORT: u16 = 7;
/// The size of a request and of its reply.
pub const MESSAGE_BYTES: usize = REQUEST_BYTES + STATUS_BYTES;
const REQUEST_BYTES: usize = 16;

/// Guest address of the [`Status`].
pub const STATUS: usize = 0x500;
/// Its size.
pub const STATUS_BYTES: usize = 56;
/// Guest address of a byte. While it is 1, the guest does not take the next request. The guest then changes it to 2.
pub const HOLD_INPUT: usize = 0x580;
/// Guest address of a byte. If it is set, vCPU 0 waits for an IPI without sending it.
pub const OMIT_IPI: usize = 0x581;
/// Guest address of a byte. Unless it is 0, it equals the last write to the RTC's index register.
pub const RTC_INDEX: usize = 0x582;
/// Guest address of a byte that is set if the guest has found a video adapter.
pub const HAS_VIDEO: usize = 0x583;
/// Guest address of a byte that is set if the APIC timer runs in TSC-deadline mode. Otherwise it runs in one-shot mode.
pub const USES_TSC_DEADLINE: usize = 0x584;
/// Guest address of a byte. If it is set, each round also writes through KVM's emulator and to a memory slot that is then deleted.
/// KVM then updates the steal time too.
pub const UNUSUAL_WRITES: usize = 0x590;
/// Guest address of a byte. If it and [`UNUSUAL_WRITES`] are set, each round also writes in system management mode.
pub const SENDS_SMI: usize = 0x591;
/// Guest address of a byte. If it is set, vCPU 0 masks all timers, changes the MSRs of [`MSR_LIST`] and other registers,
/// clears the byte and halts.
pub const CHANGE_MSRS: usize = 0x592;
/// Guest address of a byte that counts the MSRs that have accepted a change.
pub const CHANGED_MSRS: usize = 0x593;
/// Guest address of the `struct pvclock_vcpu_time_info` of vCPU 0.
pub const PVCLOCK: usize = 0x1000;
/// Guest address of up to 1,023 MSR indexes of four bytes each, followed by a zero.
pub const MSR_LIST: usize = 0x7000;
/// The guest address from which only vCPU 0 writes, and rarely twice to the same page.
pub const COLD_PAGES: usize = 16 << 20;

/// The interrupts that the guest counts.
pub const INTERRUPTS: [&str; 6] = ["IPI", "APIC timer", "virtio", "RTC", "INIT", "PIT"];
/// An index into [`INTERRUPTS`].
pub const TIMER: usize = 1;
/// An index into [`INTERRUPTS`].
pub const RTC: usize = 3;
/// An index into [`INTERRUPTS`].
pub const INIT: usize = 4;
/// An index into [`INTERRUPTS`].
pub const PIT: usize = 5;
/// [`Status::tsc`] omits this many low bits.
pub const TSC_SHIFT: u32 = 16;

/// The guest writes this many sectors in turn.
pub const SECTORS: u32 = 64;

const SLOTS: usize = 0xffe0;

global_asm!(
    include_str!("firmware.s"),
    PORT = const PORT.swap_bytes(),
    MESSAGE_BYTES = const MESSAGE_BYTES,
    STATUS = const STATUS,
    STATUS_BYTES = const STATUS_BYTES,
    HOLD_INPUT = const HOLD_INPUT,
    OMIT_IPI = const OMIT_IPI,
    RTC_INDEX = const RTC_INDEX,
    HAS_VIDEO = const HAS_VIDEO,
    USES_TSC_DEADLINE = const USES_TSC_DEADLINE,
    UNUSUAL_WRITES = const UNUSUAL_WRITES,
    SENDS_SMI = const SENDS_SMI,
    CHANGE_MSRS = const CHANGE_MSRS,
    CHANGED_MSRS = const CHANGED_MSRS,
    MSR_LIST = const MSR_LIST,
    PVCLOCK = const PVCLOCK,
    COLD_PAGES = const COLD_PAGES,
    TSC_SHIFT = const TSC_SHIFT,
    SECTORS = const SECTORS,
    SLOTS = const SLOTS,
    IDLE = const Load::Idle as u8,
    WRITING = const Load::Writing as u8,
    options(att_syntax)
);

// SAFETY: firmware.s defines this symbol as 64 KiB of read-only data.
unsafe extern "C" {
    safe static KEMARI_SELFTEST_FIRMWARE: [u8; 0x10000];
}

/// The image for a machine with at least 32 MiB of RAM. Its NIC and its disk are legacy virtio devices in these slots of the root bus.
pub fn firmware(nic_slot: u8, disk_slot: u8) -> Vec<u8> {
    let mut image = KEMARI_SELFTEST_FIRMWARE.to_vec();
    image[SLOTS..SLOTS + 2].copy_from_slice(&[nic_slot, disk_slot]);
    image
}

/// The initial contents of the disk. A sector starts with the number of the last write. The rest makes a read change RAM.
pub fn disk() -> Vec<u8> {
    let mut sector = [0x5a; 512];
    sector[..4].fill(0);
    sector.repeat(SECTORS as usize)
}

/// What vCPU 0 does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Load {
    /// It sleeps.
    Idle,
    /// It runs its rounds, but does not write to the disk.
    Reading,
    /// It also writes to the disk.
    Writing,
}

/// Pages that the guest changes at equal distances. It increments the first word of each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PageWrites {
    /// The number of the first page. The numbers count RAM only, and skip the hole below 4 GiB.
    pub first: u32,
    /// The distance in pages.
    pub stride: u32,
    /// The number of pages.
    pub count: u16,
}

/// The payload of a datagram to the guest.
#[derive(Debug, Clone, Copy)]
pub struct Request {
    /// The guest accepts the request once, and only if this number follows [`Status::sequence`]. It replies in any case.
    pub sequence: u32,
    /// The load from now on.
    pub load: Load,
    /// What the guest writes before it replies.
    pub pages: PageWrites,
}

impl Request {
    /// Encodes the request.
    pub fn encode(self) -> [u8; MESSAGE_BYTES] {
        let mut message = [0; MESSAGE_BYTES];
        message[..4].copy_from_slice(&self.sequence.to_le_bytes());
        message[4] = self.load as u8;
        message[6..8].copy_from_slice(&self.pages.count.to_le_bytes());
        message[8..12].copy_from_slice(&self.pages.first.to_le_bytes());
        message[12..16].copy_from_slice(&self.pages.stride.to_le_bytes());
        message
    }

    /// Returns the sequence number of the request that `message` answers, and the guest's status after that request.
    pub fn decode_reply(message: &[u8]) -> Option<(u32, Status)> {
        let status = message.get(REQUEST_BYTES..)?.try_into().ok()?;
        let sequence = u32::from_le_bytes(*message.first_chunk()?);
        Some((sequence, Status::decode(status)))
    }
}

/// The guest's counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Status {
    /// The number of the last accepted request.
    pub sequence: u32,
    /// The low half of the TSC at that request. A guest that is rolled back and accepts it again has another stamp.
    pub stamp: u32,
    /// The stamp of the request before it.
    pub previous_stamp: u32,
    /// Completed rounds. A round includes every interrupt except the PIT's.
    pub rounds: u32,
    /// The interrupt that vCPU 0 has caused last, as an index into [`INTERRUPTS`].
    pub step: u32,
    /// Completed disk writes.
    pub writes: u32,
    /// Disk reads that did not return the last write to their sector.
    pub bad_reads: u32,
    /// A recent TSC value of vCPU 0, while it runs its rounds.
    pub tsc: u32,
    /// The count of each of the [`INTERRUPTS`].
    pub handled: [u32; INTERRUPTS.len()],
}

impl Status {
    /// Decodes the bytes at [`STATUS`].
    pub fn decode(bytes: &[u8; STATUS_BYTES]) -> Self {
        let field = |index: usize| u32::from_le_bytes(bytes.as_chunks().0[index]);
        Self {
            sequence: field(0),
            stamp: field(1),
            previous_stamp: field(2),
            rounds: field(3),
            step: field(4),
            writes: field(5),
            bad_reads: field(6),
            tsc: field(7),
            handled: std::array::from_fn(|index| field(8 + index)),
        }
    }
}
