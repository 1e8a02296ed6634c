//! A QMP client that matches replies to commands by order and queues events.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use serde_json::Value;

use super::message::Line;
use crate::guest::GuestEvent;
use crate::limits::{QMP_LINE_MAX_BYTES, QMP_READ_BYTES, QMP_TIMEOUT};
use crate::support::deadline::Deadline;

/// A QMP failure. QEMU is unusable after any error except [`QmpError::Refused`].
#[derive(Debug, thiserror::Error)]
pub enum QmpError {
    /// QEMU returned an error.
    #[error("QEMU refused {command}: {description}")]
    Refused {
        /// The command name.
        command: &'static str,
        /// QEMU's error description.
        description: String,
    },
    /// The command timed out.
    #[error("QEMU did not answer {command} within {} ms", .waited.as_millis())]
    Timeout {
        /// The command name.
        command: &'static str,
        /// The timeout.
        waited: Duration,
    },
    /// QEMU closed the connection.
    #[error("QEMU closed its control connection")]
    Closed,
    /// QEMU sent invalid QMP.
    #[error("failed to parse a QMP message from QEMU")]
    Parse(#[source] serde_json::Error),
    /// A line exceeded the length limit.
    #[error("QEMU sent a line of more than {QMP_LINE_MAX_BYTES} bytes")]
    TooLong,
    /// The socket failed.
    #[error("the control connection to QEMU failed")]
    Io(#[from] io::Error),
}

/// Event handling for a connection. QEMU sends each event on all connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Events {
    /// Queue events for [`Qmp::next_event`].
    Keep,
    /// Discard events, because another connection queues them.
    Drop,
}

/// The sequence number of a sent command. QEMU replies in command order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ticket(u64);

/// A QMP connection over a stream or packet socket. QEMU reads a stream byte by byte, with about seven system calls per
/// byte. It reads a packet at once, but each reply packet is limited to [`QMP_READ_BYTES`].
#[derive(Debug)]
pub struct Qmp {
    socket: OwnedFd,
    received: Vec<u8>,
    consumed: usize,
    request: Vec<u8>,
    commands_sent: u64,
    replies_read: u64,
    /// The last command sent without waiting, named in deferred errors.
    unawaited: &'static str,
    events: VecDeque<GuestEvent>,
    keep: Events,
    /// Whether the last STOP or RESUME event was RESUME.
    is_running: bool,
    /// Whether the last SUSPEND or WAKEUP event was SUSPEND.
    is_suspended: bool,
}

impl Qmp {
    /// Takes over a connected socket and reads the greeting.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn negotiate(
        socket: impl Into<OwnedFd>,
        keep: Events,
        timeout: Duration,
    ) -> Result<Self, QmpError> {
        let mut qmp = Self {
            socket: socket.into(),
            received: Vec::with_capacity(64 * 1024),
            consumed: 0,
            request: Vec::with_capacity(512),
            commands_sent: 0,
            replies_read: 0,
            unawaited: "nothing",
            events: VecDeque::with_capacity(16),
            keep,
            is_running: false,
            is_suspended: false,
        };
        let mut deadline = Deadline::after(timeout);
        loop {
            match qmp.next_line(&mut deadline)? {
                Some(Line::Greeting) => break,
                Some(_) => {}
                None => {
                    return Err(QmpError::Timeout {
                        command: "the greeting",
                        waited: timeout,
                    });
                }
            }
        }
        qmp.execute("qmp_capabilities", &Value::Null)?;
        Ok(qmp)
    }

