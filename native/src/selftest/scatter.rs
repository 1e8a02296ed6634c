//! `kemari selftest --pause`: measures the checkpoint pause of a guest that writes all over its RAM.
//!
//! The client sets the pace: each request names the pages that have become due, and the guest writes them before it replies.
//! The guest first writes every page once. Otherwise its page tables would be empty, and a scan of them would cost nothing.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use kemari_selftest_guest::{COLD_PAGES, PageWrites};
use serde::Serialize;

use super::client::Client;
use super::engine::Engine;
use super::pair::promote;
use super::results::{Blame, Check, Outcome, quantiles};
use crate::control::messages::{Command, PromoteMode, Quantiles, State, Tracker};
use crate::limits::PAGE_BYTES;

const CHECK: Check = Check::Protection;
const PAGES_PER_S: u32 = 20_000;
/// The warm-up and the measurement each write this many pages. A slow host stops after the time limit.
const PHASE_PAGES: u32 = 10 * PAGES_PER_S;
const PHASE_TIME: Duration = Duration::from_secs(30);
/// The most pages in one request, so that a slow host still replies in time.
const REQUEST_PAGES_MAX: u16 = 2048;
/// The guest's own data lies below this page.
#[expect(clippy::cast_possible_truncation, reason = "the value is 4,096")]
const FIRST_PAGE: u32 = (COLD_PAGES / PAGE_BYTES) as u32;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// One line of the output. `src/selftest/measure-pause.ts` reads it.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
enum Line {
    Progress {
        activity: &'static str,
        done_bytes: u64,
        total_bytes: u64,
    },
    Result(Measurement),
}

#[derive(Serialize)]
struct Measurement {
    memory_mib: u32,
    vcpus: u16,
    tracker: Tracker,
    tracker_reason: Option<String>,
    /// The rate that the guest has reached.
    pages_per_s: u64,
    pause_us: Quantiles,
    reply_us: Quantiles,
}

/// Prints the progress and then the result, as one JSON object per line. `specs` are the specification files of the two engines.
///
/// # Errors
/// Fails if the test cannot be set up, or if an engine or the guest fails.
pub fn run(specs: [&Path; 2]) -> io::Result<()> {
    // The engines and each QEMU inherit the score, so the OOM killer takes them before any VM.
    fs::write("/proc/self/oom_score_adj", "1000")?;
    super::set_up(specs[0])?;
    let measurement = measure(specs).map_err(|failure| io::Error::other(failure.detail))?;
    print(&Line::Result(measurement))
}

fn measure(specs: [&Path; 2]) -> Outcome<Measurement> {
    let primary = Engine::start(specs[0])?;
    promote(&primary, PromoteMode::Cold, 1, CHECK)?;
    let machine = &primary.spec.machine;
    let end_page = u32::try_from(machine.ram_bytes() / PAGE_BYTES).blame(CHECK)?;
    let mut client = Client::open().blame(CHECK)?;
    fill(&mut client, end_page)?;
    require_written(&primary, end_page - 1)?;

    let secondary = Engine::start(specs[1])?;
    secondary.status(CHECK)?;
    let mut progress = Progress::new("syncing the replica", end_page);
    primary.await_state_with(State::Protected, CHECK, |status| {
        let percent = status.sync_progress.as_ref().map_or(0, |sync| sync.percent);
        progress.report(end_page / 100 * u32::from(percent))
    })?;

    scatter(&mut client, end_page, "warming up")?;
    primary.command(Command::RestartStatistics {}, CHECK)?;
    let (pages_per_s, replies) = scatter(&mut client, end_page, "measuring the pause")?;
    let status = primary.status(CHECK)?;
    let (State::Protected, Some(pause_us), Some(reply_us)) =
        (status.state, status.pause_us, quantiles(replies))
    else {
        return Err(CHECK.failure("the guest has lost its replica"));
    };
    Ok(Measurement {
        memory_mib: machine.memory_mib,
        vcpus: machine.vcpus,
        tracker: status.tracker,
        tracker_reason: status.tracker_reason,
        pages_per_s,
        pause_us,
        reply_us,
    })
}

