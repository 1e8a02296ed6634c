//! The NUMA policy of a [`MemoryFile`]; see mbind(2).

use std::io;

use super::memory::{MemoryFile, SharedMapping};

/// The most NUMA nodes that an x86 kernel supports.
const NODES_MAX: usize = 1024;

/// Sets the policy `mode`, an `MPOL_` constant, for the pages of `file` that are allocated later. The policy belongs to the
/// file, so it also applies to fallocate(2) and to other processes.
///
/// # Errors
/// The kernel's error. It is `EINVAL` if none of the nodes is available.
pub fn set(file: &MemoryFile, mode: libc::c_int, nodes: &[u16]) -> io::Result<()> {
    let mut mask = [0_u64; NODES_MAX / 64];
    for &node in nodes {
        let word = mask.get_mut(usize::from(node / 64));
        *word.ok_or(io::ErrorKind::InvalidInput)? |= 1 << (node % 64);
    }
    let mapping = SharedMapping::new(file)?;
    let (start, bytes) = (mapping.address(), mapping.bytes());
    // The kernel reads one bit less than this count.
    let bits = NODES_MAX + 1;
    // SAFETY: the range is our own mapping, whose contents the call does not change. `mask` has `NODES_MAX` bits.
    match unsafe { libc::syscall(libc::SYS_mbind, start, bytes, mode, mask.as_ptr(), bits, 0) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
