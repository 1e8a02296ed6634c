//! Identifies a CD-ROM medium, so that the handshake can compare the copies of both hosts.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

/// How much is read at each end of a medium. Reading a whole DVD image could exceed the start timeout.
///
/// The beginning of an image holds its volume descriptors, with the creation time. The end shows an unfinished copy.
const SAMPLE_BYTES: u64 = 4 << 20;

/// The size of the medium, and a digest of its beginning and end.
///
/// # Errors
/// If the medium cannot be read.
pub(crate) fn describe(path: &Path) -> io::Result<String> {
    sample(path).map_err(|error| {
        let message = format!("failed to read CD-ROM image {}: {error}", path.display());
        io::Error::new(error.kind(), message)
    })
}

fn sample(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let size = file.seek(SeekFrom::End(0))?;
    let length = size.min(SAMPLE_BYTES);
    let mut buffer = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    let mut hash = Xxh3::new();
    for offset in [0, size - length] {
        file.read_exact_at(&mut buffer, offset)?;
        hash.update(&buffer);
    }
    Ok(format!("{size} bytes, digest {:016x}", hash.digest()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_size_beginning_or_end_is_detected() {
        let image = tempfile::NamedTempFile::new().expect("file");
        let mut seen = vec![describe(image.path()).expect("empty image")];
        let last = 3 * SAMPLE_BYTES;
        for (offset, byte) in [(last, 0), (32_768, 1), (last, 1)] {
            image.as_file().write_at(&[byte], offset).expect("write");
            let description = describe(image.path()).expect("image");
            assert!(!seen.contains(&description), "{description}");
            seen.push(description);
        }
    }
}
