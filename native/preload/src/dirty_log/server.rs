//! Serves the engine's requests. This thread takes none of QEMU's locks, because QEMU holds them during a checkpoint.

use std::io;
use std::ops::Range;

use kemari_dirty_log::{Channel, Message};

use super::slots;

/// Ends the opening message, and then serves `channel` until it fails.
pub(super) fn run(channel: &mut Channel) -> io::Result<()> {
    let (mut sequence, mut result) = (0, Ok(()));
    loop {
        let errno = result.err().map_or(0, |error| errno_of(&error));
        channel.send(Message::End { sequence, errno })?;
        result = Ok(());
        sequence = loop {
            let step = match channel.receive()? {
                Message::Read => slots::read().and_then(|runs| {
                    (runs.into_iter()).try_for_each(|run| channel.send(Message::Dirty(run)))
                }),
                Message::Clear(pages) => {
                    slots::select(&pages);
                    Ok(())
                }
                Message::Unmap(addresses) => unmap(&addresses),
                Message::End { sequence, .. } => break sequence,
                Message::Mapped(_) | Message::Dirty(_) => Err(io::ErrorKind::InvalidData.into()),
            };
            result = result.and(step);
        };
        result = result.and(slots::clear_selected());
    }
}

fn errno_of(error: &io::Error) -> u16 {
    let errno = error.raw_os_error().unwrap_or(libc::EPROTO);
    u16::try_from(errno).unwrap_or(u16::MAX)
}

fn unmap(addresses: &Range<u64>) -> io::Result<()> {
    let (start, bytes) = (addresses.start, addresses.end - addresses.start);
    // SAFETY: the engine names only shared mappings of its memory file, which keeps the contents.
    match unsafe { libc::syscall(libc::SYS_madvise, start, bytes, libc::MADV_DONTNEED) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