    /// Runs one command and waits for its answer.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn execute(&mut self, command: &'static str, arguments: &Value) -> Result<Value, QmpError> {
        let ticket = self.send(command, arguments)?;
        self.wait(ticket, command)
    }

    /// Sends a command without waiting for the reply.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn send(&mut self, command: &'static str, arguments: &Value) -> Result<Ticket, QmpError> {
        self.push(command, arguments)?;
        self.flush(command)?;
        self.commands_sent += 1;
        Ok(Ticket(self.commands_sent))
    }

    /// Like [`Qmp::send`], but waiting for the reply is optional. If QEMU rejects the command, a later call fails.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn send_unawaited(
        &mut self,
        command: &'static str,
        arguments: &Value,
    ) -> Result<Ticket, QmpError> {
        self.unawaited = command;
        self.send(command, arguments)
    }

    /// Waits for the reply to a sent command.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn wait(&mut self, ticket: Ticket, command: &'static str) -> Result<Value, QmpError> {
        let mut deadline = Deadline::after(QMP_TIMEOUT);
        if self.has_reply(ticket) {
            // An earlier call consumed the reply and would have returned any error.
            return Ok(Value::Null);
        }
        loop {
            let Some(line) = self.next_line(&mut deadline)? else {
                return Err(QmpError::Timeout {
                    command,
                    waited: QMP_TIMEOUT,
                });
            };
            if let Some(reply) = self.dispatch(line, Some(ticket))? {
                return reply.map_err(|description| QmpError::Refused {
                    command,
                    description,
                });
            }
        }
    }

    /// Waits for the command's reply or a RESUME event. Returns whether the reply has arrived.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn wait_for_reply_or_resume(
        &mut self,
        ticket: Ticket,
        command: &'static str,
    ) -> Result<bool, QmpError> {
        let mut deadline = Deadline::after(QMP_TIMEOUT);
        while !self.is_running && !self.has_reply(ticket) {
            let Some(line) = self.next_line(&mut deadline)? else {
                return Err(QmpError::Timeout {
                    command,
                    waited: QMP_TIMEOUT,
                });
            };
            self.dispatch(line, None)?;
        }
        Ok(self.has_reply(ticket))
    }

    /// Whether the vCPUs are running, according to the events read so far.
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    /// Whether the guest is suspended to RAM, according to the events read so far.
    pub fn is_suspended(&self) -> bool {
        self.is_suspended
    }

    /// Waits until the guest is no longer suspended.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn wait_for_wake_up(&mut self, command: &'static str) -> Result<(), QmpError> {
        let mut deadline = Deadline::after(QMP_TIMEOUT);
        while self.is_suspended {
            let line = self.next_line(&mut deadline)?.ok_or(QmpError::Timeout {
                command,
                waited: QMP_TIMEOUT,
            })?;
            self.dispatch(line, None)?;
        }
        Ok(())
    }

    /// Whether the reply to `ticket` has been read.
    pub fn has_reply(&self, ticket: Ticket) -> bool {
        self.replies_read >= ticket.0
    }

    /// Reads pending messages without blocking.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn pump(&mut self) -> Result<(), QmpError> {
        while let Some(line) = self.next_line(&mut Deadline::after(Duration::ZERO))? {
            self.dispatch(line, None)?;
        }
        Ok(())
    }

    /// Returns the next queued event.
    pub fn next_event(&mut self) -> Option<GuestEvent> {
        self.events.pop_front()
    }

    /// Waits for an event that matches `wanted`.
    ///
    /// # Errors
    /// [`QmpError::Timeout`] after `timeout`.
    pub fn wait_event(
        &mut self,
        name: &'static str,
        timeout: Duration,
        wanted: impl Fn(&GuestEvent) -> bool,
    ) -> Result<GuestEvent, QmpError> {
        let mut deadline = Deadline::after(timeout);
        loop {
            let found = self
                .events
                .iter()
                .position(&wanted)
                .and_then(|index| self.events.remove(index));
            if let Some(event) = found {
                return Ok(event);
            }
            let Some(line) = self.next_line(&mut deadline)? else {
                return Err(QmpError::Timeout {
                    command: name,
                    waited: timeout,
                });
            };
            self.dispatch(line, None)?;
        }
    }

    fn push(&mut self, command: &str, arguments: &Value) -> Result<(), QmpError> {
        if arguments.is_null() {
            write!(self.request, "{{\"execute\":\"{command}\"}}")?;
        } else {
            write!(
                self.request,
                "{{\"execute\":\"{command}\",\"arguments\":{arguments}}}"
            )?;
        }
        Ok(())
    }

    fn flush(&mut self, command: &'static str) -> Result<(), QmpError> {
        let mut deadline = Deadline::after(QMP_TIMEOUT);
        let mut sent = 0;
        while sent < self.request.len() {
            let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
            match send(&self.socket, &self.request[sent..], flags) {
                Ok(count) => sent += count,
                Err(Errno::AGAIN) => {
                    if !self.poll(PollFlags::OUT, &mut deadline)? {
                        return Err(QmpError::Timeout {
                            command,
                            waited: QMP_TIMEOUT,
                        });
                    }
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(socket_error(error)),
            }
        }
        self.request.clear();
        Ok(())
    }

    /// Dispatches a line. Returns the reply if it belongs to `awaited`.
    fn dispatch(
        &mut self,
        line: Line,
        awaited: Option<Ticket>,
    ) -> Result<Option<Result<Value, String>>, QmpError> {
        let reply = match line {
            Line::Event(event) => {
                match event {
                    GuestEvent::Stopped(_) => self.is_running = false,
                    GuestEvent::Resumed(_) => self.is_running = true,
                    _ => {}
                }
                if self.keep == Events::Keep {
                    self.events.push_back(event);
                }
                return Ok(None);
            }
            Line::Suspended(is_suspended) => {
                self.is_suspended = is_suspended;
                return Ok(None);
            }
            Line::Greeting | Line::Other => return Ok(None),
            Line::Return(value) => Ok(value),
            Line::Error { description } => Err(description),
        };
        self.replies_read += 1;
        if awaited == Some(Ticket(self.replies_read)) {
            return Ok(Some(reply));
        }
        match reply {
            Ok(_) => Ok(None),
            Err(description) => Err(QmpError::Refused {
                command: self.unawaited,
                description,
            }),
        }
    }

    /// The next complete line, or `None` at the deadline.
    fn next_line(&mut self, deadline: &mut Deadline) -> Result<Option<Line>, QmpError> {
        loop {
            if let Some(length) = self.received[self.consumed..]
                .iter()
                .position(|&byte| byte == b'\n')
            {
                let line = &self.received[self.consumed..self.consumed + length];
                let parsed = Line::parse(line).map_err(QmpError::Parse);
                self.consumed += length + 1;
                return parsed.map(Some);
            }
            self.received.drain(..self.consumed);
            self.consumed = 0;
            if self.received.len() > QMP_LINE_MAX_BYTES {
                return Err(QmpError::TooLong);
            }
            let mut chunk = [0; QMP_READ_BYTES];
            match recv(&self.socket, &mut chunk[..], RecvFlags::DONTWAIT) {
                Ok((0, _)) => return Err(QmpError::Closed),
                Ok((count, _)) => self.received.extend_from_slice(&chunk[..count]),
                // Skip poll(2) for nonblocking reads, because most of them happen during a checkpoint pause.
                Err(Errno::AGAIN) if deadline.is_over() => return Ok(None),
                Err(Errno::AGAIN) => {
                    if !self.poll(PollFlags::IN, deadline)? {
                        return Ok(None);
                    }
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(socket_error(error)),
            }
        }
    }

    /// Waits for `flags`; false at the deadline.
    fn poll(&self, flags: PollFlags, deadline: &mut Deadline) -> Result<bool, QmpError> {
        loop {
            let left = deadline.next_step();
            let timeout = Timespec::try_from(left).map_err(io::Error::other)?;
            match poll(&mut [PollFd::new(&self.socket, flags)], Some(&timeout)) {
                Ok(0) if left.is_zero() => return Ok(false),
                Ok(0) | Err(Errno::INTR) => {}
                Ok(_) => return Ok(true),
                Err(error) => return Err(socket_error(error)),
            }
        }
    }
}

/// Converts a socket error.
fn socket_error(error: Errno) -> QmpError {
    match error {
        Errno::PIPE | Errno::CONNRESET => QmpError::Closed,
        other => QmpError::Io(other.into()),
    }
}

impl AsFd for Qmp {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

#[cfg(test)]
mod tests;
