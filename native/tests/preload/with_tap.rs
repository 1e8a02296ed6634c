//! Imitates QEMU's use of a TAP device.

use std::ffi::{c_int, c_void};

use super::PACKET;

const SET_OFFLOAD: u64 = 0x4004_54d0;
const GET_FLAGS: u64 = 0x8004_54d2;
const GET_HEADER: u64 = 0x8004_54d7;
const SET_HEADER: u64 = 0x4004_54d8;
const TUN_F_UFO: usize = 0x10;

pub const HEADERS: [usize; 3] = [10, 12, 20];
/// Offsets at which a packet is split into iovecs.
pub const CUTS: [[usize; 2]; 4] = [[0, 0], [1, 11], [10, 20], [12, 25]];

pub fn run() {
    let argument = std::env::args()
        .nth(3)
        .expect("the descriptor argument is present");
    let tap: c_int = argument.parse().expect("parse a number");
    let ask = |request, argument: *mut c_void| {
        // SAFETY: each request below passes an argument of the required type and size.
        unsafe { libc::ioctl(tap, request, argument) }
    };
    let mut interface = [0_u16; 20];
    assert_eq!(ask(GET_FLAGS, interface.as_mut_ptr().cast()), 0);
    assert_eq!(
        interface[8], 0x5002,
        "expected IFF_TAP | IFF_NO_PI | IFF_VNET_HDR"
    );
    let number = std::ptr::without_provenance_mut;
    assert_eq!(ask(SET_OFFLOAD, number(3)), 0);
    assert_eq!(ask(SET_OFFLOAD, number(1 | TUN_F_UFO)), -1);
    for header in HEADERS {
        let mut bytes = c_int::try_from(header).expect("the value fits the integer type");
        assert_eq!(ask(SET_HEADER, (&raw mut bytes).cast()), 0);
        bytes = 0;
        assert_eq!(ask(GET_HEADER, (&raw mut bytes).cast()), 0);
        assert_eq!(usize::try_from(bytes), Ok(header));
        for cuts in CUTS {
            exchange(tap, header, cuts);
        }
    }
    // A stop may have discarded the last packet, so it is read again. The next one follows after that.
    super::start();
    exchange(tap, HEADERS[2], CUTS[0]);
    super::stop();
    let mut again = [0_u8; 100];
    // SAFETY: `again` is valid for writes of the given length, and the flags call takes no pointer.
    let lengths = unsafe {
        libc::fcntl(tap, libc::F_SETFL, libc::O_NONBLOCK);
        [(); 2].map(|()| libc::read(tap, again.as_mut_ptr().cast(), again.len()))
    };
    assert_eq!(lengths, [PACKET.len().cast_signed() + 10, -1]);
    let mut none: c_int = 9;
    assert_eq!(ask(SET_HEADER, (&raw mut none).cast()), -1);
}

/// Receives a packet and sends it back.
fn exchange(tap: c_int, header: usize, [one, two]: [usize; 2]) {
    let mut packet = [0xff_u8; 100];
    // SAFETY: `packet` is valid for writes of the given length.
    let length = unsafe { libc::read(tap, packet.as_mut_ptr().cast(), packet.len()) };
    let length = usize::try_from(length).expect("receive a packet");
    assert_eq!(length, header + PACKET.len() - 10);
    assert_eq!(packet[..10], PACKET[..10]);
    assert!(packet[10..header].iter().all(|&byte| byte == 0));
    assert_eq!(packet[header..length], PACKET[10..]);
    let parts = [&packet[..one], &packet[one..two], &packet[two..length]];
    let parts = parts.map(|part| libc::iovec {
        iov_base: part.as_ptr().cast_mut().cast(),
        iov_len: part.len(),
    });
    // SAFETY: all three iovecs point into `packet`, which outlives the call.
    let sent = unsafe { libc::writev(tap, parts.as_ptr(), 3) };
    assert_eq!(usize::try_from(sent), Ok(length));
}
