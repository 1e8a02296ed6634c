//! Classifies QEMU's run state.

use serde_json::Value;

/// Whether the guest is able to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunState {
    /// The guest is running or can be resumed.
    Healthy,
    /// The guest has stopped permanently, in the given QEMU run state.
    Broken(String),
}

/// The run state after KVM has failed to run a vCPU.
pub(super) const INTERNAL_ERROR: &str = "internal-error";

/// Run states of a permanently stopped guest (`RunState` in qapi/run-state.json).
const BROKEN: [&str; 4] = [INTERNAL_ERROR, "io-error", "guest-panicked", "watchdog"];

impl RunState {
    /// Parses the reply to `query-status`. An unknown state counts as healthy.
    pub fn from_answer(answer: &Value) -> Self {
        match answer["status"].as_str() {
            Some(word) if BROKEN.contains(&word) => Self::Broken(word.to_owned()),
            _ => Self::Healthy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_permanent_stops_count_as_broken() {
        for word in [
            "running",
            "paused",
            "inmigrate",
            "postmigrate",
            "shutdown",
            "not known yet",
        ] {
            assert_eq!(
                RunState::from_answer(&json!({"status": word})),
                RunState::Healthy
            );
        }
        for word in BROKEN {
            let answer = json!({"status": word, "running": false, "singlestep": false});
            assert_eq!(
                RunState::from_answer(&answer),
                RunState::Broken(word.to_owned())
            );
        }
        assert_eq!(RunState::from_answer(&json!(null)), RunState::Healthy);
    }
}
