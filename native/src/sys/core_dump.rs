//! Selects the contents of a core dump; see core(5).

use std::{fs, io};

const FILTER: &str = "/proc/self/coredump_filter";
/// The bit for anonymous shared mappings. The kernel counts each shared mapping of a memfd among them.
const ANONYMOUS_SHARED: u32 = 1 << 1;

/// Omits all shared mappings of memory files from the core dumps of this process, and of the programs that it starts later.
///
/// # Errors
/// If the filter cannot be read or written.
pub fn omit_shared_memory() -> io::Result<()> {
    let filter = fs::read_to_string(FILTER)?;
    let filter = u32::from_str_radix(filter.trim(), 16).map_err(io::Error::other)?;
    fs::write(FILTER, format!("{:#x}", filter & !ANONYMOUS_SHARED))
}
