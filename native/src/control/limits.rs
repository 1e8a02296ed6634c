//! Limits of the control channel.

use std::time::Duration;

/// The supported control protocol version.
pub const CONTROL_VERSION: u64 = 1;
/// Maximum concurrent clients. Further clients get an error and are disconnected.
pub const MAX_CLIENTS: usize = 16;
/// Maximum request length in bytes, excluding the newline. A longer request closes the connection.
pub const MAX_LINE: usize = 64 << 10;
/// Maximum queued output per client, in bytes. Exceeding it closes the connection.
pub const MAX_QUEUED: usize = 256 << 10;
/// Maximum commands per client that await a reply from the data thread.
pub const MAX_PENDING_COMMANDS: usize = 16;
/// Time allowed for flushing queued output at shutdown.
pub const SHUTDOWN_FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
