//! The control thread: owns the listening socket and every connection, and never waits for the data thread.

use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tracing::level_filters::LevelFilter;

use super::client::{Client, Line};
use super::inbox::{EventSender, Inbox, InboxSender, Message, PendingCommand, ReplyHandle, notify};
use super::limits::{
    CONTROL_VERSION, MAX_CLIENTS, MAX_LINE, MAX_PENDING_COMMANDS, SHUTDOWN_FLUSH_TIMEOUT,
};
use super::messages::{Command, ErrorBody, ErrorCode, EventLine, OkBody, Outcome, Reply, Request};
use super::shared_status::SharedStatus;
use crate::support::unix_listener::Listener;

/// The running server. Dropping it flushes queued output for up to half a second, stops the thread and removes the socket.
#[derive(Debug)]
pub struct Server {
    inbox_sender: InboxSender,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.inbox_sender.send(Message::Stop);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the control thread panicked");
        }
    }
}

/// Sets the process's log level.
pub type SetLogLevel = Box<dyn Fn(LevelFilter) + Send>;

/// Callbacks from the control thread.
pub struct Callbacks {
    /// Handles the `log-level` command.
    pub set_log_level: SetLogLevel,
    /// Called with true when the first subscriber connects, and with false when the last one disconnects.
    pub on_connected: Box<dyn Fn(bool) + Send>,
}

/// Starts the control thread on a socket at `path`, mode 0600; a socket that an earlier engine left there is removed.
///
/// Commands arrive on the returned receiver, which disconnects when the server stops. The server signals `wake`, the data
/// thread's nonblocking eventfd, for each command.
///
/// # Errors
/// Fails if `path` is not a socket, exceeds 107 bytes or is inaccessible. Also fails if a descriptor or thread cannot be
/// created.
pub fn start<W>(
    path: &Path,
    shared_status: SharedStatus,
    wake: W,
    callbacks: Callbacks,
) -> io::Result<(Server, Receiver<PendingCommand>, EventSender)>
where
    W: AsFd + Send + 'static,
{
    let listener = Listener::bind(path)?;
    let (inbox_sender, inbox) = Inbox::new()?;
    let (commands, receiver) = channel();
    let event_loop = EventLoop {
        listener,
        inbox,
        inbox_sender: inbox_sender.clone(),
        shared_status,
        commands,
        wake,
        callbacks,
        has_subscriber: false,
        clients: Vec::new(),
        next_key: 1,
    };
    let thread = thread::Builder::new()
        .name("control".to_owned())
        .spawn(move || event_loop.run())?;
    Ok((
        Server {
            inbox_sender: inbox_sender.clone(),
            thread: Some(thread),
        },
        receiver,
        EventSender::new(inbox_sender),
    ))
}

/// Everything that the control thread owns.
struct EventLoop<W> {
    listener: Listener,
    inbox: Inbox,
    inbox_sender: InboxSender,
    shared_status: SharedStatus,
    commands: Sender<PendingCommand>,
    wake: W,
    callbacks: Callbacks,
    has_subscriber: bool,
    clients: Vec<Client>,
    next_key: u64,
}

/// Poll results, copied so that they do not borrow the event loop.
struct Ready {
    notifier: bool,
    connection: bool,
    clients: Vec<PollFlags>,
}

impl<W: AsFd> EventLoop<W> {
    fn run(mut self) {
        loop {
            match self.wait(None) {
                Ok(ready) => {
                    self.serve(&ready.clients);
                    if ready.notifier && self.drain_inbox() {
                        break;
                    }
                    if ready.connection {
                        self.accept();
                    }
                    self.clients.retain(|client| !client.is_finished());
                    self.update_subscriber_state();
                }
                Err(error) => {
                    tracing::error!(%error, "failed to poll the control sockets");
                    break;
                }
            }
        }
        self.update_subscriber_state();
        self.flush_before_exit();
    }

    fn update_subscriber_state(&mut self) {
        let has_subscriber = self.clients.iter().any(|client| client.subscribed);
        if has_subscriber != self.has_subscriber {
            self.has_subscriber = has_subscriber;
            (self.callbacks.on_connected)(has_subscriber);
        }
    }

    /// Waits for socket activity. With a deadline, waits only for clients to accept queued output.
    fn wait(&self, deadline: Option<Instant>) -> io::Result<Ready> {
        let mut sockets = Vec::with_capacity(2 + self.clients.len());
        sockets.push(PollFd::from_borrowed_fd(
            self.inbox.notifier(),
            PollFlags::IN,
        ));
        sockets.push(PollFd::new(&self.listener, PollFlags::IN));
        for client in &self.clients {
            let mut interest = PollFlags::empty();
            interest.set(PollFlags::IN, client.wants_to_read() && deadline.is_none());
            interest.set(PollFlags::OUT, client.wants_to_write());
            sockets.push(PollFd::new(client, interest));
        }
        let skip = if deadline.is_some() { 2 } else { 0 };
        loop {
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let timeout = left.map(|left| Timespec {
                tv_sec: 0,
                tv_nsec: i64::from(left.subsec_nanos()),
            });
            match poll(&mut sockets[skip..], timeout.as_ref()) {
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(error.into()),
                Ok(_) => break,
            }
        }
        let readable = |at: usize| skip == 0 && !sockets[at].revents().is_empty();
        Ok(Ready {
            notifier: readable(0),
            connection: readable(1),
            clients: sockets[2..].iter().map(PollFd::revents).collect(),
        })
    }

