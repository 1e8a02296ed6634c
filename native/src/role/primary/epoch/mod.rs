//! The checkpoint cycle.

pub(super) mod buffers;
pub(super) mod capture;
pub(super) mod encoding;
pub(super) mod output_commit;
pub(super) mod send;
