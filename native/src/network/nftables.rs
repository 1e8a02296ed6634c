//! The nftables table of a port. Its family is `netdev`, so it works on every kind of port and precedes the bridge.

use std::io;

use super::cleanup::Cleanup;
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
    cleanup: &'a mut Cleanup,
}

pub(super) fn table<'a>(interface: &'a Interface, cleanup: &'a mut Cleanup) -> Table<'a> {
    Table { interface, cleanup }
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
        let table = format!("table netdev kemari-{}", self.interface.tap);
        let mut script = format!("{table} {{\n{definitions}}}\n");
        let removal = format!("nft delete {table}");
        if !self.cleanup.has(&removal) {
            self.cleanup.add(&removal)?;
            // Replace a table that was saved with the host's rule set and restored at boot.
            script = format!("add {table}\ndelete {table}\n{script}");
        }
        tool::run_with_input("nft --file -", &script).map(drop)
    }
}
