//! Exports a backend directly, without a write buffer.

use std::ops::Range;

use bytes::Bytes;

use super::server::Medium;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::nbd::{Export, Failure};

impl Medium for Store {
    fn export(&self) -> Export {
        self.export()
    }

    fn is_instant(&self) -> bool {
        false
    }

    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure> {
        self.read(offset, into)
            .map_err(|error| Failure::of_store(&error))
    }

    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        self.write(offset, &data)
            .map_err(|error| Failure::of_store(&error))
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> Result<(), Failure> {
        self.zero(range, unmap)
            .map_err(|error| Failure::of_store(&error))
    }

    fn discard(&self, range: Range<u64>) -> Result<(), Failure> {
        self.discard(range)
            .map_err(|error| Failure::of_store(&error))
    }

    fn flush(&self) -> Result<(), Failure> {
        self.flush().map_err(|error| Failure::of_store(&error))
    }
}
