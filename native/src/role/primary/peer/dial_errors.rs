//! Decides which failed connection attempts the primary reports. It dials four times a second.

use std::time::Instant;

use crate::link::log_limiter::LogLimiter;

/// The errors since the last connection.
#[derive(Debug, Default)]
pub(super) struct DialErrors {
    limiter: LogLimiter<String>,
    /// The error of the previous attempt.
    previous: String,
    /// The error that the status shows.
    reported: String,
}

impl DialErrors {
    /// Records an error and returns whether to report it. Errors that alternate are reported once each. An earlier
    /// error that returns and stays is reported again, so that the status names the current cause.
    pub(super) fn note(&mut self, message: &str, now: Instant) -> bool {
        self.limiter.due(now);
        let is_new = self.limiter.note(message.to_owned(), now);
        let has_returned = self.previous == message && self.reported != message;
        message.clone_into(&mut self.previous);
        if is_new || has_returned {
            message.clone_into(&mut self.reported);
        }
        is_new || has_returned
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(messages: &[&'static str]) -> Vec<&'static str> {
        let (mut errors, now) = (DialErrors::default(), Instant::now());
        let mut messages = messages.to_vec();
        messages.retain(|message| errors.note(message, now));
        messages
    }

    #[test]
    fn an_error_that_returns_and_stays_is_reported_again() {
        let attempts = ["key", "key", "down", "down", "key", "key", "key", "key"];
        assert_eq!(reported(&attempts), ["key", "down", "key"]);
    }

    #[test]
    fn alternating_errors_are_reported_once() {
        let attempts = ["key", "down", "key", "down", "key", "down"];
        assert_eq!(reported(&attempts), ["key", "down"]);
    }
}
