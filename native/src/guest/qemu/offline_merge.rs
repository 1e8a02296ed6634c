//! `kemari-engine merge-journal`: merges the failover journal of a stopped VM.
//!
//! The process reads one line with a specification that has only the shared disks. It prints the journal's status as a line of
//! JSON several times a second. At the end of its standard input, it completes the current batch and exits.

use std::error::Error;
use std::io::{self, Write};
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::disk::Storage;
use crate::guest::stores;
use crate::support::wake::Wake;

const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// Merges the journal at `path`. No other host may write to its disks.
///
/// # Errors
/// Fails if a disk is missing, or if the journal does not fit the disks. A failed write is retried.
pub fn run(path: &Path) -> Result<(), Box<dyn Error>> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    let disks = stores::disks(&serde_json::from_str(&line)?, &[], Wake::new()?)?;
    let input = thread::Builder::new().spawn(|| io::copy(&mut io::stdin(), &mut io::sink()))?;
    let journal = disks.recover_journal(path)?;
    journal.start_merge();
    while disks.has_journal() && !input.is_finished() {
        writeln!(
            io::stdout(),
            "{}",
            serde_json::to_string(&journal.status())?
        )?;
        thread::sleep(REPORT_INTERVAL);
    }
    Ok(())
}
