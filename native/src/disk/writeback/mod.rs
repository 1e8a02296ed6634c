//! Buffers guest writes and applies them after their checkpoint is acknowledged.

pub mod apply;
pub mod backlog;
pub mod extents;
pub mod replay;
pub mod writes;
