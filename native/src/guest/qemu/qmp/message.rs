//! Parses QMP messages.

use std::borrow::Cow;
use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::guest::GuestEvent;

/// A parsed QMP message.
#[derive(Debug)]
pub(super) enum Line {
    Greeting,
    /// A success reply to the oldest pending command.
    Return(Value),
    /// An error reply to the oldest pending command.
    Error {
        description: String,
    },
    Event(GuestEvent),
    /// The guest suspended to RAM, or woke up.
    Suspended(bool),
    /// An event that the engine ignores.
    Other,
}

/// The fields that determine the message type. Strings are borrowed to avoid allocation during a checkpoint pause.
#[derive(Deserialize)]
struct Raw<'a> {
    #[serde(rename = "QMP")]
    greeting: Option<IgnoredAny>,
    #[serde(rename = "return")]
    value: Option<Value>,
    error: Option<RawError>,
    #[serde(borrow)]
    event: Option<Name<'a>>,
    timestamp: Option<Timestamp>,
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// An event's payload, parsed in a second pass.
#[derive(Deserialize)]
struct Payload<T> {
    data: T,
}

#[derive(Deserialize)]
struct Shutdown {
    guest: bool,
}

#[derive(Deserialize)]
struct Deleted {
    /// The device's path in QEMU's object tree.
    path: String,
}

#[derive(Deserialize)]
struct Migration<'a> {
    #[serde(borrow)]
    status: Cow<'a, str>,
}

#[derive(Deserialize)]
struct Timestamp {
    seconds: u64,
    microseconds: u64,
}

impl Timestamp {
    fn unix_time(&self) -> Duration {
        Duration::from_secs(self.seconds) + Duration::from_micros(self.microseconds)
    }
}

#[derive(Deserialize)]
struct RawError {
    desc: String,
}

impl Line {
    pub(super) fn parse(line: &[u8]) -> Result<Self, serde_json::Error> {
        let raw: Raw = serde_json::from_slice(line)?;
        Ok(match raw {
            Raw {
                greeting: Some(_), ..
            } => Self::Greeting,
            Raw {
                value: Some(value), ..
            } => Self::Return(value),
            Raw {
                error: Some(error), ..
            } => Self::Error {
                description: error.desc,
            },
            Raw {
                event: Some(Name(name)),
                timestamp,
                ..
            } => match &*name {
                "SUSPEND" => Self::Suspended(true),
                "WAKEUP" => Self::Suspended(false),
                name => event(name, line, timestamp.as_ref())?.map_or(Self::Other, Self::Event),
            },
            _ => Self::Other,
        })
    }
}

fn event(
    name: &str,
    line: &[u8],
    timestamp: Option<&Timestamp>,
) -> Result<Option<GuestEvent>, serde_json::Error> {
    let at = timestamp.map(Timestamp::unix_time);
    Ok(match name {
        "SHUTDOWN" => {
            let payload: Payload<Shutdown> = serde_json::from_slice(line)?;
            // Ignore a host-initiated shutdown, because the guest must then fail over.
            payload.data.guest.then_some(GuestEvent::PoweredOff)
        }
        "STOP" => at.map(GuestEvent::Stopped),
        "RESUME" => at.map(GuestEvent::Resumed),
        "RESET" => Some(GuestEvent::Reset),
        "WATCHDOG" => Some(GuestEvent::Watchdog),
        "GUEST_PANICKED" => Some(GuestEvent::Panicked),
        "GUEST_CRASHLOADED" => Some(GuestEvent::CrashLoaded),
        "DEVICE_DELETED" => {
            let payload: Payload<Deleted> = serde_json::from_slice(line)?;
            // A virtio device has a second event for its back end.
            (!payload.data.path.ends_with("/virtio-backend")).then_some(GuestEvent::Ejected)
        }
        // The only job is the `snapshot-load` of a follower.
        "MIGRATION" | "JOB_STATUS_CHANGE" => {
            let payload: Payload<Migration<'_>> = serde_json::from_slice(line)?;
            match &*payload.data.status {
                "completed" | "concluded" => Some(GuestEvent::Loaded),
                "failed" | "aborting" => Some(GuestEvent::LoadFailed),
                _ => None,
            }
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_classified_by_message_type() {
        let parse = |text: &str| Line::parse(text.as_bytes()).expect("valid");
        assert!(matches!(parse(r#"{"QMP":{"version":{}}}"#), Line::Greeting));
        assert!(matches!(parse(r#"{"return":{}}"#), Line::Return(_)));
        assert!(matches!(
            parse(r#"{"error":{"class":"GenericError","desc":"no"}}"#),
            Line::Error { .. }
        ));
        let shutdown = r#"{"timestamp":{"seconds":1,"microseconds":2},"event":"SHUTDOWN","data":{"guest":true,"reason":"guest-shutdown"}}"#;
        assert!(matches!(
            parse(shutdown),
            Line::Event(GuestEvent::PoweredOff)
        ));
        assert!(matches!(
            parse(r#"{"event":"MIGRATION","data":{"status":"completed"}}"#),
            Line::Event(GuestEvent::Loaded)
        ));
        assert!(matches!(parse(r#"{"event":"STOP"}"#), Line::Other));
        let stop = r#"{"timestamp":{"seconds":7,"microseconds":8},"event":"STOP"}"#;
        let at = Duration::from_micros(7_000_008);
        assert!(matches!(parse(stop), Line::Event(GuestEvent::Stopped(found)) if found == at));
        let deleted =
            r#"{"event":"DEVICE_DELETED","data":{"path":"/machine/peripheral-anon/device[1]"}}"#;
        assert!(matches!(parse(deleted), Line::Event(GuestEvent::Ejected)));
        let backend = deleted.replace("[1]", "[1]/virtio-backend");
        assert!(matches!(parse(&backend), Line::Other));
        let other = r#"{"event":"JOB","data":{"status":1,"guest":"x"},"timestamp":{"seconds":1,"microseconds":2}}"#;
        assert!(matches!(parse(other), Line::Other));
        for broken in [
            "not json",
            r#"{"event":"MIGRATION","data":{"status":7}}"#,
            r#"{"event":"SHUTDOWN"}"#,
        ] {
            assert!(Line::parse(broken.as_bytes()).is_err(), "{broken}");
        }
    }
}
