//! `DISK.closed`: a digest of the first MiB of a replicated disk, from a requested stop until the next start.
//!
//! It reveals a new image where the bitmap's header cannot. A device has no modification time, and a larger image that was
//! copied over a file looks like a resize. The first line names the disk and the modification time of its bitmap. A restore,
//! or a release that does not know this file, therefore voids the record.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use xxhash_rust::xxh3::xxh3_64;

use super::buffer::Buffer;
use super::identity::{has_unique_identity, identity_of};
use super::location::Location;
use super::luks;
use crate::sys::durable_file;

const DIGESTED_BYTES: usize = 1 << 20;
/// The supervisor allows the engine 5 s for its exit.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Records the digest of the closed disk whose bitmap is `bitmap`.
///
/// # Errors
/// The I/O error.
pub fn record_closed_digest(disk: &Location, bitmap: &Path) -> io::Result<()> {
    let Some(path) = disk.file() else {
        return Ok(());
    };
    probe(path)?;
    // Deriving a key would delay the stop by seconds.
    let is_slow = matches!(disk, Location::Image(image) if luks::needs_key(image) && !luks::is_raw_luks(image));
    // The header already has this digest for a disk without a unique identity.
    if is_slow || !has_unique_identity(path)? {
        return Ok(());
    }
    File::open(path)?.sync_all()?;
    let record = subject(path, bitmap)? + &digest(disk)?;
    durable_file::replace(&record_of(bitmap), record.as_bytes())
}

/// Whether the disk has changed since the record. The caller must then replace the bitmap. Otherwise the record ends here.
///
/// # Errors
/// If the record cannot be removed.
pub fn was_rewritten(disk: &Location, bitmap: &Path) -> io::Result<bool> {
    let file = record_of(bitmap);
    let Ok(record) = fs::read_to_string(&file) else {
        return Ok(false);
    };
    let subject = disk.file().and_then(|path| subject(path, bitmap).ok());
    if let Some(recorded) = subject.and_then(|subject| record.strip_prefix(&subject))
        && digest(disk).is_ok_and(|found| found != recorded)
    {
        return Ok(true);
    }
    durable_file::remove(&file).map(|()| false)
}

/// Fails if a read of `path` hangs. A child process reads, because an engine that cannot be killed gets its node fenced.
fn probe(path: &Path) -> io::Result<()> {
    let mut input = OsString::from("if=");
    input.push(path);
    let mut child = Command::new("dd")
        .arg(input)
        .args(["iflag=direct", "bs=4096", "count=1"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()?;
    let deadline = Instant::now() + PROBE_TIMEOUT;
    while child.try_wait()?.is_none() {
        if Instant::now() >= deadline {
            child.kill()?;
            return Err(io::ErrorKind::TimedOut.into());
        }
        thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

fn record_of(bitmap: &Path) -> PathBuf {
    bitmap.with_extension("closed")
}

fn subject(disk: &Path, bitmap: &Path) -> io::Result<String> {
    let found = fs::metadata(bitmap)?;
    let (seconds, nanoseconds) = (found.mtime(), found.mtime_nsec());
    Ok(format!(
        "{}; {seconds}.{nanoseconds:09}\n",
        identity_of(disk)?
    ))
}

fn digest(disk: &Location) -> io::Result<String> {
    let mut beginning = Buffer::new(DIGESTED_BYTES);
    disk.read_beginning(&mut beginning)?;
    Ok(format!("{:016x}\n", xxh3_64(&beginning)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first line describes the original files, so the test replaces it.
    #[test]
    fn released_record_accepts_only_its_own_image() {
        let released =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../test/fixtures/released/0.6.0/n2");
        let stored = fs::read_to_string(released.join("vda.closed")).expect("read the fixture");
        let (first_line, digest) = stored.split_once('\n').expect("two lines");
        let folder = tempfile::tempdir().expect("a folder");
        let [image, bitmap] = ["disk", "vda.marks"].map(|name| folder.path().join(name));
        let mut zcat = Command::new("zcat");
        let mut contents = zcat
            .arg(released.join("vm1.img.gz"))
            .output()
            .expect("zcat")
            .stdout;
        fs::write(&bitmap, "").expect("write the bitmap");
        for is_rewritten in [false, true] {
            fs::write(&image, &contents).expect("write the image");
            let subject = subject(&image, &bitmap).expect("describe the files");
            // The file system may lack birth times.
            let form = |line: &str| line.replace(char::is_numeric, "").replace(" of .", "");
            assert_eq!(form(subject.trim_end()), form(first_line));
            fs::write(record_of(&bitmap), subject + digest).expect("write the record");
            let found = was_rewritten(&Location::Raw(image.clone()), &bitmap).expect("check");
            assert_eq!(found, is_rewritten);
            contents[0] ^= 1;
        }
    }

    #[test]
    fn the_probe_gives_up_on_a_disk_that_hangs() {
        let folder = tempfile::tempdir().expect("a folder");
        let fifo = folder.path().join("disk");
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, rustix::fs::Mode::RUSR).expect("mkfifo");
        let error = probe(&fifo).expect_err("a FIFO without a writer blocks");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
