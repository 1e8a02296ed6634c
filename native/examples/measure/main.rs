//! Benchmarks that run without an engine: the minimum checkpoint pause, the dirty-page scan of a large guest, and the
//! tracker's CPU time for a busy or a large guest.
//!
//! For each line of standard input, the program prints one JSON object with times in microseconds.

mod collect;
mod floor;
mod scan;
mod tracker;
mod vcpu;

use std::collections::BTreeMap;
use std::error::Error;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::report;
use rustix::time::{ClockId, clock_gettime};
use serde_json::{Value, json};

const GIB_PAGES: usize = (1 << 30) / PAGE_BYTES;

#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    what: Benchmark,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Runs a guest and performs only stop, save and cont for each output.
    Floor {
        /// Engine specification file.
        #[arg(long)]
        spec: PathBuf,
    },
    /// Scans memory that has few dirty pages.
    Scan {
        /// Memory size in GiB.
        #[arg(long)]
        gib: usize,
        /// Pages that are written before each scan.
        #[arg(long)]
        hot: usize,
        /// Scans per round.
        #[arg(long)]
        scans: usize,
    },
    /// Tracks a busy writer with each strategy, and with the kernel's mechanism alone.
    Tracker {
        /// Memory size in GiB.
        #[arg(long)]
        gib: NonZeroUsize,
    },
    /// Collects the pages that a KVM vCPU writes all over its RAM.
    Collect {
        #[arg(long)]
        tracker: collect::Source,
        /// Memory size in GiB.
        #[arg(long)]
        gib: NonZeroUsize,
        /// Written pages per second.
        #[arg(long)]
        rate: usize,
        /// The preload library.
        #[arg(long)]
        preload: PathBuf,
    },
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().what {
        Benchmark::Floor { spec } => floor::Floor::begin(&spec).and_then(floor::Floor::run),
        Benchmark::Scan { gib, hot, scans } => {
            scan::Scan::begin(gib, hot).and_then(|scan| scan.run(scans))
        }
        Benchmark::Tracker { gib } => tracker::run(gib.get()),
        Benchmark::Collect {
            tracker,
            gib,
            rate,
            preload,
        } => collect::run(tracker, gib.get(), rate, &preload),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", report::chain(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}

type Outcome<T> = Result<T, Box<dyn Error>>;

/// The CPU time of all threads.
fn cpu_time() -> Outcome<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// Total and per-phase timings of one round, in microseconds.
#[derive(Default)]
struct Times {
    whole_us: Vec<u64>,
    parts_us: BTreeMap<&'static str, Vec<u64>>,
}

impl Times {
    /// Prints the quantiles as one JSON line.
    fn print(self) {
        let parts: BTreeMap<_, _> = (self.parts_us.into_iter())
            .map(|(name, times)| (name, quantiles(times)))
            .collect();
        println!(
            "{}",
            json!({"whole": quantiles(self.whole_us), "parts": parts})
        );
    }
}

fn quantiles(mut times_us: Vec<u64>) -> Value {
    times_us.sort_unstable();
    let at = |percent: usize| {
        let index = times_us.len() * percent / 100;
        times_us.get(index.min(times_us.len().saturating_sub(1)))
    };
    json!({"p50_us": at(50), "p99_us": at(99)})
}
