//! Selects the protocol version of a connection.

use super::hello::Hello;
use super::limits::{OLDEST_PEER_RELEASE, PROTOCOL_MAX, PROTOCOL_MIN};

/// The two engines have no protocol version in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoCommonVersion {
    /// The primary supports only versions below [`PROTOCOL_MIN`].
    #[error(
        "the primary runs a Kemari release before {OLDEST_PEER_RELEASE}: install {OLDEST_PEER_RELEASE} on the secondary and upgrade the primary to {OLDEST_PEER_RELEASE} first, or disable the VM during the upgrade"
    )]
    OldPrimary,
    /// The primary supports only later versions, or its range is empty.
    #[error(
        "the primary supports protocol versions {min} to {max}, and the secondary {PROTOCOL_MIN} to {PROTOCOL_MAX}: upgrade Kemari one release at a time"
    )]
    Disjoint {
        /// The primary's oldest version.
        min: u16,
        /// The primary's newest version.
        max: u16,
    },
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
    if newest < PROTOCOL_MIN {
        return Err(NoCommonVersion::OldPrimary);
    }
    if newest < min {
        return Err(NoCommonVersion::Disjoint { min, max });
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
            (PROTOCOL_MAX + 1, PROTOCOL_MAX, None),
            // Release 0.8.0 offers these ranges, without and with a TPM.
            (11, 16, Some(16)),
            (13, 16, Some(16)),
        ] {
            assert_eq!(select(min, max).ok(), expected, "{min} to {max}");
        }
    }
}
