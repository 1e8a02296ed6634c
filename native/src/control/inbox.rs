//! Messages between the control thread and the engine's other threads.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use rustix::event::{EventfdFlags, eventfd};

use crate::checkpoint::{Tuning, TuningError};

use super::messages::{
    Command, DemoteOutcome, ErrorBody, ErrorCode, Event, OkBody, Outcome, PromoteMode, Reply,
};

/// A command and its reply handle.
#[derive(Debug)]
pub struct PendingCommand {
    /// The command to execute. The control thread answers `status`, `subscribe` and `log-level` itself.
    pub command: Command,
    /// Sends the reply, immediately or later.
    pub reply: ReplyHandle,
}

/// Replies to one command, from any thread. If dropped unused, it replies with `engine-failed`.
#[derive(Debug)]
pub struct ReplyHandle {
    client: u64,
    id: u64,
    inbox_sender: Option<InboxSender>,
}

impl ReplyHandle {
    pub(super) fn new(client: u64, id: u64, inbox_sender: InboxSender) -> Self {
        Self {
            client,
            id,
            inbox_sender: Some(inbox_sender),
        }
    }

    /// Creates a handle that discards its reply.
    pub fn discarding() -> Self {
        Self {
            client: 0,
            id: 0,
            inbox_sender: None,
        }
    }

    /// Reports success.
    pub fn ok(mut self, body: OkBody) {
        self.answer(Outcome::Ok(body));
    }

    /// Reports a successful promotion.
    pub fn promoted(self, mode: PromoteMode) {
        self.ok(OkBody::Promoted(mode));
    }

    /// Reports a successful demotion.
    pub fn demoted(self, outcome: DemoteOutcome) {
        self.ok(OkBody::Demoted(outcome));
    }

    /// Reports the effective settings, or why the change was rejected.
    pub fn configured(self, outcome: Result<Tuning, TuningError>) {
        match outcome {
            Ok(tuning) => self.ok(OkBody::Configured(tuning)),
            Err(error) => self.error(ErrorCode::BadRequest, error.to_string()),
        }
    }

    /// Reports a failure.
    pub fn error(mut self, code: ErrorCode, message: impl Into<String>) {
        self.answer(Outcome::Error(ErrorBody {
            code,
            message: message.into(),
        }));
    }

    fn answer(&mut self, outcome: Outcome) {
        if let Some(inbox_sender) = self.inbox_sender.take() {
            inbox_sender.send(Message::Reply {
                client: self.client,
                reply: Reply::new(self.id, outcome),
            });
        }
    }
}

impl Drop for ReplyHandle {
    fn drop(&mut self) {
        let message = "the engine dropped the command without a reply".to_owned();
        self.answer(Outcome::Error(ErrorBody {
            code: ErrorCode::EngineFailed,
            message,
        }));
    }
}

/// Sends events to all subscribers, from any thread. Clones send to the same server.
#[derive(Debug, Clone)]
pub struct EventSender {
    inbox_sender: InboxSender,
}

impl EventSender {
    pub(super) fn new(inbox_sender: InboxSender) -> Self {
        Self { inbox_sender }
    }

    /// Creates a sender that discards all events.
    ///
    /// # Errors
    /// Fails if no eventfd can be created.
    pub fn discarding() -> io::Result<Self> {
        let (inbox_sender, _) = Inbox::new()?;
        Ok(Self { inbox_sender })
    }

    /// Sends `event` without blocking. Does nothing after the server has stopped.
    pub fn send(&self, event: Event) {
        self.inbox_sender.send(Message::Event(event));
    }
}

/// A message for the control thread.
#[derive(Debug)]
pub(super) enum Message {
    /// A reply for one client.
    Reply { client: u64, reply: Reply },
    /// An event for all subscribers.
    Event(Event),
    /// Flush queued output and exit.
    Stop,
}

/// The sending end of the inbox.
#[derive(Debug, Clone)]
pub(super) struct InboxSender {
    messages: Sender<Message>,
    notifier: Arc<OwnedFd>,
}

impl InboxSender {
    pub(super) fn send(&self, message: Message) {
        if self.messages.send(message).is_ok() {
            notify(&self.notifier);
        }
    }
}

/// The receiving end, owned by the control thread.
#[derive(Debug)]
pub(super) struct Inbox {
    messages: Receiver<Message>,
    notifier: Arc<OwnedFd>,
}

impl Inbox {
    pub(super) fn new() -> io::Result<(InboxSender, Self)> {
        let notifier = Arc::new(eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?);
        let (sender, messages) = channel();
        Ok((
            InboxSender {
                messages: sender,
                notifier: Arc::clone(&notifier),
            },
            Self { messages, notifier },
        ))
    }

    /// Becomes readable when a message may be pending.
    pub(super) fn notifier(&self) -> BorrowedFd<'_> {
        self.notifier.as_fd()
    }

    /// Resets the eventfd. Call this before draining the inbox, so that no wakeup is lost.
    pub(super) fn reset_notifier(&self) {
        // EAGAIN means that the counter was already zero.
        let _ = rustix::io::read(&self.notifier, &mut [0; 8]);
    }

    pub(super) fn take(&self) -> Option<Message> {
        self.messages.try_recv().ok()
    }
}

/// Adds 1 to an eventfd.
pub(super) fn notify(notifier: impl AsFd) {
    // EAGAIN means that the counter is full, so a wakeup is already pending.
    let _ = rustix::io::write(notifier, &1u64.to_ne_bytes());
}

/// Engine output received by a test that acts as the supervisor.
#[cfg(test)]
#[derive(Debug)]
pub(crate) enum ControlOutput {
    /// The reply to the command with this id.
    Reply(u64, Outcome),
    /// An event for all subscribers.
    Event(Event),
}

/// A test double for the control thread.
#[cfg(test)]
#[derive(Debug)]
pub(crate) struct MockControl {
    inbox_sender: InboxSender,
    inbox: Inbox,
}

#[cfg(test)]
impl MockControl {
    pub(crate) fn new() -> Self {
        let (inbox_sender, inbox) = Inbox::new().expect("an eventfd");
        Self {
            inbox_sender,
            inbox,
        }
    }

    pub(crate) fn events(&self) -> EventSender {
        EventSender::new(self.inbox_sender.clone())
    }

    pub(crate) fn order(&self, number: u64, command: Command) -> PendingCommand {
        let reply = ReplyHandle::new(0, number, self.inbox_sender.clone());
        PendingCommand { command, reply }
    }

    pub(crate) fn next_output(&self) -> Option<ControlOutput> {
        self.inbox.take().and_then(|message| match message {
            Message::Reply { reply, .. } => Some(ControlOutput::Reply(reply.id, reply.outcome)),
            Message::Event(event) => Some(ControlOutput::Event(event)),
            Message::Stop => None,
        })
    }
}
