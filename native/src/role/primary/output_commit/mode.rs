//! The modes of output commit, and the changes between them that release nothing.

use super::OutputCommit;
use crate::release::Solo;

/// Determines when guest output may be released.
#[derive(Debug)]
pub enum Mode {
    /// No replica exists. Output is released immediately.
    Solo(Solo),
    /// Changing to `Solo`. Output is buffered until the buffered disk writes are durable.
    EnteringSolo(Solo),
    /// Output is buffered until its epoch is acknowledged.
    Replicated,
    /// Demoted without a replica. The only copy of the guest is paused.
    Parked,
    /// The guest has powered off.
    Ended,
}

impl OutputCommit {
    pub fn mode(&self) -> &Mode {
        &self.mode
    }

    pub fn is_replicated(&self) -> bool {
        matches!(self.mode, Mode::Replicated)
    }

    pub fn is_solo(&self) -> bool {
        matches!(self.mode, Mode::Solo(_))
    }

    /// Drops all further output, because the guest has powered off.
    pub fn end(&mut self) {
        self.mode = Mode::Ended;
    }

    /// Drops all further output until [`Self::unpark`].
    pub fn park(&mut self) {
        self.mode = Mode::Parked;
    }

    /// Returns a parked guest to solo mode.
    pub fn unpark(&mut self, permit: Solo) {
        self.mode = Mode::Solo(permit);
    }

    /// Leaves solo mode for the first checkpoint. Returns the permit, which is needed if that checkpoint fails.
    pub fn start_buffering(&mut self) -> Option<Solo> {
        match std::mem::replace(&mut self.mode, Mode::Replicated) {
            Mode::Solo(permit) => Some(permit),
            other => {
                self.mode = other;
                None
            }
        }
    }
}
