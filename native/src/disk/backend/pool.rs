//! Keeps the memory of large disk writes for reuse. The allocator returns such memory to the kernel after each epoch, and
//! faulting it in again costs more than receiving the write.

use std::collections::VecDeque;

/// Smaller allocations come from the allocator's own free lists.
pub(super) const POOLED_MIN_BYTES: usize = 64 << 10;
/// Reused memory may exceed the request by this fraction. The write buffer charges only the requested size.
const SLACK_DIVISOR: usize = 8;

/// Unused allocations, oldest first.
#[derive(Debug)]
pub(super) struct Pool {
    unused: VecDeque<Vec<u8>>,
    bytes: usize,
    max_bytes: usize,
}

impl Pool {
    /// Creates an empty pool that keeps at most `max_bytes`.
    pub(super) const fn new(max_bytes: usize) -> Self {
        Self {
            unused: VecDeque::new(),
            bytes: 0,
            max_bytes,
        }
    }

    /// Takes the newest allocation that fits `bytes` closely.
    pub(super) fn take(&mut self, bytes: usize) -> Option<Vec<u8>> {
        let fitting = bytes..=bytes + bytes / SLACK_DIVISOR;
        let index = (self.unused.iter()).rposition(|memory| fitting.contains(&memory.len()))?;
        let memory = self.unused.remove(index)?;
        self.bytes -= memory.len();
        Some(memory)
    }

    /// Keeps `memory` and frees the oldest allocations beyond the limit.
    pub(super) fn put(&mut self, memory: Vec<u8>) {
        self.bytes += memory.len();
        self.unused.push_back(memory);
        while self.bytes > self.max_bytes
            && let Some(oldest) = self.unused.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_close_fit_is_reused() {
        let mut pool = Pool::new(10_000);
        pool.put(vec![1; 900]);
        assert_eq!((pool.take(901), pool.take(799)), (None, None));
        assert_eq!(pool.take(800), Some(vec![1; 900]));
        assert_eq!(pool.take(800), None);
    }

    #[test]
    fn oldest_memory_is_freed_at_the_limit() {
        let mut pool = Pool::new(250);
        (1..=3).for_each(|number| pool.put(vec![number; 100]));
        let taken = [(); 3].map(|()| pool.take(100).map(|memory| memory[0]));
        assert_eq!(taken, [Some(3), Some(2), None]);
        assert_eq!(pool.bytes, 0);
    }
}
