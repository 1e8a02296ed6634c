//! Protocol limits.

/// The version in every frame header. It does not depend on the negotiated protocol version.
pub const FRAME_VERSION: u16 = 11;
/// The oldest protocol version that this engine supports. It must not exceed the previous release's [`PROTOCOL_MAX`].
pub const PROTOCOL_MIN: u16 = 16;
/// The first release that supports [`PROTOCOL_MIN`].
pub const OLDEST_PEER_RELEASE: &str = "0.8.0";
/// The newest protocol version that this engine supports.
pub const PROTOCOL_MAX: u16 = 17;
/// The oldest protocol version in which a disk replica names its boots.
pub const PROTOCOL_BOOTS: u16 = 17;

/// The largest window that a secondary may offer, in blocks.
pub const MAX_WINDOW_BLOCKS: u32 = 1 << 18;
/// Size of a guest page, in bytes.
pub const PAGE_BYTES: usize = 4096;
/// Size of a frame's header, in bytes.
pub const HEADER_BYTES: usize = 64;
/// Maximum frame payload in bytes: 256 pages and their run table.
pub const MAX_PAYLOAD: usize = (1 << 20) + (64 << 10);
/// Maximum frame size in bytes, including the header.
pub const MAX_FRAME_BYTES: usize = HEADER_BYTES + MAX_PAYLOAD;
/// Maximum number of nonzero pages in a frame. Zero pages carry no data and do not count.
pub const MAX_RAW_PAGES_PER_FRAME: usize = 256;
/// Maximum number of pages in a `ScrubRequest`. Each engine hashes them in one step, which delays its other work.
pub const MAX_SCRUB_PAGES: usize = 64;
/// Maximum number of runs in a frame.
pub const MAX_RUNS_PER_FRAME: usize = 1024;
/// Maximum size in bytes of a `Deltas` payload. Pages that do not fit are sent whole.
pub const MAX_DELTAS_PAYLOAD: usize = 1 << 20;
/// Longest patch of a page, in bytes: a longer one saves too little.
pub const PATCH_MAX_BYTES: usize = PAGE_BYTES / 2;
/// The unit in which a page is compared with its digests, in bytes.
pub const BLOCK_BYTES: usize = 256;
/// The most changed blocks of a page that is sent as a delta.
pub const PATCH_MAX_BLOCKS: u32 = 12;
/// Most device state in one frame, in bytes.
pub const MAX_DEVICE_STATE_PER_FRAME: usize = 1 << 20;
/// Longest device state, in bytes.
pub const MAX_DEVICE_STATE: usize = 4 << 20;
/// Maximum size in bytes of a transaction's single `DeviceDelta` payload. A state with a larger delta is sent whole.
pub const MAX_DEVICE_DELTA_PAYLOAD: usize = 1 << 20;
/// Minimum payload size for compression, in bytes. Below it, the overhead outweighs the saving.
pub const COMPRESS_MIN_BYTES: usize = 512;
/// Size of the sample used to benchmark a codec, in bytes.
pub const SAMPLE_BYTES: usize = 16 << 10;
/// Longest packet, in bytes: 64 KiB of segmentation offload, the Ethernet header and the virtio-net header.
pub const MAX_PACKET: usize = 65_600;
/// An `Outputs` frame is closed when its payload would grow beyond this, in bytes.
pub const OUTPUTS_PER_FRAME: usize = 256 << 10;
/// A `DiskWrites` frame is closed when its payload would grow beyond this, in bytes. A write of 1 MiB fits in one frame.
pub const DISK_WRITES_PER_FRAME: usize = MAX_PAYLOAD;
/// Longest JSON payload (`Hello`, `Welcome`, `Refuse`), in bytes.
pub const MAX_HELLO: usize = 64 << 10;
/// Maximum number of characters in a refusal or test restore message. Each may need six bytes of JSON.
pub const MESSAGE_MAX_CHARS: usize = 2000;
/// Maximum size of the fingerprint in a `Hello`, in bytes of JSON. The remainder is for names and numbers.
pub const MAX_FINGERPRINT: usize = MAX_HELLO - (4 << 10);
/// Buffer of a [`super::FrameReader`], in bytes: holds at least two of the largest frames.
pub const READER_BYTES: usize = 4 << 20;
/// Minimum buffer space that a [`super::FrameReader`] passes to a read, in bytes. It holds two maximum-size TLS records, so
/// the TLS stream never has to retain decrypted data for lack of space.
pub const READ_MIN_BYTES: usize = 36 << 10;
/// Segments handed to one vectored write.
pub const SEGMENTS_PER_WRITE: usize = 64;
/// Memory that an emptied [`super::Outgoing`] keeps for the next use, in bytes.
pub const OUTGOING_RETAINED_BYTES: usize = 4 << 20;
/// Minimum number of sent bytes before an [`super::Outgoing`] that never drains compacts its buffer.
pub const OUTGOING_COMPACT_MIN_BYTES: usize = 256 << 10;
/// Default memory that a reset [`super::Assembler`] retains for the next transaction, in bytes.
pub const STAGING_RETAINED_BYTES: usize = 20 << 20;
/// Allowance for device state, output and tables in a transaction, on top of guest RAM, in bytes. It is not preallocated.
pub const STAGING_SLACK_BYTES: usize = 512 << 20;

/// Default bound of a staged transaction: all of the guest's RAM and [`STAGING_SLACK_BYTES`], in bytes.
pub fn default_staging_bytes(guest_pages: u64) -> usize {
    usize::try_from(guest_pages)
        .unwrap_or(usize::MAX)
        .saturating_mul(PAGE_BYTES)
        .saturating_add(STAGING_SLACK_BYTES)
}

const _: () = assert!(READER_BYTES >= 2 * MAX_FRAME_BYTES);
const _: () =
    assert!(4 + 16 * MAX_RUNS_PER_FRAME + MAX_RAW_PAGES_PER_FRAME * PAGE_BYTES <= MAX_PAYLOAD);
const _: () = assert!(
    MAX_RAW_PAGES_PER_FRAME * (PATCH_MAX_BLOCKS as usize + 1) * BLOCK_BYTES <= MAX_DELTAS_PAYLOAD
);
const _: () = assert!(MAX_DELTAS_PAYLOAD <= MAX_PAYLOAD);
const _: () = assert!(MAX_DEVICE_STATE_PER_FRAME <= MAX_PAYLOAD);
const _: () = assert!(MAX_DEVICE_DELTA_PAYLOAD <= MAX_PAYLOAD);
const _: () = assert!(MAX_DEVICE_STATE <= u32::MAX as usize);
const _: () = assert!(4 + OUTPUTS_PER_FRAME + 4 + MAX_PACKET <= MAX_PAYLOAD);
const _: () = assert!(MAX_HELLO <= MAX_PAYLOAD);
const _: () = assert!(MESSAGE_MAX_CHARS * 6 + 100 <= MAX_HELLO);
