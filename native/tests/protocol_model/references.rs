//! A model of references. Transactions are atomic here, which the main model justifies.
//!
//! The guest has one page, and the window has one place. A block is its own digest. A read on the secondary ends at any time and
//! with any contents, which covers a slow, a lagging and a corrupted disk.

use std::collections::VecDeque;

use stateright::{Checker, Model, Property};

use crate::search::{assert_violated, search};

const EXACT: &str = "I4, I6: an acknowledged checkpoint has the guest's page and write";
const NO_MISMATCH: &str = "a reference fails only after a corruption of the secondary's RAM";
const REPAIRED: &str = "the next checkpoint replaces a page that a reference has proved wrong";
const FROM_DISK: &str = "a page comes from the secondary's disk";
const FROM_PAGE: &str = "a write comes from a page of the same checkpoint";

/// The frames that the primary sends.
const FRAMES: u8 = 4;

/// A safeguard that a test can remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guard {
    /// `Resolver::verify` hashes the source.
    Verify,
    /// `PageEncoder::prepare` removes the checkpoint's pages from the index.
    ForgetChangedPage,
    /// `ReferenceIndex::reserve` forgets the replaced block.
    ForgetReplacedBlock,
    /// `Numbering::place` drops a late read on both nodes.
    DropLateRead,
    /// `Capture::end_references` drops the index with the link.
    ForgetWithLink,
    /// `Capture::end_references` makes the sources of unacknowledged references pending.
    ResendSources,
}

