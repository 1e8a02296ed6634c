//! The numbers of swtpm's control channel (`swtpm_ioctls(3)`, `tpm_ioctl.h`) and the framing of TPM commands.
//!
//! A request is a command number and its arguments. A reply starts with a result, which is 0 for success. All numbers are
//! big-endian and have 32 bits.

pub const GET_CAPABILITY: u32 = 1;
pub const INIT: u32 = 2;
pub const SHUTDOWN: u32 = 3;
pub const GET_ESTABLISHED: u32 = 4;
pub const SET_LOCALITY: u32 = 5;
pub const RESET_ESTABLISHED: u32 = 11;
pub const GET_STATE_BLOB: u32 = 12;
pub const SET_STATE_BLOB: u32 = 13;
pub const STOP: u32 = 14;
pub const SET_DATA_SOCKET: u32 = 16;
pub const SET_BUFFER_SIZE: u32 = 17;

/// The capability bits of the commands above. They omit the cancellation of a command, which swtpm cannot perform, and the
/// storage lock, which QEMU would renew after every checkpoint.
pub const CAPABILITIES: u32 = 0b11_0111_1000_1111;

/// The state that survives a power cycle: the seeds, the persistent objects and the NV indices.
pub const PERMANENT_BLOB: u32 = 1;
/// The PCRs, the sessions and the transient objects.
pub const VOLATILE_BLOB: u32 = 2;
/// Only a TPM 1.2 has this blob.
pub const SAVED_BLOB: u32 = 3;
/// Asks for a blob without encryption.
pub const DECRYPTED: u32 = 1;

/// The header of a TPM command or response: a tag of two bytes, the total size and a code.
pub const HEADER_BYTES: usize = 10;
/// Twice the size of swtpm's command buffer.
pub const MESSAGE_MAX_BYTES: usize = 8 << 10;

/// Encodes `words`, followed by `body`.
pub fn encode(words: &[u32], body: &[u8]) -> Vec<u8> {
    let words = words.iter().flat_map(|word| word.to_be_bytes());
    let mut message: Vec<u8> = words.collect();
    message.extend_from_slice(body);
    message
}

/// Decodes the word at `offset`.
pub fn word_at(message: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*message.get(offset..)?.first_chunk()?))
}

/// The length of a blob as a word.
pub fn length_of(blob: &[u8]) -> u32 {
    u32::try_from(blob.len()).expect("blobs are bounded")
}
