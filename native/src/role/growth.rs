//! Checks the node's memory while a buffer grows.
//!
//! With default overcommit settings, an allocation succeeds without memory. The kernel kills a process when the pages are first
//! written, and that process may run another guest. A buffer therefore grows in steps, and asks before each one.

use std::time::Instant;

use crate::limits::MEMORY_ANSWER_LIFETIME;

/// The size up to which one buffer may grow without a further check. It is at most one step above the buffer's size, because
/// other processes can take the memory that the buffer has freed.
#[derive(Debug)]
pub(super) struct Growth {
    step_bytes: usize,
    granted_bytes: usize,
    refused_until: Option<Instant>,
}

impl Growth {
    /// The buffer's size at the first call of [`Self::allows`] needs no check.
    pub(super) fn new(step_bytes: usize) -> Self {
        Self {
            step_bytes,
            granted_bytes: usize::MAX,
            refused_until: None,
        }
    }

    /// Whether the buffer may grow beyond its present size of `bytes`. `has_room` tells whether the node has the given number of bytes.
    pub(super) fn allows(
        &mut self,
        bytes: usize,
        now: Instant,
        has_room: impl FnOnce(usize) -> bool,
    ) -> bool {
        let next_bytes = bytes + self.step_bytes;
        self.granted_bytes = self.granted_bytes.min(next_bytes);
        if bytes > self.granted_bytes && self.refused_until.is_none_or(|until| now >= until) {
            if has_room(self.step_bytes) {
                self.granted_bytes = next_bytes;
            } else {
                self.refused_until = Some(now + MEMORY_ANSWER_LIFETIME);
            }
        }
        bytes <= self.granted_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the sizes at which the node is asked.
    fn checked(sizes: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let (mut growth, now, mut checked) = (Growth::new(10), Instant::now(), Vec::new());
        for size in sizes {
            assert!(growth.allows(size, now, |_| {
                checked.push(size);
                true
            }));
        }
        checked
    }

    #[test]
    fn each_step_is_checked() {
        assert_eq!(checked(20..60), [31, 42, 53]);
    }

    #[test]
    fn freed_memory_is_checked_again() {
        assert_eq!(checked([0, 15, 25, 0, 10, 15]), [15, 15]);
    }

    #[test]
    fn a_refusal_lasts_until_the_buffer_shrinks_or_the_node_has_room() {
        let (mut growth, now) = (Growth::new(10), Instant::now());
        let unasked = |_| unreachable!("the node must not be asked");
        assert!(growth.allows(0, now, unasked));
        assert!(!growth.allows(11, now, |_| false));
        assert!(!growth.allows(11, now, unasked));
        assert!(growth.allows(10, now, unasked));
        assert!(growth.allows(11, now + MEMORY_ANSWER_LIFETIME, |_| true));
    }
}
