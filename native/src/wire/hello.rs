//! Handshake payloads, as size-limited JSON. Receivers ignore unknown fields so that newer engines can add some.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use uuid::Uuid;

use super::cpu_properties::CpuProperties;
use super::fingerprint::Fingerprint;
use super::limits::{MAX_HELLO, MESSAGE_MAX_CHARS};
use crate::support::report::ReasonCode;

/// An invalid handshake payload.
#[derive(Debug, Error)]
pub enum HelloError {
    /// The payload exceeds the size limit.
    #[error("{payload} of {found} bytes, expected at most {MAX_HELLO}")]
    TooLong {
        /// Which payload.
        payload: &'static str,
        /// Its length, in bytes.
        found: usize,
    },
    /// The payload is not JSON of the expected shape.
    #[error("{payload} is not well-formed")]
    Json {
        /// Which payload.
        payload: &'static str,
        /// The JSON error.
        source: serde_json::Error,
    },
}

/// The role of the connecting node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HelloRole {
    /// The node runs the guest.
    Primary,
}

/// The primary's handshake request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest protocol version that the primary supports.
    pub protocol: u16,
    /// The newest one. Defaults to `protocol`.
    #[serde(default)]
    pub protocol_max: Option<u16>,
    /// Name of the Pacemaker resource.
    pub resource: String,
    /// UUID of the guest.
    pub vm_uuid: Uuid,
    /// The primary's node name.
    pub node: String,
    /// Instance ID of the primary's engine process.
    pub engine_id: Uuid,
    /// Version of the primary's engine.
    pub engine_version: String,
    /// Always [`HelloRole::Primary`].
    pub role: HelloRole,
    /// The guest's generation.
    pub generation: u64,
    /// The last epoch of this generation that was acked to the primary; 0 if none was.
    pub acked_epoch: u64,
    /// The machine properties that must match on both hosts.
    pub fingerprint: Fingerprint,
    /// Release of the primary's kernel.
    #[serde(default)]
    pub kernel: Option<String>,
    /// The guest's host-dependent CPU properties, if the hypervisor reports them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<CpuProperties>,
}

/// The secondary's reply when it accepts a connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    /// The protocol version of the connection.
    pub protocol: u16,
    /// The secondary's node name.
    pub node: String,
    /// Instance ID of the secondary's engine process.
    pub engine_id: Uuid,
    /// The replica that it holds, if it is complete.
    pub replica: Option<ReplicaHeld>,
    /// The checkpoint that its RAM holds, even if that replica is outdated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<ReplicaHeld>,
    /// Release of the secondary's kernel. A primary reverses roles only if it has the same release. The secondary omits the
    /// release if the QEMU builds differ, which prevents the role reversal.
    #[serde(default)]
    pub kernel: Option<String>,
}

/// The identity of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaHeld {
    /// Its generation.
    pub generation: u64,
    /// The last epoch in it.
    pub epoch: u64,
    /// Instance ID of the primary engine that sent the replica.
    pub primary_engine_id: Uuid,
}

/// The secondary's refusal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refuse {
    /// Machine-readable reason.
    pub code: RefuseCode,
    /// Human-readable reason.
    pub message: String,
}

/// The result of a test restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrialResult {
    /// Why the secondary failed to restore the guest, or `None` on success.
    pub failure: Option<String>,
    /// The reason code of the failure, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<ReasonCode>,
}

/// Why a secondary refuses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RefuseCode {
    /// The handshake is malformed.
    BadHello,
    /// The nodes have no protocol version in common.
    Protocol,
    /// Only one node uses TLS.
    Transport,
    /// The resource names differ.
    Resource,
    /// The guest UUIDs differ.
    Guest,
    /// The machine fingerprints differ.
    Fingerprint,
    /// The fingerprints name different shared storage.
    Storage,
    /// The secondary cannot provide the guest's CPU.
    Cpu,
    /// The fingerprints name different CD-ROM images.
    Medium,
    /// This engine is not a secondary.
    Role,
    /// The primary's generation is older than the replica's.
    Generation,
    /// Another primary is connected.
    Busy,
    /// The last transaction did not fit in the secondary's memory.
    Memory,
    /// The secondary has failed to read a disk, and needs a resync. Release 0.8.0 decodes this as `Other`.
    UnreadableDisk,
    /// A code that this version does not know.
    #[serde(other)]
    Other,
}

