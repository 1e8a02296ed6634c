//! Emulates TAP devices on the engine's sockets.
//!
//! Among QEMU's network back ends, only TAP supports segmentation and checksum offload. Without it, the guest must split its
//! output into 1,448-byte segments. This module presents the inherited socket pairs as TAP devices with `IFF_VNET_HDR`
//! (Linux Documentation/networking/tuntap.rst). Datagram sockets have the same read and write semantics as a TAP device.
//!
//! A `virtio_net_hdr` (`linux/virtio_net.h`) precedes each frame. QEMU changes its length to match the guest driver's
//! features. The socket always carries only the first ten bytes, so a packet in flight during such a change stays valid.

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicI32, AtomicU64, AtomicUsize, Ordering};

use kemari_guest_clock::{HEADER_BYTES, INTERFACES};
use linux_raw_sys::ioctl;

use crate::clock;

const TUNSETOFFLOAD: u64 = ioctl::TUNSETOFFLOAD as u64;
const TUNGETIFF: u64 = ioctl::TUNGETIFF as u64;
const TUNSETSNDBUF: u64 = ioctl::TUNSETSNDBUF as u64;
const TUNGETVNETHDRSZ: u64 = ioctl::TUNGETVNETHDRSZ as u64;
const TUNSETVNETHDRSZ: u64 = ioctl::TUNSETVNETHDRSZ as u64;
const TUNSETVNETLE: u64 = ioctl::TUNSETVNETLE as u64;
const TUNSETSTEERINGEBPF: u64 = ioctl::TUNSETSTEERINGEBPF as u64;

/// `IFF_TAP | IFF_NO_PI | IFF_VNET_HDR`.
const FLAGS: i16 = 0x0002 | 0x1000 | 0x4000;
/// Offset of the flags in `struct ifreq`.
const FLAGS_AT: usize = 16;
/// `TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6 | TUN_F_TSO_ECN`. UDP fragmentation offload is excluded, because some kernels lack
/// it and the guest must see the same features on both hosts.
const OFFLOADS: u32 = 0x0f;
/// Size of the largest virtio header, which includes a hash.
const HEADER_MAX_BYTES: usize = 20;
/// Maximum iovec count per packet. The virtio queue has 256 entries.
const PARTS_MAX: usize = 1024;

struct Device {
    /// 0 marks an unused slot, because standard input is never a network socket.
    descriptor: AtomicI32,
    /// The header length that QEMU has configured.
    header_bytes: AtomicUsize,
    /// If QEMU has read the first packet in the socket: one more than the number of stops before that. Otherwise 0.
    peeked_in: AtomicU64,
}

static DEVICES: [Device; INTERFACES] = [const {
    Device {
        descriptor: AtomicI32::new(0),
        header_bytes: AtomicUsize::new(HEADER_BYTES),
        peeked_in: AtomicU64::new(0),
    }
}; INTERFACES];

/// Registers a comma-separated list of descriptors as emulated TAP devices.
pub(crate) fn register(text: &str) {
    let numbers = text.split(',').filter_map(|number| number.parse().ok());
    for (device, number) in DEVICES.iter().zip(numbers) {
        device.descriptor.store(number, Ordering::Release);
    }
}

/// Returns the interface index and the device for `descriptor`.
fn device(descriptor: c_int) -> Option<(usize, &'static Device)> {
    if descriptor == 0 {
        return None;
    }
    let is_match = |device: &&Device| device.descriptor.load(Ordering::Relaxed) == descriptor;
    // Stop at the first unused slot. This lookup runs in every interposed system call, for all descriptors.
    let mut taken =
        (DEVICES.iter()).take_while(|device| device.descriptor.load(Ordering::Relaxed) != 0);
    let number = taken.clone().position(|device| is_match(&device))?;
    Some((number, taken.nth(number)?))
}

/// Emulates a TAP ioctl. Returns `None` if `descriptor` is not an emulated device.
///
/// # Safety
/// The requirements of ioctl(2) apply.
pub(crate) unsafe fn emulate_ioctl(
    descriptor: c_int,
    request: u64,
    argument: *mut c_void,
) -> Option<c_int> {
    let (number, device) = device(descriptor)?;
    let header = &device.header_bytes;
    match request {
        TUNGETIFF => {
            // SAFETY: the caller guarantees that a struct ifreq comes with this request.
            unsafe {
                (argument.byte_add(FLAGS_AT))
                    .cast::<i16>()
                    .write_unaligned(FLAGS);
            }
        }
        TUNSETOFFLOAD => {
            // The argument is passed by value.
            let offloads = u32::try_from(argument.addr()).unwrap_or(u32::MAX);
            if offloads & !OFFLOADS != 0 {
                return Some(fail_with_einval());
            }
            if let Some(page) = clock::page() {
                page.set_offloads(number, offloads);
            }
        }
        TUNGETVNETHDRSZ => {
            let bytes = c_int::try_from(header.load(Ordering::Relaxed)).unwrap_or(0);
            // SAFETY: the caller guarantees that an int comes with this request.
            unsafe { argument.cast::<c_int>().write_unaligned(bytes) };
        }
        TUNSETVNETHDRSZ => {
            // SAFETY: as above.
            let bytes = unsafe { argument.cast::<c_int>().read_unaligned() };
            match usize::try_from(bytes) {
                Ok(bytes) if (HEADER_BYTES..=HEADER_MAX_BYTES).contains(&bytes) => {
                    header.store(bytes, Ordering::Relaxed);
                }
                _ => return Some(fail_with_einval()),
            }
        }
        // These need no action: the engine sizes the socket buffer, the byte order is native, and there is only one queue.
        TUNSETSNDBUF | TUNSETVNETLE | TUNSETSTEERINGEBPF => {}
        _ => return Some(fail_with_einval()),
    }
    Some(0)
}

