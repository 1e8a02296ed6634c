//! The device state of a Xen guest. The roles and the wire treat it as opaque.
//!
//! ```text
//!  magic │ resumption │ context length │ QEMU length │ Xen's context │ QEMU's state │ (first page, pages) ...
//! ```
//! All numbers are 32 bits wide and little-endian. The final list names the pages whose frames have memory.

use std::io::{self, Write};

use super::error::XenError;
use crate::guest::TestRestore;
use crate::support::page_set::PageSet;
use crate::support::wake::Wake;

/// The last byte is the version of the format.
const MAGIC: u32 = u32::from_le_bytes(*b"KXn1");

/// How a replica continues from the state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Resumption {
    /// The guest uses no PV interface, and notices nothing.
    Transparent = 0,
    /// The guest has suspended itself, and reconnects its PV interfaces.
    Cooperative = 1,
    /// The domain had shut down or crashed. The guest boots again.
    Boot = 2,
}

/// The parts of a state, except the list of pages.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SavedState<'a> {
    pub(super) resumption: Resumption,
    pub(super) context: &'a [u8],
    pub(super) qemu: &'a [u8],
}

impl<'a> SavedState<'a> {
    /// Writes the state and returns its length.
    pub(super) fn write(&self, populated: &PageSet, into: &mut [u8]) -> io::Result<usize> {
        let mut cursor = io::Cursor::new(into);
        let (context, qemu) = (self.context, self.qemu);
        for number in [
            MAGIC as usize,
            self.resumption as usize,
            context.len(),
            qemu.len(),
        ] {
            write_number(&mut cursor, number)?;
        }
        cursor.write_all(context)?;
        cursor.write_all(qemu)?;
        for run in populated.runs() {
            write_number(&mut cursor, run.start)?;
            write_number(&mut cursor, run.len())?;
        }
        cursor.position().try_into().map_err(io::Error::other)
    }

    /// Parses a state of a guest with `pages` pages. Also returns the pages whose frames have memory.
    pub(super) fn parse(bytes: &'a [u8], pages: usize) -> Result<(Self, PageSet), XenError> {
        Self::try_parse(bytes, pages).ok_or(XenError::State)
    }

    fn try_parse(mut rest: &'a [u8], pages: usize) -> Option<(Self, PageSet)> {
        if take_number(&mut rest)? != MAGIC as usize {
            return None;
        }
        let resumption = match take_number(&mut rest)? {
            0 => Resumption::Transparent,
            1 => Resumption::Cooperative,
            2 => Resumption::Boot,
            _ => return None,
        };
        let lengths = (take_number(&mut rest)?, take_number(&mut rest)?);
        let (context, qemu) = (rest.split_off(..lengths.0)?, rest.split_off(..lengths.1)?);
        let (mut populated, mut end) = (PageSet::new(pages), 0);
        while !rest.is_empty() {
            let first = take_number(&mut rest).filter(|&first| first >= end)?;
            end =
                Some(first + take_number(&mut rest)?).filter(|&end| end > first && end <= pages)?;
            populated.insert(first..end);
        }
        Some((
            Self {
                resumption,
                context,
                qemu,
            },
            populated,
        ))
    }
}

fn write_number(into: &mut impl Write, number: usize) -> io::Result<()> {
    into.write_all(
        &u32::try_from(number)
            .map_err(io::Error::other)?
            .to_le_bytes(),
    )
}

fn take_number(rest: &mut &[u8]) -> Option<usize> {
    Some(u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?) as usize)
}

/// Replaces the test restore, which would need a second domain on the replica's RAM. It checks only the format. The fingerprint
/// compensates by requiring the same releases of Xen and QEMU on both hosts.
#[derive(Debug)]
pub struct StateCheck {
    pages: usize,
    verdict: Option<Result<(), String>>,
    wake: Wake,
}

impl StateCheck {
    pub(super) fn new(pages: usize, wake: Wake) -> Self {
        let verdict = None;
        Self {
            pages,
            verdict,
            wake,
        }
    }
}

impl TestRestore for StateCheck {
    const NAME: &str = "format check of the device state";

    fn load(&mut self, device_state: Vec<u8>) {
        let parsed = SavedState::parse(&device_state, self.pages);
        self.verdict = Some(parsed.map(drop).map_err(|error| error.to_string()));
        self.wake.signal();
    }

    fn verdict(&mut self) -> Option<Result<(), String>> {
        self.verdict.take()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PAGES: usize = 1000;
    const STATE: SavedState<'_> = SavedState {
        resumption: Resumption::Cooperative,
        context: b"vCPUs",
        qemu: b"devices",
    };

    fn encoded() -> Vec<u8> {
        let (mut populated, mut bytes) = (PageSet::new(PAGES), vec![0; 100]);
        populated.insert(0..160);
        populated.insert(192..PAGES);
        assert!(STATE.write(&populated, &mut bytes[..40]).is_err());
        let length = STATE.write(&populated, &mut bytes).expect("fits");
        bytes[..length].to_vec()
    }

    #[test]
    fn a_state_round_trips_and_must_fit_the_guest() {
        let bytes = encoded();
        let (state, populated) = SavedState::parse(&bytes, PAGES).expect("valid");
        assert_eq!(state, STATE);
        assert_eq!(populated.runs().collect::<Vec<_>>(), [0..160, 192..PAGES]);
        assert!(SavedState::parse(&bytes, PAGES - 1).is_err());
        assert!(SavedState::parse(&bytes[..bytes.len() - 1], PAGES).is_err());
        assert!(SavedState::parse(b"QEVM", PAGES).is_err());
    }

    proptest! {
        #[test]
        fn a_corrupt_state_never_names_a_page_outside_the_guest(at in 0..44_usize, byte: u8) {
            let mut bytes = encoded();
            bytes[at] = byte;
            if let Ok((_, populated)) = SavedState::parse(&bytes, PAGES) {
                prop_assert!(populated.runs().all(|run| run.end <= PAGES));
            }
        }
    }
}
