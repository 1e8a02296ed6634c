//! Errors of Xen and its tools.

use std::io;
use std::path::PathBuf;

/// A failure to reach Xen or to run a domain.
#[derive(Debug, thiserror::Error)]
pub enum XenError {
    /// The library is missing or belongs to another release.
    #[error(
        "cannot load the Xen library: install kemari-xen for this release of Kemari and Xen ({path}: {detail})"
    )]
    Library {
        /// The library's path.
        path: PathBuf,
        /// The dynamic linker's message.
        detail: String,
    },
    /// The engine does not run in dom0.
    #[error("cannot connect to Xen: boot this host under Xen and start xenstored")]
    Unreachable(#[source] io::Error),
    /// The hypervisor rejects the library's calls.
    #[error(
        "the Xen library was not built for the running Xen {0}: install the matching kemari-xen, or reboot into the installed Xen"
    )]
    Mismatch(String),
    /// The host cannot provide these features of the running guest.
    #[error(
        "this host lacks CPU features of the Xen guest ({0}): give it the same Xen and microcode as the other host, or cold boot the guest"
    )]
    Features(String),
    /// xl failed.
    #[error("xl {command} failed: {output}")]
    Xl {
        /// The subcommand.
        command: &'static str,
        /// Its error messages.
        output: String,
    },
    /// The domain was destroyed, or its keeper was killed.
    #[error("the Xen domain {0} was destroyed outside Kemari, or its keeper process was killed")]
    Destroyed(String),
    /// The vCPUs did not stop.
    #[error("the Xen domain did not stop because an I/O request is pending: see qemu.log")]
    StopTimeout,
    /// The guest uses PV interfaces and does not follow suspend requests.
    #[error(
        "the Xen guest has not suspended itself for a checkpoint within {0} s: if it has hung, run kemari reset; otherwise boot Linux with nopv (see docs/xen.md)"
    )]
    NoSuspend(u64),
    /// The guest has memory that the layout does not cover.
    #[error(
        "the guest has moved memory to the address {0:#x}, which Kemari cannot replicate: reboot the guest without PCI reallocation"
    )]
    Address(usize),
    /// A device state has the wrong format.
    #[error(
        "the saved state of the Xen domain is malformed: install the same release of Kemari on both nodes"
    )]
    State,
    /// Role reversal was requested.
    #[error("two Xen domains cannot share their RAM")]
    SharedRam,
}
