//! Replication settings that the user can change at run time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The checkpoint trigger. The epoch age and size limits also apply in every mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SyncMode {
    /// Checkpoint immediately on output. This gives the lowest latency for a sequential workload.
    Event,
    /// Checkpoint periodically. This gives the lowest overhead if output can wait.
    Interval,
    /// Checkpoint on output, but wait for the rest of a burst within the latency budget.
    Adaptive,
    /// Release output that a second copy of the guest on the secondary has produced too. Otherwise like `Adaptive`.
    Compare,
}

/// When the guest resumes after a checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Commit {
    /// Resume after the capture. Only the output waits for the ack.
    Pipelined,
    /// Resume after the ack, as the original Kemari did. The guest stays paused while the link is down. A failover loses
    /// only the execution since the last ack.
    Sync,
}

/// Compression on the sync link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Compression {
    /// No compression.
    Off,
    /// Use LZ4 for payloads that it shrinks.
    Lz4,
    /// Use Zstandard for payloads that it shrinks.
    Zstd,
    /// Select the fastest option from measurements.
    Auto,
}

/// When a guest disk flush counts as durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Flush {
    /// When the data is on stable storage. No client observes a flush that a power failure of both hosts could undo.
    Strict,
    /// When both hosts have the data in memory. If both lose power at once, the disks lack the last epoch.
    Memory,
}

/// The replication settings of a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tuning {
    /// The checkpoint trigger.
    pub sync_mode: SyncMode,
    /// When the guest resumes after a checkpoint.
    pub commit: Commit,
    /// Time between two checkpoints in the mode `interval`, in milliseconds.
    pub interval_ms: u32,
    /// Longest time that an output waits for others before its checkpoint begins, in milliseconds.
    pub latency_budget_ms: u32,
    /// Maximum percentage of time that the guest may lose to checkpoint pauses and slow write faults. 100 disables the
    /// limit. The epoch limits and the auto-converge throttle take precedence.
    pub paused_max_percent: u8,
    /// Compression on the sync link.
    pub compression: Compression,
    /// Time in state `frozen` after which the guest is paused until output can be released, in milliseconds. 0 disables the
    /// timeout.
    pub freeze_timeout_ms: u32,
    /// The durability that a flush needs before subsequent packets are released.
    pub flush: Flush,
    /// Rate limit of the initial sync, in MiB/s. 0 disables the limit.
    pub resync_mib_per_s: u32,
    /// Whether checkpoints refer to blocks that the secondary has. Earlier releases reject the field, so the default is omitted.
    #[serde(default = "on", skip_serializing_if = "Clone::clone")]
    pub references: bool,
}

const fn on() -> bool {
    true
}

/// A partial update of the settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TuningChange {
    /// See [`Tuning`] for this and all other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync_mode: Option<SyncMode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub commit: Option<Commit>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub interval_ms: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub latency_budget_ms: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub paused_max_percent: Option<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub compression: Option<Compression>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub freeze_timeout_ms: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub flush: Option<Flush>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub resync_mib_per_s: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[expect(missing_docs, reason = "documented on the first field")]
    pub references: Option<bool>,
}

/// A setting is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{field} is {value}: {expected}")]
pub struct TuningError {
    /// Name of the setting.
    pub field: &'static str,
    /// The rejected value.
    pub value: u32,
    /// Description of the valid range.
    pub expected: &'static str,
}

impl Tuning {
    /// Validates the settings.
    ///
    /// # Errors
    /// The first setting that is out of range.
    pub fn check(&self) -> Result<(), TuningError> {
        for (field, value, range, expected) in [
            (
                "interval_ms",
                self.interval_ms,
                1..=10_000,
                "expected 1 to 10000",
            ),
            (
                "latency_budget_ms",
                self.latency_budget_ms,
                0..=1000,
                "expected 0 to 1000",
            ),
            (
                "paused_max_percent",
                u32::from(self.paused_max_percent),
                10..=100,
                "expected 10 to 100 (100 disables the limit)",
            ),
            (
                "freeze_timeout_ms",
                self.freeze_timeout_ms,
                0..=86_400_000,
                "expected 0 to 86400000 (0 disables the timeout)",
            ),
            (
                "resync_mib_per_s",
                self.resync_mib_per_s,
                0..=100_000,
                "expected 0 to 100000 (0 disables the limit)",
            ),
        ] {
            if !range.contains(&value) {
                return Err(TuningError {
                    field,
                    value,
                    expected,
                });
            }
        }
        Ok(())
    }