impl Hello {
    /// The payload of a `Hello` frame.
    ///
    /// # Errors
    /// [`HelloError::TooLong`].
    pub fn to_payload(&self) -> Result<Vec<u8>, HelloError> {
        encode("hello", self)
    }

    /// Reads the payload of a `Hello` frame.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn from_payload(payload: &[u8]) -> Result<Self, HelloError> {
        decode("hello", payload)
    }
}

impl Welcome {
    /// The payload of a `Welcome` frame.
    ///
    /// # Errors
    /// [`HelloError::TooLong`].
    pub fn to_payload(&self) -> Result<Vec<u8>, HelloError> {
        encode("welcome", self)
    }

    /// Reads the payload of a `Welcome` frame.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn from_payload(payload: &[u8]) -> Result<Self, HelloError> {
        decode("welcome", payload)
    }
}

impl Refuse {
    /// Encodes a `Refuse` payload. Truncates a long message.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn to_payload(&self) -> Result<Vec<u8>, HelloError> {
        encode(
            "refuse",
            &Self {
                code: self.code,
                message: shortened(&self.message),
            },
        )
    }

    /// Decodes a `Refuse` payload. Truncates a long message.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn from_payload(payload: &[u8]) -> Result<Self, HelloError> {
        let refuse: Self = decode("refuse", payload)?;
        Ok(Self {
            message: shortened(&refuse.message),
            ..refuse
        })
    }
}

/// Truncates a message, because the receiver logs it.
fn shortened(text: &str) -> String {
    text.chars().take(MESSAGE_MAX_CHARS).collect()
}

impl TrialResult {
    /// Encodes a `TrialResult` payload. Truncates a long message.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn to_payload(&self) -> Result<Vec<u8>, HelloError> {
        let failure = self.failure.as_deref().map(shortened);
        encode("test restore result", &Self { failure, ..*self })
    }

    /// Decodes a `TrialResult` payload. Truncates a long message.
    ///
    /// # Errors
    /// [`HelloError`].
    pub fn from_payload(payload: &[u8]) -> Result<Self, HelloError> {
        let Self { failure, code } = decode("test restore result", payload)?;
        let failure = failure.as_deref().map(shortened);
        Ok(Self { failure, code })
    }
}

fn encode<T: Serialize>(payload: &'static str, value: &T) -> Result<Vec<u8>, HelloError> {
    let bytes = serde_json::to_vec(value).map_err(|source| HelloError::Json { payload, source })?;
    bounded(payload, bytes.len()).map(|()| bytes)
}

fn decode<T: DeserializeOwned>(payload: &'static str, bytes: &[u8]) -> Result<T, HelloError> {
    bounded(payload, bytes.len())?;
    serde_json::from_slice(bytes).map_err(|source| HelloError::Json { payload, source })
}

