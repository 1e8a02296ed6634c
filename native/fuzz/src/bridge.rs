//! Fuzzes the parser for the netlink reply to a bridge FDB flush.

use kemari_engine::sys::bridge;

pub fn run(data: &[u8]) {
    if let Err(error) = bridge::parse_ack(data) {
        assert!(!error.to_string().is_empty());
    }
}

/// A netlink ack, errors followed by the original request, and other message types.
pub fn seeds() -> Vec<Vec<u8>> {
    [
        (2u16, 0i32),
        (2, -95),
        (2, -1),
        (2, i32::MIN),
        (3, 0),
        (16, 0),
    ]
    .map(|(kind, code)| {
        let mut message = 36u32.to_le_bytes().to_vec();
        message.extend(kind.to_le_bytes());
        message.extend([0; 2]);
        message.extend([0; 8]);
        message.extend(code.to_le_bytes());
        message.extend([36, 0, 0, 0, 16, 0, 5, 0]);
        message.extend([0; 8]);
        message
    })
    .into()
}
