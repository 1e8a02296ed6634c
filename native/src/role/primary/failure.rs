//! The failures that a part returns instead of handling them.

use super::Fatal;
use crate::guest::GuestError;
use crate::link::LinkError;
use crate::support::report::Cause;

/// Why a part could not finish its work. All but `Fatal` end the link and leave the guest running.
#[derive(Debug)]
pub enum Failure {
    /// The guest is lost.
    Fatal(Fatal),
    /// A transfer broke off, so the link cannot carry further frames.
    Link(LinkError),
    /// Dirty-page tracking failed. That is fatal if a complete replica exists.
    Tracking(GuestError),
    /// Saving the guest failed while no complete replica exists. QEMU may still be in the save.
    Save(GuestError),
    /// The initial sync cannot complete, for the given reason.
    Sync(String, Option<Cause>),
}

impl From<Fatal> for Failure {
    fn from(fatal: Fatal) -> Self {
        Self::Fatal(fatal)
    }
}

impl From<GuestError> for Failure {
    fn from(error: GuestError) -> Self {
        Self::Fatal(error.into())
    }
}
