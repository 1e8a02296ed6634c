//! Classifies QEMU's run state.

use serde_json::Value;

use crate::guest::RunState;

/// The run state after KVM has failed to run a vCPU.
pub(crate) const INTERNAL_ERROR: &str = "internal-error";

/// Run states of a permanently stopped guest (`RunState` in qapi/run-state.json).
const BROKEN: [&str; 4] = [INTERNAL_ERROR, "io-error", "guest-panicked", "watchdog"];

/// Parses the reply to `query-status`. An unknown state counts as healthy.
pub(crate) fn classify(answer: &Value) -> RunState {
    match answer["status"].as_str() {
        Some(word) if BROKEN.contains(&word) => RunState::Broken(word.to_owned()),
        _ => RunState::Healthy,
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
            assert_eq!(classify(&json!({"status": word})), RunState::Healthy);
        }
        for word in BROKEN {
            let answer = json!({"status": word, "running": false, "singlestep": false});
            assert_eq!(classify(&answer), RunState::Broken(word.to_owned()));
        }
        assert_eq!(classify(&json!(null)), RunState::Healthy);
    }
}
