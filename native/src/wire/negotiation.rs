//! Selects the protocol version of a connection.

use super::hello::Hello;
use super::limits::{PROTOCOL_MAX, PROTOCOL_MIN};

/// The two engines have no protocol version in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the primary supports protocol versions {min} to {max}, and the secondary {PROTOCOL_MIN} to {PROTOCOL_MAX}: upgrade Kemari one release at a time"
)]
pub struct NoCommonVersion {
    min: u16,
    max: u16,
}

/// Returns the newest protocol version that both this engine and the sender of `hello` support.
///
/// # Errors
/// [`NoCommonVersion`].
pub fn negotiate(hello: &Hello) -> Result<u16, NoCommonVersion> {
    select(hello.protocol, hello.protocol_max.unwrap_or(hello.protocol))
}

fn select(min: u16, max: u16) -> Result<u16, NoCommonVersion> {
    let newest = max.min(PROTOCOL_MAX);
    if newest < min.max(PROTOCOL_MIN) {
        return Err(NoCommonVersion { min, max });
    }
    Ok(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selects_the_newest_common_version() {
        for (min, max, expected) in [
            (PROTOCOL_MIN, PROTOCOL_MIN, Some(PROTOCOL_MIN)),
            (PROTOCOL_MIN, PROTOCOL_MAX, Some(PROTOCOL_MAX)),
            (PROTOCOL_MAX, PROTOCOL_MAX + 1, Some(PROTOCOL_MAX)),
            (PROTOCOL_MAX + 1, PROTOCOL_MAX + 2, None),
            (1, PROTOCOL_MIN - 1, None),
            (PROTOCOL_MAX, PROTOCOL_MIN, None),
        ] {
            assert_eq!(select(min, max).ok(), expected, "{min} to {max}");
        }
    }
}
