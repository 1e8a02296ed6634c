//! The guest's requests, and the disk contents that they permit.

use std::ops::Range;

pub const BLOCKS: usize = 2;

/// Every block starts with the value 0.
pub type Contents = [u8; BLOCKS];

/// The writes between two flushes.
pub type Segment = [Option<u8>; BLOCKS];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// A block and its new value, which is below 8.
    Write(usize, u8),
    Flush,
}

#[derive(Debug, Clone)]
pub struct Workload {
    pub requests: Vec<Request>,
    /// This many requests form the last epoch. The guest issues the others on the survivor.
    pub epoch: usize,
}

/// Combines `segments` into one, in which later writes replace earlier ones.
pub fn combined(segments: &[Segment]) -> Segment {
    std::array::from_fn(|block| segments.iter().rev().find_map(|segment| segment[block]))
}

impl Workload {
    /// Splits the `range` of requests at its flushes.
    pub fn segments(&self, range: Range<usize>) -> Vec<Segment> {
        let parts = self.requests[range].split_inclusive(|request| *request == Request::Flush);
        parts.map(last_writes).collect()
    }

    pub fn overlay(&self, requests: usize) -> Segment {
        last_writes(&self.requests[..requests])
    }

    pub fn contents(&self, requests: usize) -> Contents {
        self.overlay(requests).map(|value| value.unwrap_or(0))
    }

    /// Whether the first `requests` are none, or end with a flush.
    pub fn is_flushed(&self, requests: usize) -> bool {
        requests == 0 || self.requests[requests - 1] == Request::Flush
    }

    /// Whether a power failure could have left `found` after `confirmed` to `issued` requests.
    pub fn explains(&self, found: Contents, confirmed: usize, issued: usize) -> bool {
        let mut flushes = (confirmed..=issued).filter(|done| self.is_flushed(*done));
        flushes.any(|done| {
            let base = self.contents(done);
            let later = self.requests[done..issued].iter();
            let next = later.take_while(|request| **request != Request::Flush);
            (0..BLOCKS).all(|block| {
                let write = Request::Write(block, found[block]);
                found[block] == base[block] || next.clone().any(|request| *request == write)
            })
        })
    }
}

fn last_writes(requests: &[Request]) -> Segment {
    let mut segment = [None; BLOCKS];
    for request in requests {
        if let Request::Write(block, value) = *request {
            segment[block] = Some(value);
        }
    }
    segment
}
