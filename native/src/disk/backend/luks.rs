//! Inspects an encrypted image without its key.
//!
//! A key derivation takes seconds. The data thread queries the sizes of the disks for a test restore, and the peer would time
//! out meanwhile. A payload that was never written decrypts to random data, so only its ciphertext shows that it is blank.

use std::io;
use std::iter;

use serde_json::json;

use super::backing::Backing;
use super::buffer::Buffer;
use super::daemon::{Access, Daemon, Image};

/// The unit of encryption.
pub(super) const SECTOR_BYTES: u32 = 512;
const HEADER_BYTES: usize = 4096;

/// The magic number and the version of a LUKS1 header, and the position of its payload offset in sectors.
const LUKS_MAGIC: &[u8] = b"LUKS\xba\xbe\x00\x01";
const LUKS_PAYLOAD_AT: usize = 104;
/// The magic number of a qcow2 header, and the position of its virtual size.
const QCOW2_MAGIC: &[u8] = b"QFI\xfb";
const QCOW2_SIZE_AT: usize = 24;

/// Whether `image` is a raw LUKS image.
pub(super) fn is_raw_luks(image: &Image) -> bool {
    image.node["driver"] == "luks"
}

/// Whether opening `image` or one of its base images needs a key derivation.
pub(super) fn needs_key(image: &Image) -> bool {
    let mut chain = iter::successors(Some(&image.node), |node| node.get("backing"));
    chain.any(|node| node["driver"] == "luks" || node.get("encrypt").is_some())
}

/// The size that the guest sees. The image is a raw LUKS image or a qcow2 image.
pub(super) fn size(image: &Image) -> io::Result<u64> {
    let container = Container::open(image)?;
    if is_raw_luks(image) {
        let bytes = container.daemon.export().bytes;
        return Ok(bytes.saturating_sub(container.payload_offset()?));
    }
    let size = container.field(QCOW2_MAGIC, QCOW2_SIZE_AT, "qcow2")?;
    Ok(u64::from_be_bytes(size))
}

/// Fills `into` with the start of the ciphertext of a raw LUKS image.
pub(super) fn read_payload(image: &Image, into: &mut Buffer) -> io::Result<()> {
    let container = Container::open(image)?;
    container.daemon.read(container.payload_offset()?, into)
}

/// The bytes of an image as they are stored.
struct Container {
    daemon: Daemon,
    header: Buffer,
}

impl Container {
    fn open(image: &Image) -> io::Result<Self> {
        let raw = Image {
            node: json!({"driver": "raw", "file": image.node["file"]}),
            ..image.clone()
        };
        let daemon = Daemon::start(&raw, Access::Query)?;
        let mut header = Buffer::new(HEADER_BYTES);
        daemon.read(0, &mut header)?;
        Ok(Self { daemon, header })
    }

    fn payload_offset(&self) -> io::Result<u64> {
        let sectors = u32::from_be_bytes(self.field(LUKS_MAGIC, LUKS_PAYLOAD_AT, "LUKS1")?);
        Ok(u64::from(sectors) * u64::from(SECTOR_BYTES))
    }

    fn field<const N: usize>(&self, magic: &[u8], at: usize, format: &str) -> io::Result<[u8; N]> {
        let field = self.header[at..].first_chunk().copied();
        let field = field.filter(|_| self.header.starts_with(magic));
        field.ok_or_else(|| {
            io::Error::other(format!("it has no {format} header: correct the domain XML"))
        })
    }
}
