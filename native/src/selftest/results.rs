//! The results of the selftest. `src/selftest/checks.ts` has the title and the remedy of each check.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use serde::Serialize;

use crate::control::messages::{Accel, Quantiles, Tracker};
use crate::support::report::chain;

/// One property of the host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "docs/reference/selftest.md describes them")]
pub enum Check {
    Start,
    Preload,
    Tracker,
    Privileges,
    Qmp,
    Tap,
    InboundPacket,
    VideoMemory,
    Clocks,
    KvmTimers,
    CoalescedIo,
    VcpuState,
    InitSignal,
    Tsc,
    Ram,
    Load,
    Interrupts,
    KvmState,
    Protection,
    OutputCommit,
    Resync,
    Scrub,
    Switchover,
    Failover,
    Disk,
}

impl Check {
    pub(super) fn failure(self, detail: impl Into<String>) -> Failure {
        let detail = detail.into();
        Failure {
            check: self,
            detail,
        }
    }
}

/// A failed check.
#[derive(Debug)]
pub struct Failure {
    check: Check,
    pub(super) detail: String,
}

pub(super) type Outcome<T = ()> = Result<T, Failure>;

/// Attributes an error to a check.
pub(super) trait Blame<T> {
    fn blame(self, check: Check) -> Outcome<T>;
}

impl<T, E: Error> Blame<T> for Result<T, E> {
    fn blame(self, check: Check) -> Outcome<T> {
        self.map_err(|error| check.failure(chain(&error)))
    }
}

/// The result of one check, with what the test observed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "result", content = "detail", rename_all = "kebab-case")]
pub enum Verdict {
    /// The property holds.
    Passed(Option<String>),
    /// It does not hold, but that affects only some guests.
    Warning(String),
    /// It does not hold.
    Failed(String),
    /// The check does not apply, or cannot run.
    Skipped(String),
}

/// What the engine selects on this host.
#[derive(Debug, Serialize)]
pub(super) struct Selection {
    pub(super) accel: Accel,
    pub(super) accel_reason: Option<String>,
    pub(super) tracker: Tracker,
    pub(super) tracker_reason: Option<String>,
}

/// Measured while the idle guest answers one request after another.
#[derive(Debug, Default, Serialize)]
#[expect(clippy::struct_field_names, reason = "each name ends with its unit")]
pub(super) struct Figures {
    pub(super) pause_us: Option<Quantiles>,
    pub(super) floor_us: Option<Quantiles>,
    pub(super) reply_us: Option<Quantiles>,
    pub(super) unprotected_reply_us: Option<Quantiles>,
}

/// Everything that the selftest has found.
#[derive(Debug, Default, Serialize)]
pub struct Results {
    pub(super) selection: Option<Selection>,
    /// A check is missing if an earlier failure has prevented it.
    pub checks: BTreeMap<Check, Verdict>,
    pub(super) figures: Figures,
}

impl Results {
    /// A check keeps its first failure.
    pub(super) fn set(&mut self, check: Check, verdict: Verdict) {
        if !matches!(self.checks.get(&check), Some(Verdict::Failed(_))) {
            self.checks.insert(check, verdict);
        }
    }

    pub(super) fn pass(&mut self, check: Check) {
        self.set(check, Verdict::Passed(None));
    }

    pub(super) fn pass_with(&mut self, check: Check, detail: String) {
        self.set(check, Verdict::Passed(Some(detail)));
    }

    pub(super) fn fail(&mut self, check: Check, detail: impl Into<String>) {
        self.set(check, Verdict::Failed(detail.into()));
    }

    pub(super) fn skip(&mut self, check: Check, reason: impl Into<String>) {
        self.set(check, Verdict::Skipped(reason.into()));
    }

    /// Records a failure.
    pub(super) fn note(&mut self, outcome: Outcome) {
        if let Err(Failure { check, detail }) = outcome {
            self.fail(check, detail);
        }
    }
}

/// In microseconds. Returns `None` without a sample.
pub(super) fn quantiles(mut samples: Vec<Duration>) -> Option<Quantiles> {
    samples.sort_unstable();
    let last = samples.len().checked_sub(1)?;
    let at = |percent: usize| {
        u64::try_from(samples[last * percent / 100].as_micros()).unwrap_or(u64::MAX)
    };
    Some(Quantiles {
        p50: at(50),
        p99: at(99),
        max: at(100),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_result_does_not_hide_a_failure() {
        let mut results = Results::default();
        results.pass(Check::Ram);
        results.note(Err(Check::Ram.failure("first")));
        results.fail(Check::Ram, "second");
        results.skip(Check::Ram, "skipped");
        results.pass(Check::Ram);
        assert_eq!(
            serde_json::to_string(&results.checks).expect("JSON"),
            r#"{"ram":{"result":"failed","detail":"first"}}"#
        );
    }
}