/// Makes the guest write each page once.
fn fill(client: &mut Client, end_page: u32) -> Outcome {
    let mut progress = Progress::new("filling the guest's RAM", end_page);
    for first in (FIRST_PAGE..end_page).step_by(REQUEST_PAGES_MAX.into()) {
        progress.report(first)?;
        let pages = PageWrites {
            first,
            stride: 1,
            count: limited(u128::from(end_page - first)),
        };
        client.write_pages(pages, CHECK)?;
    }
    Ok(())
}

/// Checks that the guest's addresses match the layout of its RAM, which has a hole below 4 GiB.
fn require_written(primary: &Engine, page: u32) -> Outcome {
    let mut byte = [0];
    let ram = primary.ram().blame(CHECK)?;
    ram.read_exact_at(&mut byte, bytes_of(page)).blame(CHECK)?;
    if byte == [0] {
        return Err(CHECK.failure("the guest cannot reach the end of its RAM"));
    }
    Ok(())
}

/// Runs the load for one phase. Returns the pages per second, and the time of each reply.
fn scatter(
    client: &mut Client,
    end_page: u32,
    activity: &'static str,
) -> Outcome<(u64, Vec<Duration>)> {
    let mut progress = Progress::new(activity, PHASE_PAGES);
    let mut replies = Vec::new();
    let mut written = 0;
    let started = Instant::now();
    while written < PHASE_PAGES && started.elapsed() < PHASE_TIME {
        progress.report(written)?;
        let due = started.elapsed().as_micros() * u128::from(PAGES_PER_S) / 1_000_000;
        let count = limited(due.saturating_sub(written.into()));
        let pages = spread(count, end_page, client.sequence());
        let sent = Instant::now();
        client.write_pages(pages, CHECK)?;
        replies.push(sent.elapsed());
        written += u32::from(count);
    }
    let rate = u128::from(written) * 1_000_000 / started.elapsed().as_micros().max(1);
    Ok((u64::try_from(rate).unwrap_or(u64::MAX), replies))
}

/// The number of pages for one request.
fn limited(pages: u128) -> u16 {
    (u16::try_from(pages).unwrap_or(u16::MAX)).clamp(1, REQUEST_PAGES_MAX)
}

/// Places `count` pages at equal distances over all RAM. The offset differs for each `request`.
fn spread(count: u16, end_page: u32, request: u32) -> PageWrites {
    let pages = end_page - FIRST_PAGE;
    let stride = pages / u32::from(count);
    let offsets = pages - stride * u32::from(count - 1);
    // The factor is 2^32 divided by the golden ratio, which spreads consecutive numbers evenly.
    let fraction = request.wrapping_mul(0x9e37_79b9);
    let offset = ((u64::from(fraction) * u64::from(offsets)) >> 32) as u32;
    PageWrites {
        first: FIRST_PAGE + offset,
        stride,
        count,
    }
}

fn bytes_of(pages: u32) -> u64 {
    u64::from(pages) * PAGE_BYTES as u64
}

fn print(line: &Line) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(line)?)
}

/// Prints the progress of one activity at a limited rate.
struct Progress {
    activity: &'static str,
    total_pages: u32,
    due: Instant,
}

impl Progress {
    fn new(activity: &'static str, total_pages: u32) -> Self {
        Self {
            activity,
            total_pages,
            due: Instant::now(),
        }
    }

    fn report(&mut self, done_pages: u32) -> Outcome {
        if Instant::now() < self.due {
            return Ok(());
        }
        self.due = Instant::now() + PROGRESS_INTERVAL;
        let line = Line::Progress {
            activity: self.activity,
            done_bytes: bytes_of(done_pages),
            total_bytes: bytes_of(self.total_pages),
        };
        print(&line).blame(CHECK)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_requests_stay_within_ram_and_reach_every_part_of_it() {
        for memory_mib in [32, 4099, 64 << 10, 1 << 20] {
            let end_page: u32 = memory_mib << 8;
            for count in [1, 37, REQUEST_PAGES_MAX] {
                let mut parts = BTreeSet::new();
                for request in 0..256 {
                    let PageWrites { first, stride, .. } = spread(count, end_page, request);
                    for page in (0..u32::from(count)).map(|index| first + index * stride) {
                        assert!((FIRST_PAGE..end_page).contains(&page), "{page}");
                        parts.insert((page - FIRST_PAGE) / (end_page - FIRST_PAGE).div_ceil(100));
                    }
                }
                assert_eq!(parts.len(), 100, "{memory_mib} MiB, {count} pages");
            }
        }
    }
}