fn bounded(payload: &'static str, found: usize) -> Result<(), HelloError> {
    if found > MAX_HELLO {
        Err(HelloError::TooLong { payload, found })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{NoCommonVersion, negotiate};

    fn hello() -> Hello {
        Hello {
            protocol: 1,
            protocol_max: Some(2),
            resource: "vm1".to_owned(),
            vm_uuid: Uuid::from_u128(1),
            node: "n1".to_owned(),
            engine_id: Uuid::from_u128(2),
            engine_version: "0.1.0".to_owned(),
            role: HelloRole::Primary,
            generation: 2,
            acked_epoch: 4711,
            fingerprint: Fingerprint {
                values: [("machine".to_owned(), "pc-q35-7.2".to_owned())].into(),
                sets: [("devices".to_owned(), ["VGA".to_owned()].into())].into(),
                extended: [("RAM blocks".to_owned(), "ram".to_owned())].into(),
            },
            kernel: Some("6.12.9".to_owned()),
            cpu: Some(CpuProperties::default()),
        }
    }

    #[test]
    fn handshake_payloads_round_trip() {
        let payload = hello().to_payload().expect("within the size limit");
        assert_eq!(
            Hello::from_payload(&payload).expect("encoder output is valid"),
            hello()
        );
        let replica = ReplicaHeld {
            generation: 2,
            epoch: 9,
            primary_engine_id: Uuid::from_u128(3),
        };
        for replica in [None, Some(replica)] {
            let welcome = Welcome {
                protocol: 2,
                node: "n2".to_owned(),
                engine_id: Uuid::from_u128(4),
                replica,
                base: replica,
                kernel: None,
            };
            let payload = welcome.to_payload().expect("within the size limit");
            assert_eq!(
                Welcome::from_payload(&payload).expect("encoder output is valid"),
                welcome
            );
        }
        let refuse = Refuse {
            code: RefuseCode::Fingerprint,
            message: "cpu differs".to_owned(),
        };
        assert_eq!(
            Refuse::from_payload(&refuse.to_payload().expect("within the size limit"))
                .expect("encoder output is valid"),
            refuse
        );
    }

    #[test]
    fn test_restore_result_round_trips_with_truncation() {
        let long = "\u{1}".repeat(MAX_HELLO);
        for (failure, arrives) in [
            (None, None),
            (Some("no such device"), Some("no such device")),
            (Some(long.as_str()), Some(&long[..MESSAGE_MAX_CHARS])),
        ] {
            let result = TrialResult {
                failure: failure.map(str::to_owned),
                code: failure.and(Some(ReasonCode::NoSpace)),
            };
            let payload = result.to_payload().expect("within the size limit");
            let read = TrialResult::from_payload(&payload).expect("encoder output is valid");
            assert_eq!(read.failure.as_deref(), arrives);
            assert_eq!(read.code, result.code);
        }
    }

    #[test]
    fn a_test_restore_result_may_have_no_code_or_an_unknown_one() {
        let released = br#"{"failure":"no"}"#;
        let result = TrialResult::from_payload(released).expect("readable");
        assert_eq!(result.code, None);
        assert_eq!(
            result.to_payload().expect("within the size limit"),
            released
        );
        let newer = TrialResult::from_payload(br#"{"failure":"no","code":"moon-phase","since":3}"#);
        assert_eq!(newer.expect("readable").code, Some(ReasonCode::Other));
    }

    #[test]
    fn hello_without_a_version_range_is_read_so_that_the_refusal_names_the_release() {
        let id = Uuid::nil();
        let hello = format!(
            r#"{{"protocol":11,"resource":"vm1","vm_uuid":"{id}","node":"n1","engine_id":"{id}","engine_version":"0.1.0",
            "role":"primary","generation":1,"acked_epoch":0,"fingerprint":{{"values":{{}},"sets":{{}}}},"kernel":"6.1"}}"#
        );
        let hello = Hello::from_payload(hello.as_bytes()).expect("valid");
        assert_eq!(negotiate(&hello), Err(NoCommonVersion::OldPrimary));
    }

    #[test]
    fn unknown_fields_and_codes_are_accepted() {
        let refuse = br#"{"code":"moon-phase","message":"no","since":3}"#;
        assert_eq!(
            Refuse::from_payload(refuse).expect("readable").code,
            RefuseCode::Other
        );
    }

    #[test]
    fn encode_and_decode_reject_oversized_payloads() {
        let long = Hello {
            node: "n".repeat(MAX_HELLO),
            ..hello()
        };
        assert!(matches!(
            long.to_payload(),
            Err(HelloError::TooLong {
                payload: "hello",
                ..
            })
        ));
        assert!(matches!(
            Hello::from_payload(&vec![b' '; MAX_HELLO + 1]),
            Err(HelloError::TooLong { .. })
        ));
    }
}
