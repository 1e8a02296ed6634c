//! Discards on a block device. Source: Linux `block/ioctl.c`.

use std::fs::File;
use std::io;
use std::ops::Range;

use rustix::ioctl::{Opcode, Setter, ioctl, opcode};

/// From `linux/fs.h`.
const BLKDISCARD: Opcode = opcode::none(0x12, 119);

/// Tells the device that the block-aligned `range` is unused.
///
/// # Errors
/// The error from ioctl(2). Its kind is [`io::ErrorKind::Unsupported`] if the device cannot discard.
pub fn discard(device: &File, range: Range<u64>) -> io::Result<()> {
    let argument = [range.start, range.end - range.start];
    // SAFETY: this request reads two 64-bit numbers, the offset and the length.
    Ok(unsafe { ioctl(device, Setter::<BLKDISCARD, [u64; 2]>::new(argument)) }?)
}
