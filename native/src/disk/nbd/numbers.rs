//! Constants for the supported subset of NBD, in order of use.

pub const GREETING: u64 = u64::from_be_bytes(*b"NBDMAGIC");
pub const OPTION: u64 = u64::from_be_bytes(*b"IHAVEOPT");
pub const OPTION_REPLY: u64 = 0x0003_e889_0455_65a9;

/// Handshake flag: the server replies to each option.
pub const FIXED_NEWSTYLE: u16 = 1 << 0;
/// Handshake flag: the reply to [`EXPORT_NAME`] omits the 124 bytes of padding.
pub const NO_ZEROES: u16 = 1 << 1;

pub const EXPORT_NAME: u32 = 1;
pub const ABORT: u32 = 2;
pub const LIST: u32 = 3;
pub const INFO: u32 = 6;
pub const GO: u32 = 7;
pub const STRUCTURED_REPLY: u32 = 8;
pub const SET_META_CONTEXT: u32 = 10;

pub const REPLY_ACK: u32 = 1;
pub const REPLY_SERVER: u32 = 2;
pub const REPLY_INFO: u32 = 3;
pub const REPLY_META_CONTEXT: u32 = 4;
pub const REPLY_UNSUPPORTED: u32 = (1 << 31) + 1;
pub const REPLY_INVALID: u32 = (1 << 31) + 3;

pub const INFO_EXPORT: u16 = 0;
pub const INFO_BLOCK_SIZE: u16 = 3;

pub const HAS_FLAGS: u16 = 1 << 0;
pub const READ_ONLY: u16 = 1 << 1;
pub const SEND_FLUSH: u16 = 1 << 2;
pub const SEND_FUA: u16 = 1 << 3;
pub const SEND_TRIM: u16 = 1 << 5;
pub const SEND_WRITE_ZEROES: u16 = 1 << 6;

pub const REQUEST: u32 = 0x2560_9513;
pub const REPLY: u32 = 0x6744_6698;

pub const READ: u16 = 0;
pub const WRITE: u16 = 1;
pub const DISCONNECT: u16 = 2;
pub const FLUSH: u16 = 3;
pub const TRIM: u16 = 4;
pub const WRITE_ZEROES: u16 = 6;
pub const BLOCK_STATUS: u16 = 7;

pub const FUA: u16 = 1 << 0;
pub const NO_HOLE: u16 = 1 << 1;
pub const REQ_ONE: u16 = 1 << 3;

/// The magic number of one chunk of a structured reply.
pub const CHUNK: u32 = 0x668e_33ef;
pub const CHUNK_DONE: u16 = 1 << 0;
pub const CHUNK_BLOCK_STATUS: u16 = 5;
pub const STATE_ZERO: u32 = 1 << 1;
