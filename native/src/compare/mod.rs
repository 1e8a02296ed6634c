//! The pure parts of `sync_mode=compare`, in which a second copy of the guest, the *follower*, runs on the secondary.
//!
//! `comparator` decides whether the follower has produced a packet of the primary's guest. `inputs` queues the follower's input.
//! `payoff` decides whether comparing is faster than checkpoints.

mod comparator;
mod flow;
mod inputs;
mod payoff;
mod reason;

pub use comparator::{Comparator, Verdict};
pub use inputs::InputQueue;
pub use payoff::Payoff;
pub use reason::{Reason, Unmatched};
