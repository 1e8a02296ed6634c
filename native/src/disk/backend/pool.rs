//! Keeps the memory of large disk buffers for reuse, because faulting it in again costs more than receiving a write.
//!
//! The pool never makes the process grow. A request that finds no fitting allocation frees as much as it needs. The buffers and the
//! pool together therefore stay within an earlier peak of the buffers, for which their owners have checked the node's memory.

use std::collections::VecDeque;
use std::ops::Deref;

/// Reused memory may exceed the request by this fraction. The write buffer charges only the requested size.
const SLACK_DIVISOR: usize = 8;

/// Unused allocations, oldest first.
#[derive(Debug)]
pub(super) struct Pool<M> {
    unused: VecDeque<M>,
    bytes: usize,
    max_bytes: usize,
}

impl<M: Deref<Target = [u8]>> Pool<M> {
    /// Creates an empty pool that keeps at most `max_bytes`.
    pub(super) const fn new(max_bytes: usize) -> Self {
        Self {
            unused: VecDeque::new(),
            bytes: 0,
            max_bytes,
        }
    }

    /// Takes the newest allocation that fits `bytes` closely. Without one, makes room for the caller's new allocation.
    pub(super) fn take(&mut self, bytes: usize) -> Option<M> {
        let fitting = bytes..=bytes + bytes / SLACK_DIVISOR;
        let index = (self.unused.iter()).rposition(|memory| fitting.contains(&memory.len()));
        let Some(memory) = index.and_then(|index| self.unused.remove(index)) else {
            self.shrink_to(self.bytes.saturating_sub(bytes));
            return None;
        };
        self.bytes -= memory.len();
        Some(memory)
    }

    /// Keeps `memory` and frees the oldest allocations beyond the limit.
    pub(super) fn put(&mut self, memory: M) {
        self.bytes += memory.len();
        self.unused.push_back(memory);
        self.shrink_to(self.max_bytes);
    }

    /// Frees all allocations. Returns false if there were none.
    pub(super) fn clear(&mut self) -> bool {
        let had_memory = self.bytes > 0;
        self.shrink_to(0);
        had_memory
    }

    fn shrink_to(&mut self, bytes: usize) {
        while self.bytes > bytes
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
        for (bytes, fits) in [(901, false), (900, true), (800, true), (799, false)] {
            let mut pool = Pool::new(10_000);
            pool.put(vec![1; 900]);
            assert_eq!(pool.take(bytes), fits.then(|| vec![1; 900]));
            assert_eq!(pool.take(bytes), None);
        }
    }

    #[test]
    fn oldest_memory_is_freed_at_the_limit() {
        let mut pool = Pool::new(250);
        (1..=3).for_each(|number| pool.put(vec![number; 100]));
        let taken = [(); 3].map(|()| pool.take(100).map(|memory| memory[0]));
        assert_eq!(taken, [Some(3), Some(2), None]);
        assert_eq!(pool.bytes, 0);
    }

    #[test]
    fn a_window_with_changing_sizes_takes_no_more_than_its_own_memory() {
        const WINDOW_BYTES: usize = 4096;
        let mut pool = Pool::new(WINDOW_BYTES);
        let mut window = VecDeque::new();
        let used = |window: &VecDeque<Vec<u8>>| window.iter().map(Vec::len).sum::<usize>();
        for bytes in [32, 256, 64, 128].into_iter().flat_map(|it| [it; 200]) {
            while used(&window) + bytes > WINDOW_BYTES {
                pool.put(window.pop_front().expect("the window is full"));
            }
            window.push_back(pool.take(bytes).unwrap_or_else(|| vec![0; bytes]));
            assert!(used(&window) + pool.bytes <= WINDOW_BYTES);
        }
    }
}
