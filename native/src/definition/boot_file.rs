//! A private copy of a firmware image, kernel or initrd, in a memfd.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use xxhash_rust::xxh3::Xxh3;

/// Maximum size of a boot file.
pub const BOOT_FILE_MAX_BYTES: u64 = 2 << 30;

/// Returns a path through which a child process opens `file`, even after its original path has been replaced.
pub fn descriptor_path(file: &File) -> PathBuf {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into()
}

/// The contents of a boot file. They never change.
#[derive(Debug)]
pub struct BootFile {
    file: File,
    bytes: u64,
    digest: String,
}

impl BootFile {
    /// Copies a local file.
    ///
    /// # Errors
    /// If it cannot be read or exceeds [`BOOT_FILE_MAX_BYTES`].
    pub fn copy(path: &Path) -> io::Result<Self> {
        Self::read_from(File::open(path)?)
    }

    /// Stores everything that `source` yields.
    ///
    /// # Errors
    /// If reading fails or the contents exceed [`BOOT_FILE_MAX_BYTES`].
    pub fn read_from(mut source: impl Read) -> io::Result<Self> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let mut file = File::from(memfd_create("kemari-boot-file", flags)?);
        let (mut hash, mut bytes, mut buffer) = (Xxh3::new(), 0, vec![0; 1 << 16]);
        loop {
            let count = source.read(&mut buffer)?;
            if count == 0 {
                // QEMU can reopen the file for writing through its own descriptor.
                fcntl_add_seals(
                    &file,
                    SealFlags::WRITE | SealFlags::GROW | SealFlags::SHRINK,
                )?;
                let digest = format!("{:016x}", hash.digest());
                return Ok(Self {
                    file,
                    bytes,
                    digest,
                });
            }
            bytes += count as u64;
            if bytes > BOOT_FILE_MAX_BYTES {
                return Err(io::Error::other("the file is larger than 2 GiB"));
            }
            hash.update(&buffer[..count]);
            file.write_all(&buffer[..count])?;
        }
    }

    /// The xxh3-64 digest in hexadecimal, as in the machine fingerprint.
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// The size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The path for QEMU.
    pub fn path(&self) -> PathBuf {
        descriptor_path(&self.file)
    }

    /// Reads at `offset` and returns the number of bytes, which is 0 at the end.
    ///
    /// # Errors
    /// The error from pread(2).
    pub fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    /// Whether this is a qcow2 image without a backing file and without an external data file. QEMU would open either by the
    /// path in the image. The header is described in QEMU's `docs/interop/qcow2.txt`.
    pub(super) fn is_standalone_qcow2(&self) -> bool {
        const EXTERNAL_DATA_FILE: u8 = 1 << 2;
        let mut header = [0; 80];
        self.file.read_exact_at(&mut header, 0).is_ok()
            && header[..4] == *b"QFI\xfb"
            && header[8..16] == [0; 8]
            // Version 2 has no feature bits.
            && (header[4..8] == [0, 0, 0, 2] || header[79] & EXTERNAL_DATA_FILE == 0)
    }
}