type Block = u8;
const BLOCKS: [Block; 2] = [1, 2];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Source {
    Data,
    Page,
    Window,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Frame {
    Blocks(Block),
    ReadRequest,
    Checkpoint {
        page: Option<(Block, Source)>,
        write: (Block, Source),
    },
}

/// One node's view of the sources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Sources {
    page: Option<Block>,
    window: Option<Block>,
    /// The number of the newest block of the window.
    newest: u8,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct State {
    index: Sources,
    secondary: Sources,
    frames: u8,
    link: VecDeque<Frame>,
    reading: Vec<u8>,
    answers: VecDeque<(u8, Block)>,
    is_corrupted: bool,
    has_failed_reference: bool,
    is_wrong: bool,
    is_page_pending: bool,
    /// A reference has proved the page wrong, and no checkpoint has replaced it.
    is_page_proved_wrong: bool,
    has_kept_wrong_page: bool,
    /// The sources of the last acknowledged page and write.
    acked: Option<(Source, Source)>,
    is_window_from_disk: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    SendEarly(Block),
    RequestRead,
    Checkpoint { page: Option<Block>, write: Block },
    Deliver,
    EndRead(usize, Block),
    TakeAnswer,
    CorruptPage(Block),
    CorruptWindow(Block),
    LoseLink,
}

struct References {
    missing: Option<Guard>,
}

impl Sources {
    fn find(self, block: Block) -> (Block, Source) {
        let found = [(self.window, Source::Window), (self.page, Source::Page)];
        let found = found.into_iter().find(|(held, _)| *held == Some(block));
        (block, found.map_or(Source::Data, |(_, source)| source))
    }

    fn get(self, (block, source): (Block, Source)) -> Option<Block> {
        match source {
            Source::Data => Some(block),
            Source::Page => self.page,
            Source::Window => self.window,
        }
    }
}

impl References {
    fn has(&self, guard: Guard) -> bool {
        self.missing != Some(guard)
    }

    fn fill(&self, sources: &mut Sources, number: u8, block: Block) {
        if number == sources.newest || !self.has(Guard::DropLateRead) {
            sources.window = Some(block);
        }
    }

    fn encode(&self, index: &mut Sources, action: Action) -> Option<Frame> {
        Some(match action {
            Action::SendEarly(block) => {
                (index.newest, index.window) = (index.newest + 1, Some(block));
                Frame::Blocks(block)
            }
            Action::RequestRead => {
                index.newest += 1;
                index
                    .window
                    .take_if(|_| self.has(Guard::ForgetReplacedBlock));
                Frame::ReadRequest
            }
            Action::Checkpoint { page: None, write } => Frame::Checkpoint {
                page: None,
                write: index.find(write),
            },
            // A page that is sent as a delta does not return to the index.
            Action::Checkpoint {
                page: Some(block),
                write,
            } => {
                index.page.take_if(|_| self.has(Guard::ForgetChangedPage));
                let page = Some(index.find(block));
                index.page = Some(block)
                    .filter(|block| *block == BLOCKS[0])
                    .or(index.page);
                Frame::Checkpoint {
                    page,
                    write: index.find(write),
                }
            }
            _ => return None,
        })
    }

    fn deliver(&self, state: &mut State, frame: Frame) {
        let secondary = &mut state.secondary;
        let Frame::Checkpoint { page, write } = frame else {
            (secondary.newest, secondary.window) = (secondary.newest + 1, None);
            state.is_window_from_disk = frame == Frame::ReadRequest;
            match frame {
                Frame::Blocks(block) => secondary.window = Some(block),
                _ => state.reading.push(secondary.newest),
            }
            return;
        };
        let staged = Sources {
            page: page.map_or(secondary.page, |it| secondary.get(it)),
            ..*secondary
        };
        let is_exact = page.is_none_or(|(block, _)| staged.page == Some(block))
            && staged.get(write) == Some(write.0);
        if is_exact || !self.has(Guard::Verify) {
            (*secondary, state.acked) = (staged, page.map(|page| (page.1, write.1)));
            state.is_wrong |= !is_exact;
            state.is_page_proved_wrong &= page.is_none();
            state.has_kept_wrong_page |= state.is_page_proved_wrong;
        } else {
            state.has_failed_reference = true;
            state.is_page_proved_wrong |= write.1 == Source::Page;
            state.link.push_front(frame);
            self.lose_link(state);
        }
    }

    fn lose_link(&self, state: &mut State) {
        // The pages of a lost checkpoint are pending in any case (I5).
        state.is_page_pending |= state.link.iter().any(|frame| match frame {
            Frame::Checkpoint { page, write } => {
                page.is_some() || (write.1 == Source::Page && self.has(Guard::ResendSources))
            }
            _ => false,
        });
        if self.has(Guard::ForgetWithLink) {
            state.index = Sources::default();
        }
        state.secondary = Sources {
            page: state.secondary.page,
            ..Sources::default()
        };
        (state.link, state.reading, state.answers) = Default::default();
    }
}

impl Model for References {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Deliver, Action::TakeAnswer, Action::LoseLink]);
        for block in BLOCKS {
            actions.extend([Action::CorruptPage(block), Action::CorruptWindow(block)]);
            actions.extend((0..state.reading.len()).map(|read| Action::EndRead(read, block)));
            if state.frames < FRAMES {
                actions.extend([Action::SendEarly(block), Action::RequestRead]);
                let pages = [None, Some(BLOCKS[0]), Some(BLOCKS[1])];
                actions.extend(pages.map(|page| Action::Checkpoint { page, write: block }));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Deliver => {
                let frame = state.link.pop_front()?;
                self.deliver(&mut state, frame);
            }
            Action::EndRead(read, block) => {
                let number = state.reading.remove(read);
                self.fill(&mut state.secondary, number, block);
                state.answers.push_back((number, block));
            }
            Action::TakeAnswer => {
                let (number, block) = state.answers.pop_front()?;
                self.fill(&mut state.index, number, block);
            }
            Action::CorruptPage(block) => {
                (state.secondary.page, state.is_corrupted) = (Some(block), true);
            }
            Action::CorruptWindow(block) => {
                *state.secondary.window.as_mut()? = block;
                state.is_corrupted = true;
            }
            Action::LoseLink => self.lose_link(&mut state),
            Action::Checkpoint { page: None, .. } if state.is_page_pending => return None,
            sending => {
                state.is_page_pending &= !matches!(sending, Action::Checkpoint { .. });
                state
                    .link
                    .push_back(self.encode(&mut state.index, sending)?);
                state.frames += 1;
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EXACT, |_, state: &State| !state.is_wrong),
            Property::always(NO_MISMATCH, |_, state: &State| {
                state.is_corrupted || !state.has_failed_reference
            }),
            Property::always(REPAIRED, |_, state: &State| !state.has_kept_wrong_page),
            Property::sometimes(FROM_DISK, |_, state: &State| {
                state.is_window_from_disk && matches!(state.acked, Some((Source::Window, _)))
            }),
            Property::sometimes(FROM_PAGE, |_, state: &State| {
                state.acked == Some((Source::Data, Source::Page))
            }),
        ]
    }
}

#[test]
fn references_are_exact_in_any_order_of_events() {
    search(References { missing: None }, None).assert_properties();
}

#[test]
fn every_guard_of_references_is_needed() {
    for (guard, property) in [
        (Guard::Verify, EXACT),
        (Guard::ForgetChangedPage, NO_MISMATCH),
        (Guard::ForgetReplacedBlock, NO_MISMATCH),
        (Guard::DropLateRead, NO_MISMATCH),
        (Guard::ForgetWithLink, NO_MISMATCH),
        (Guard::ResendSources, REPAIRED),
    ] {
        let missing = Some(guard);
        assert_violated(guard, References { missing }, property);
    }
}
