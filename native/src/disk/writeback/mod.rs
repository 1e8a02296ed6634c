//! Buffers guest writes and applies them after their checkpoint is acknowledged.

pub mod apply;
pub mod extents;
pub mod pace;
pub mod replay;
pub mod write_buffer;
pub mod writes;