    /// Returns these settings with `change` applied.
    ///
    /// # Errors
    /// If a resulting setting is out of range.
    pub fn with(&self, change: &TuningChange) -> Result<Self, TuningError> {
        let changed = Self {
            sync_mode: change.sync_mode.unwrap_or(self.sync_mode),
            commit: change.commit.unwrap_or(self.commit),
            interval_ms: change.interval_ms.unwrap_or(self.interval_ms),
            latency_budget_ms: change.latency_budget_ms.unwrap_or(self.latency_budget_ms),
            paused_max_percent: change.paused_max_percent.unwrap_or(self.paused_max_percent),
            compression: change.compression.unwrap_or(self.compression),
            freeze_timeout_ms: change.freeze_timeout_ms.unwrap_or(self.freeze_timeout_ms),
            flush: change.flush.unwrap_or(self.flush),
            resync_mib_per_s: change.resync_mib_per_s.unwrap_or(self.resync_mib_per_s),
            references: change.references.unwrap_or(self.references),
        };
        changed.check().map(|()| changed)
    }

    /// [`Tuning::interval_ms`].
    pub fn interval(&self) -> Duration {
        Duration::from_millis(u64::from(self.interval_ms))
    }

    /// [`Tuning::latency_budget_ms`].
    pub fn latency_budget(&self) -> Duration {
        Duration::from_millis(u64::from(self.latency_budget_ms))
    }

    /// The minimum time to resync `bytes` under [`Tuning::resync_mib_per_s`].
    pub fn resync_time(&self, bytes: u64) -> Duration {
        let most = u64::from(self.resync_mib_per_s) << 20;
        let micros = bytes.saturating_mul(1_000_000).checked_div(most);
        Duration::from_micros(micros.unwrap_or(0))
    }

    /// [`Tuning::freeze_timeout_ms`], or `None` if the timeout is disabled.
    pub fn freeze_timeout(&self) -> Option<Duration> {
        (self.freeze_timeout_ms > 0)
            .then(|| Duration::from_millis(u64::from(self.freeze_timeout_ms)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TUNING: Tuning = Tuning {
        sync_mode: SyncMode::Event,
        commit: Commit::Pipelined,
        interval_ms: 20,
        latency_budget_ms: 5,
        paused_max_percent: 60,
        compression: Compression::Auto,
        freeze_timeout_ms: 60_000,
        flush: Flush::Strict,
        resync_mib_per_s: 0,
        references: true,
    };

    #[test]
    fn resync_time_follows_rate_limit() {
        let bounded = |resync_mib_per_s| Tuning {
            resync_mib_per_s,
            ..TUNING
        };
        assert_eq!(bounded(0).resync_time(u64::MAX), Duration::ZERO);
        assert_eq!(bounded(4).resync_time(8 << 20), Duration::from_secs(2));
    }

    #[test]
    fn partial_update_keeps_other_settings() {
        let change = TuningChange {
            commit: Some(Commit::Sync),
            ..TuningChange::default()
        };
        let changed = TUNING.with(&change).expect("in bounds");
        assert_eq!(
            changed,
            Tuning {
                commit: Commit::Sync,
                ..TUNING
            }
        );
    }

    #[test]
    fn out_of_range_error_names_the_setting() {
        for (change, sentence) in [
            (
                r#"{"interval_ms":0}"#,
                "interval_ms is 0: expected 1 to 10000",
            ),
            (
                r#"{"latency_budget_ms":1001}"#,
                "latency_budget_ms is 1001: expected 0 to",
            ),
            (
                r#"{"paused_max_percent":9}"#,
                "paused_max_percent is 9: expected 10 to",
            ),
            (
                r#"{"freeze_timeout_ms":86400001}"#,
                "freeze_timeout_ms is 86400001: expected 0 to",
            ),
            (
                r#"{"resync_mib_per_s":100001}"#,
                "resync_mib_per_s is 100001: expected 0 to",
            ),
        ] {
            let change: TuningChange = serde_json::from_str(change).expect("well-formed");
            let error = TUNING.with(&change).expect_err(sentence).to_string();
            assert!(error.starts_with(sentence), "{error}");
        }
        assert!(serde_json::from_str::<TuningChange>(r#"{"sync_mode":"sometimes"}"#).is_err());
        assert!(serde_json::from_str::<TuningChange>(r#"{"sync-mode":"event"}"#).is_err());
    }
}
