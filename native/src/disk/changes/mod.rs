//! The change record: the chunks of each disk that have changed since each recent backup.
//!
//! The record may contain unchanged chunks, but it never lacks a changed one. A host that cannot prove this drops the
//! record, and the next backup copies the whole disk.
//!
//! | Event | The record |
//! |---|---|
//! | A backup reaches its point in time | gains an entry with a new ID |
//! | The primary releases writes, or the secondary commits them | gains their chunks |
//! | The secondary has a complete replica | is sent to it, in `DiskChanges` frames |
//! | An initial sync begins | is dropped on the secondary |
//! | A write fails and is not repeated | is dropped |
//! | The engine releases an image file | is saved beside that file |
//! | The guest boots | is loaded if the file is unchanged, the host has not rebooted, and the boot has the next generation |
//!
//! The record lives in memory on both nodes. One that survived a crash would need a flush before the guest's writes, also on
//! shared disks. Only its backup holds the ID of an entry, so a failed or deleted backup needs no cleanup. The generation and the
//! change time of a saved record expose other runs of the guest and other tools.

pub(super) mod chunk_set;
pub(super) mod file;
pub(super) mod record;
pub(super) mod stamp;
#[cfg(test)]
mod tests;
