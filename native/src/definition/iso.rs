//! Recognizes an ISO image.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::path::Path;

/// The position of the first volume descriptor's identifier (ECMA-119 and ECMA-167).
const IDENTIFIER_OFFSET: u64 = 16 * 2048 + 1;
/// The identifiers of ISO 9660 and UDF.
const IDENTIFIERS: [&[u8; 5]; 2] = [b"CD001", b"BEA01"];

/// Opens an image that `kemari media` names. The path may come from the peer, so no other kind of file is accepted.
///
/// # Errors
/// If the file cannot be read or is not an ISO image.
pub fn open_iso(path: &Path) -> io::Result<File> {
    let shown = path.display();
    let unreadable = |error: io::Error| {
        let message =
            format!("cannot read {shown} ({error}): copy the image to this path on all nodes");
        io::Error::new(error.kind(), message)
    };
    let kind = fs::metadata(path).map_err(unreadable)?.file_type();
    if kind.is_file() || kind.is_block_device() {
        let (file, mut identifier) = (File::open(path).map_err(unreadable)?, [0; 5]);
        let read = file.read_exact_at(&mut identifier, IDENTIFIER_OFFSET);
        if read.is_ok() && IDENTIFIERS.contains(&&identifier) {
            return Ok(file);
        }
    }
    let message = format!("{shown} is not an ISO 9660 or UDF image: create one with xorrisofs");
    Err(io::Error::new(io::ErrorKind::InvalidData, message))
}
