//! Assigns a reason code to each failure of the sync link. A failure without a code needs the engine's log.

use std::io::ErrorKind::{
    AddrNotAvailable, ConnectionRefused, HostUnreachable, NetworkDown, NetworkUnreachable,
    PermissionDenied, TimedOut,
};

use super::{DialError, HandshakeError, LinkError, SecureError};
use crate::support::report::ReasonCode;
use crate::wire::{FrameError, RefuseCode};

impl DialError {
    /// Why the connection attempt failed.
    pub fn reason_code(&self) -> Option<ReasonCode> {
        match self {
            Self::Connect { source, .. } => match source.kind() {
                // A firewall causes each of these errors.
                TimedOut | ConnectionRefused | HostUnreachable | PermissionDenied => {
                    Some(ReasonCode::PeerUnreachable)
                }
                AddrNotAvailable | NetworkDown | NetworkUnreachable => Some(ReasonCode::NoRoute),
                _ => None,
            },
            Self::Handshake { source, .. } => source.reason_code(),
            Self::Refused { refuse, .. } => of_refusal(refuse.code),
            Self::Answer { .. } => None,
        }
    }
}

impl LinkError {
    /// Why the primary's handshake or link failed.
    pub fn reason_code(&self) -> Option<ReasonCode> {
        match self {
            Self::Closed | Self::Io(_) | Self::Silent { .. } | Self::Gone => {
                Some(ReasonCode::LinkLost)
            }
            Self::Frame(FrameError::Version { .. }) => Some(ReasonCode::ReleaseDiffers),
            Self::Handshake(error) => match error {
                HandshakeError::WithoutTls | HandshakeError::WithTls => {
                    Some(ReasonCode::TransportDiffers)
                }
                HandshakeError::PlaintextRefusal { code } => of_refusal(*code),
                HandshakeError::UnknownProtocol { .. } => Some(ReasonCode::WrongPeer),
                HandshakeError::Key(_) => Some(ReasonCode::SyncKey),
            },
            Self::Secure(error) => match error {
                SecureError::KeyMismatch { .. } | SecureError::KeyRefused { .. } => {
                    Some(ReasonCode::SyncKey)
                }
                SecureError::WithoutTls => Some(ReasonCode::TransportDiffers),
                SecureError::HungUp | SecureError::Tls(_) => None,
            },
            Self::Refused(refuse) => of_refusal(refuse.code),
            // Only the log can explain these.
            Self::Frame(_)
            | Self::Violation(_)
            | Self::Pages(_)
            | Self::BaseMismatch { .. }
            | Self::Message(_)
            | Self::UnexpectedFrame { .. }
            | Self::NoMemory { .. }
            | Self::UnreadableDisk
            | Self::Copy(_)
            | Self::Replaced
            | Self::Outdated => None,
        }
    }
}

fn of_refusal(code: RefuseCode) -> Option<ReasonCode> {
    Some(match code {
        RefuseCode::Protocol => ReasonCode::ReleaseDiffers,
        RefuseCode::Transport => ReasonCode::TransportDiffers,
        RefuseCode::Resource => ReasonCode::WrongPeer,
        RefuseCode::Guest | RefuseCode::Fingerprint => ReasonCode::MachineDiffers,
        RefuseCode::Cpu => ReasonCode::CpuDiffers,
        RefuseCode::Medium => ReasonCode::MediumDiffers,
        RefuseCode::Storage => ReasonCode::StorageDiffers,
        RefuseCode::Role | RefuseCode::Generation | RefuseCode::Busy => ReasonCode::PeerKeepsState,
        RefuseCode::Memory => ReasonCode::PeerMemory,
        RefuseCode::UnreadableDisk => ReasonCode::DiskFailing,
        RefuseCode::BadHello | RefuseCode::Other => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::io::{self, ErrorKind};

    use super::*;
    use crate::wire::Refuse;

    const ADDRESS: ([u8; 4], u16) = ([10, 0, 0, 2], 7900);

    #[test]
    fn the_code_of_a_refusal_gives_the_reason_code_and_its_message_does_not() {
        for (code, expected) in [
            (RefuseCode::Storage, Some(ReasonCode::StorageDiffers)),
            (RefuseCode::Fingerprint, Some(ReasonCode::MachineDiffers)),
            (RefuseCode::Cpu, Some(ReasonCode::CpuDiffers)),
            (RefuseCode::Medium, Some(ReasonCode::MediumDiffers)),
            (RefuseCode::Protocol, Some(ReasonCode::ReleaseDiffers)),
            (RefuseCode::Resource, Some(ReasonCode::WrongPeer)),
            (RefuseCode::Generation, Some(ReasonCode::PeerKeepsState)),
            (RefuseCode::Memory, Some(ReasonCode::PeerMemory)),
            (RefuseCode::UnreadableDisk, Some(ReasonCode::DiskFailing)),
            (RefuseCode::Other, None),
        ] {
            let message = "stores of the disks".to_owned();
            let error = DialError::Refused {
                address: ADDRESS.into(),
                refuse: Refuse { code, message },
            };
            assert_eq!(error.reason_code(), expected, "{code:?}");
        }
    }

    #[test]
    fn only_a_connection_that_gets_no_answer_blames_the_firewall() {
        let connect = |kind: ErrorKind| DialError::Connect {
            address: ADDRESS.into(),
            source: io::Error::from(kind),
        };
        let handshake = |source: LinkError| DialError::Handshake {
            address: ADDRESS.into(),
            source,
        };
        let ours = String::new();
        for (error, expected) in [
            (connect(ErrorKind::TimedOut), ReasonCode::PeerUnreachable),
            (connect(ErrorKind::NetworkUnreachable), ReasonCode::NoRoute),
            (handshake(LinkError::Closed), ReasonCode::LinkLost),
            (
                handshake(SecureError::KeyRefused { ours }.into()),
                ReasonCode::SyncKey,
            ),
            (
                handshake(HandshakeError::WithoutTls.into()),
                ReasonCode::TransportDiffers,
            ),
        ] {
            assert_eq!(error.reason_code(), Some(expected), "{error:?}");
        }
    }
}