    fn serve(&mut self, ready: &[PollFlags]) {
        for (at, found) in ready.iter().enumerate() {
            if found.contains(PollFlags::OUT) {
                self.clients[at].flush();
            }
            if found.contains(PollFlags::IN) && self.clients[at].wants_to_read() {
                self.clients[at].fill();
                self.read_lines(at);
            } else if found.intersects(PollFlags::HUP | PollFlags::ERR) {
                self.clients[at].hang_up();
            }
        }
    }

    fn read_lines(&mut self, at: usize) {
        while let Some(line) = self.clients[at].next_line() {
            match line {
                Line::Complete(line) => self.dispatch(at, &line),
                Line::TooLong => {
                    let message = format!("line is longer than {MAX_LINE} bytes");
                    let client = &mut self.clients[at];
                    client.send(&error_reply(0, ErrorCode::BadRequest, message));
                    client.stop_reading();
                }
            }
        }
    }

    fn dispatch(&mut self, at: usize, line: &[u8]) {
        let client = &mut self.clients[at];
        let Request { id, command } = match Request::parse(line) {
            Ok(request) => request,
            Err(bad) => {
                return client.send(&error_reply(bad.id, ErrorCode::BadRequest, bad.message));
            }
        };
        match command {
            Command::Status {} => {
                let status = Box::new(self.shared_status.snapshot());
                return client.send(&Reply::new(id, Outcome::Ok(OkBody::Status(status))));
            }
            Command::Subscribe {} => {
                client.subscribed = true;
                return client.send(&Reply::new(id, Outcome::Ok(OkBody::Empty)));
            }
            Command::LogLevel { level } => {
                (self.callbacks.set_log_level)(level.into());
                return client.send(&Reply::new(id, Outcome::Ok(OkBody::Empty)));
            }
            Command::SetJournalLimit { limit_bytes } => {
                self.shared_status.journal().raise_limit(limit_bytes);
                return client.send(&Reply::new(id, Outcome::Ok(OkBody::Empty)));
            }
            Command::Demote { .. } => self.shared_status.journal().make_room(),
            Command::MergeJournal { .. } if self.shared_status.journal().start_merge() => {
                return client.send(&Reply::new(id, Outcome::Ok(OkBody::Empty)));
            }
            _ => {}
        }
        if client.pending_commands == MAX_PENDING_COMMANDS {
            let message = format!(
                "this client already has {MAX_PENDING_COMMANDS} pending commands; wait for a reply"
            );
            return client.send(&error_reply(id, ErrorCode::BadRequest, message));
        }
        client.pending_commands += 1;
        let reply = ReplyHandle::new(client.key, id, self.inbox_sender.clone());
        // If the data thread has exited, the command is dropped and its handle replies with an error.
        if self
            .commands
            .send(PendingCommand { command, reply })
            .is_ok()
        {
            notify(&self.wake);
        }
    }

    /// Dispatches pending messages. Returns true if the server must stop.
    fn drain_inbox(&mut self) -> bool {
        self.inbox.reset_notifier();
        while let Some(message) = self.inbox.take() {
            match message {
                Message::Reply { client, reply } => {
                    if let Some(client) = self.clients.iter_mut().find(|found| found.key == client)
                    {
                        client.pending_commands -= 1;
                        client.send(&reply);
                    }
                }
                Message::Event(event) => {
                    let line = EventLine {
                        v: CONTROL_VERSION,
                        event,
                    };
                    for client in self.clients.iter_mut().filter(|client| client.subscribed) {
                        client.send(&line);
                    }
                }
                Message::Stop => return true,
            }
        }
        false
    }

    fn accept(&mut self) {
        match self.listener.accept() {
            Ok(None) => {}
            Ok(Some(stream)) => {
                let mut client = Client::new(self.next_key, stream);
                self.next_key += 1;
                if self.clients.len() < MAX_CLIENTS {
                    self.clients.push(client);
                } else {
                    let message = format!("control client limit of {MAX_CLIENTS} reached");
                    client.send(&error_reply(0, ErrorCode::BadRequest, message));
                }
            }
            Err(error) => {
                // The likely cause is descriptor exhaustion. Sleep to avoid a busy loop.
                tracing::warn!(%error, "failed to accept a control client");
                thread::sleep(std::time::Duration::from_millis(10));
            }
        }
    }

    /// Flushes queued output until the shutdown timeout.
    fn flush_before_exit(mut self) {
        let deadline = Instant::now() + SHUTDOWN_FLUSH_TIMEOUT;
        self.clients.retain(Client::wants_to_write);
        while !self.clients.is_empty() && Instant::now() < deadline {
            let Ok(ready) = self.wait(Some(deadline)) else {
                return;
            };
            for (client, found) in self.clients.iter_mut().zip(&ready.clients) {
                if found.intersects(PollFlags::HUP | PollFlags::ERR) {
                    client.hang_up();
                } else {
                    client.flush();
                }
            }
            self.clients.retain(Client::wants_to_write);
        }
    }
}

fn error_reply(id: u64, code: ErrorCode, message: String) -> Reply {
    Reply::new(id, Outcome::Error(ErrorBody { code, message }))
}
