//! The nftables table of a port. Its family is `netdev`, so it works on every kind of port and precedes the bridge.
//!
//! The table has the `owner` flag, so `nft flush ruleset` leaves it alone. See nft(8).

use std::io::{self, BufRead, BufReader, PipeReader, Write};
use std::process::{Child, Command, Stdio};

use super::tool;
use crate::spec::Interface;

/// The direction of a frame, as the guest sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Inbound,
    Outbound,
}

/// The table `kemari-DEVICE`. It exists only after the first [`Table::add`].
pub(super) struct Table<'a> {
    interface: &'a Interface,
    session: Option<Session>,
}

pub(super) fn table(interface: &Interface) -> Table<'_> {
    Table {
        interface,
        session: None,
    }
}

impl Table<'_> {
    /// The definition of a base chain. A frame passes the chains in the order of their priorities.
    pub(super) fn chain(
        &self,
        purpose: &str,
        direction: Direction,
        priority: i32,
        rules: &[String],
    ) -> String {
        if rules.is_empty() {
            return String::new();
        }
        // The host receives the guest's frames from a TAP device, but sends them through a macvtap device.
        let is_macvtap = self.interface.port.macvtap.is_some();
        let is_ingress = (direction == Direction::Outbound) != is_macvtap;
        let hook = if is_ingress { "ingress" } else { "egress" };
        let side = match direction {
            Direction::Inbound => "inbound",
            Direction::Outbound => "outbound",
        };
        format!(
            "chain {side}-{purpose} {{\ntype filter hook {hook} device \"{}\" priority {priority};\n{}\n}}\n",
            self.interface.tap,
            rules.join("\n")
        )
    }

    /// Adds sets and chains in one transaction.
    pub(super) fn add(&mut self, definitions: &str) -> io::Result<()> {
        let session = match &mut self.session {
            Some(session) => session,
            absent => absent.insert(Session::start()?),
        };
        let name = &self.interface.tap;
        let table = format!("table netdev kemari-{name} {{ flags owner\n{definitions}}}");
        session.run(&table.replace('\n', "; "))
    }

    /// The owner of the table. The kernel removes the table when the owner is dropped.
    pub(super) fn into_owner(self) -> Option<Session> {
        self.session
    }
}

/// A running `nft --interactive`. It ends with the engine, because its input closes.
#[derive(Debug)]
pub(super) struct Session {
    child: Child,
    output: BufReader<PipeReader>,
}

impl Session {
    /// nft prints nothing after a successful command. This query and its answer mark the end of one.
    const QUERY: &str = "describe meta length";
    const ANSWER: &str = "meta expression";

    fn start() -> io::Result<Self> {
        let (output, writer) = io::pipe()?;
        let child = Command::new(tool::locate("nft")?)
            .arg("--interactive")
            // Otherwise nft saves its command history.
            .env("HOME", "/dev/null")
            .stdin(Stdio::piped())
            .stdout(writer.try_clone()?)
            .stderr(writer)
            .spawn()?;
        let output = BufReader::new(output);
        Ok(Self { child, output })
    }

    pub(super) fn has_ended(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(Some(_)))
    }

    fn run(&mut self, command: &str) -> io::Result<()> {
        if let Some(input) = &mut self.child.stdin {
            // If nft has ended, its output says why.
            let _ = input.write_all(format!("{command}\n{}\n", Self::QUERY).as_bytes());
        }
        let mut error = None;
        for line in (&mut self.output).lines() {
            let line = line?;
            if line.contains(Self::ANSWER) {
                return error.map_or(Ok(()), Err);
            }
            if error.is_none() && line.contains("Error") {
                tracing::debug!(command, "nft refused a command");
                error = Some(io::Error::other(line));
            }
        }
        Err(error.unwrap_or_else(|| io::Error::other("nft ended unexpectedly")))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // Both calls succeed, also for a child that has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
