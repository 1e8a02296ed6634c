//! Planned transfer of the running guest to the secondary.

pub(super) mod demotion;
pub(super) mod forwarding;
pub(super) mod role_reversal;
