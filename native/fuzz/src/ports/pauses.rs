//! Counts allocator calls while the guest is paused.

/// The pauses of a guest.
#[derive(Debug, Default)]
pub struct Pauses {
    before: usize,
    /// Dirty pages in the current pause.
    pub pages: usize,
    /// Dirty pages and allocator calls of each completed pause.
    pub all: Vec<(usize, usize)>,
}

impl Pauses {
    /// Records the start of a pause.
    pub fn begin(&mut self) {
        self.all.reserve(1);
        self.before = allocator_calls();
    }

    /// Records the end of a pause.
    pub fn end(&mut self) {
        let asked = allocator_calls() - self.before;
        self.all.push((self.pages, asked));
    }
}

#[cfg(test)]
#[path = "../../../tests/common/allocations.rs"]
mod allocations;
#[cfg(test)]
use allocations::allocator_calls;

/// Only test builds count allocations.
#[cfg(not(test))]
const fn allocator_calls() -> usize {
    0
}