fn fail_with_einval() -> c_int {
    // SAFETY: errno is thread-local.
    unsafe { *libc::__errno_location() = libc::EINVAL };
    -1
}

/// Returns by how many bytes QEMU's header exceeds the socket's. Returns `None` for equal lengths and for other descriptors.
fn excess(descriptor: c_int) -> Option<usize> {
    let (_, device) = device(descriptor)?;
    let excess = device.header_bytes.load(Ordering::Relaxed) - HEADER_BYTES;
    (excess > 0).then_some(excess)
}

/// Interposes read(2).
///
/// QEMU keeps one packet while the guest's receive ring is full, and discards it when the guest stops
/// (`net_vm_change_state_handler` in net/net.c). Each checkpoint could therefore lose a packet. The packet stays in the socket
/// until QEMU's next read shows that it was delivered. After a stop, that read returns it again.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn read(descriptor: c_int, into: *mut c_void, bytes: usize) -> isize {
    let Some((_, device)) = device(descriptor).filter(|_| bytes > HEADER_MAX_BYTES) else {
        // SAFETY: the caller guarantees valid arguments.
        return to_isize(unsafe { libc::syscall(libc::SYS_read, descriptor, into, bytes) });
    };
    let run = clock::stops() + 1;
    if device.peeked_in.swap(0, Ordering::Relaxed) == run {
        // SAFETY: a read of no bytes writes nothing. It removes the whole datagram.
        unsafe { libc::recv(descriptor, into, 0, libc::MSG_DONTWAIT) };
    }
    let excess = device.header_bytes.load(Ordering::Relaxed) - HEADER_BYTES;
    // SAFETY: both iovecs and the gap between them lie within the caller's buffer. All zeros is a valid msghdr.
    let received = unsafe {
        let frame_at = into.byte_add(HEADER_BYTES + excess);
        let mut parts = [
            part(into, HEADER_BYTES),
            part(frame_at, bytes - HEADER_BYTES - excess),
        ];
        let mut message: libc::msghdr = std::mem::zeroed();
        (message.msg_iov, message.msg_iovlen) = (parts.as_mut_ptr(), parts.len());
        into.byte_add(HEADER_BYTES).write_bytes(0, excess);
        to_isize(libc::syscall(
            libc::SYS_recvmsg,
            descriptor,
            &raw mut message,
            libc::MSG_PEEK,
        ))
    };
    if received >= 0 {
        device.peeked_in.store(run, Ordering::Relaxed);
    }
    let is_packet = usize::try_from(received).is_ok_and(|received| received >= HEADER_BYTES);
    if is_packet {
        received + excess.cast_signed()
    } else {
        received
    }
}

/// Sends a packet, and returns the result of writev(2). `None` if the plain call applies.
///
/// # Safety
/// `parts` must describe readable buffers.
pub(crate) unsafe fn write(descriptor: c_int, parts: &[libc::iovec]) -> Option<isize> {
    let excess = excess(descriptor).filter(|_| parts.len() < PARTS_MAX)?;
    let mut shorter = [part(std::ptr::null_mut(), 0); PARTS_MAX];
    let length = without(parts, HEADER_BYTES, excess, &mut shorter)?;
    // SAFETY: `shorter` has `length` iovecs, each within one of the caller's buffers.
    let sent = unsafe { libc::syscall(libc::SYS_writev, descriptor, shorter.as_ptr(), length) };
    Some(match to_isize(sent) {
        // A datagram is never sent partially.
        sent if sent >= 0 => sent + excess.cast_signed(),
        failed => failed,
    })
}

/// Copies `parts` to `into`, omitting `bytes` bytes at offset `at`. Returns the iovec count, or `None` if `parts` is too
/// short.
fn without(
    parts: &[libc::iovec],
    at: usize,
    bytes: usize,
    into: &mut [libc::iovec; PARTS_MAX],
) -> Option<usize> {
    let mut length = 0;
    let mut add = |base: *mut c_void, offset: usize, bytes: usize| {
        if bytes > 0 {
            *into.get_mut(length)? = part(base.wrapping_byte_add(offset), bytes);
            length += 1;
        }
        Some(())
    };
    let mut begins_at = 0;
    for one in parts {
        let ends_at = begins_at + one.iov_len;
        let before = at.clamp(begins_at, ends_at) - begins_at;
        let after = (at + bytes).clamp(begins_at, ends_at) - begins_at;
        add(one.iov_base, 0, before)?;
        add(one.iov_base, after, one.iov_len - after)?;
        begins_at = ends_at;
    }
    (begins_at >= at + bytes).then_some(length)
}

fn part(base: *mut c_void, bytes: usize) -> libc::iovec {
    libc::iovec {
        iov_base: base,
        iov_len: bytes,
    }
}

pub(crate) fn to_isize(result: libc::c_long) -> isize {
    isize::try_from(result).unwrap_or(-1)
}
