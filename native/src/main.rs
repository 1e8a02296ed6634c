//! `kemari-engine`: one per resource and node, child of `kemari supervise`.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use kemari_engine::console::client::{self, Ending};
use kemari_engine::guest::qemu::{offline_merge, probe};
use kemari_engine::guest::tpm;
use kemari_engine::guest::xen::keeper;
use kemari_engine::support::report;
use kemari_engine::{backup, disk, run, selftest};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

/// Replicates a running QEMU guest to a second host and buffers its output until each checkpoint is acknowledged.
#[derive(Parser)]
#[command(
    version,
    about,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Exit codes: 0 stopped on request, 2 invalid specification, 3 host resource missing or in use, 4 guest lost, 70 internal error."
)]
struct Arguments {
    /// The specification written by `kemari supervise`.
    #[arg(long, value_name = "FILE", required = true)]
    spec: Option<PathBuf>,
    /// How much to log: error, warn, info, debug, trace.
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log_level: tracing::level_filters::LevelFilter,
    /// Reject replicas up to this generation, which this node has reported to the cluster as outdated.
    #[arg(long, value_name = "GENERATION", default_value_t = 0)]
    outdated_through: u64,
    /// Reject a primary below this generation, until the command accept-generations changes the range.
    #[arg(long, value_name = "GENERATION", default_value_t = 0)]
    accept_first: u64,
    /// Reject a primary above this generation, until the command accept-generations changes the range.
    #[arg(long, value_name = "GENERATION", default_value_t = u64::MAX)]
    accept_last: u64,
    #[command(subcommand)]
    tool: Option<Tool>,
}

#[derive(Subcommand)]
enum Tool {
    /// Connect the terminal to a serial console, for `kemari console`. Exits with 4 if the other end disconnects.
    Console {
        /// The console socket of the QEMU that runs the guest.
        #[arg(long, value_name = "FILE")]
        socket: PathBuf,
    },
    /// Copy the disks of a running engine, for `kemari backup`. Exits with 1 on failure.
    Backup {
        /// The engine's disks.sock.
        #[arg(long, value_name = "FILE")]
        socket: PathBuf,
        /// Bytes to read per second; 0 means no limit.
        #[arg(long, value_name = "BYTES", default_value_t = 0)]
        rate: u64,
        /// Write only the changes of one disk, to an existing qcow2 overlay.
        #[arg(long, value_name = "JSON", value_parser = |text: &str| serde_json::from_str::<backup::Overlay>(text))]
        overlay: Vec<backup::Overlay>,
        /// The images to create, one for each disk.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Convert a state directory of swtpm to a TPM state file, for the first start. Modifies the directory.
    ImportTpm {
        /// A copy of the directory.
        directory: PathBuf,
        /// The file to create.
        file: PathBuf,
    },
    /// Convert a TPM state file to a state directory of swtpm, for `kemari export-tpm`.
    ExportTpm {
        /// The TPM state file.
        file: PathBuf,
        /// An empty directory.
        directory: PathBuf,
    },
    /// Merge the failover journal of a stopped VM, for `kemari merge-journal`. Exits with 1 on failure.
    MergeJournal {
        /// The journal.
        path: PathBuf,
    },
    /// Print the storage identity of an image or a device, for `kemari invalidate` and `kemari restore`.
    Identify {
        /// The image or the device.
        path: PathBuf,
    },
    /// Describe the dirty bitmaps in a state directory, for the agent. Prints one JSON array.
    Copies {
        /// The state directory of a VM.
        directory: PathBuf,
    },
    /// Declare a replicated disk inconsistent, for `kemari invalidate`.
    Invalidate {
        /// The dirty bitmap.
        bitmap: PathBuf,
    },
    /// Declare a replicated disk the newest copy, for `kemari restore`.
    MarkRestored {
        /// The dirty bitmap.
        bitmap: PathBuf,
        /// The label of the restored disk.
        label: String,
        /// The highest sync point of any other copy.
        #[arg(long, value_name = "POINT")]
        above: u64,
    },
    /// Check the disks and describe the machine without starting it, for `kemari adopt`. Prints one JSON object.
    Probe {
        /// The specification.
        spec: PathBuf,
    },
    /// Print how two machines differ, for `kemari adopt`. Reads a JSON array of two outputs of `probe`.
    CompareProbes,
    /// Test this host with two engines and a guest of its own, for `kemari selftest`. Prints one JSON object.
    Selftest {
        /// The specification of the first engine. Its firmware and its first disk must not exist yet.
        first: PathBuf,
        /// The specification of the second engine.
        second: PathBuf,
        /// Use the tracker that a guest with this much RAM would get.
        #[arg(long, value_name = "MIB")]
        vm_mib: usize,
        /// Cause a fault that the test must detect.
        #[arg(long, value_name = "FAULT")]
        inject: Option<selftest::Fault>,
    },
    /// Measure the pause under scattered writes, for `kemari selftest --pause`. Prints one JSON object per line.
    MeasurePause {
        /// The specification of the first engine. Its firmware and its first disk must not exist yet.
        first: PathBuf,
        /// The specification of the second engine.
        second: PathBuf,
    },
}

fn print_copies(directory: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let copies = serde_json::to_string(&disk::describe_copies(directory)?)?;
    Ok(writeln!(std::io::stdout(), "{copies}")?)
}

fn run_tool(tool: Tool) -> ExitCode {
    let outcome = match tool {
        Tool::Backup {
            socket,
            rate,
            overlay,
            files,
        } => backup::run(&socket, &files, &overlay, rate)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::ImportTpm { directory, file } => tpm::import(&directory, &file)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::ExportTpm { file, directory } => tpm::export(&file, &directory)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::MergeJournal { path } => offline_merge::run(&path)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&*error)),
        Tool::Identify { path } => disk::identity_of(&path)
            .and_then(|identity| writeln!(std::io::stdout(), "{identity}"))
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| format!("failed to identify {}: {error}", path.display())),
        Tool::Copies { directory } => print_copies(&directory)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&*error)),
        Tool::Invalidate { bitmap } => disk::invalidate(&bitmap)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::MarkRestored {
            bitmap,
            label,
            above,
        } => disk::mark_restored(&bitmap, &label, above)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::Probe { spec } => probe::run(&spec)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&*error)),
        Tool::CompareProbes => probe::compare()
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&*error)),
        Tool::Selftest {
            first,
            second,
            vm_mib,
            inject,
        } => selftest::run([&first, &second], vm_mib.saturating_mul(1 << 20), inject)
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::MeasurePause { first, second } => selftest::scatter::run([&first, &second])
            .map(|()| ExitCode::SUCCESS)
            .map_err(|error| report::chain(&error)),
        Tool::Console { socket } => match client::attach(&socket) {
            Ok(Ending::Left) => Ok(ExitCode::SUCCESS),
            Ok(Ending::Disconnected) => Ok(ExitCode::from(4)),
            Err(error) => Err(format!(
                "failed to use the console {}: {error}",
                socket.display()
            )),
        },
    };
    outcome.unwrap_or_else(|message| {
        let _ = writeln!(std::io::stderr(), "{message}");
        ExitCode::FAILURE
    })
}

fn main() -> ExitCode {
    if let Some(code) = keeper::run_if_started_by_xl() {
        return code;
    }
    let arguments = Arguments::parse();
    if let Some(tool) = arguments.tool {
        return run_tool(tool);
    }
    let spec = arguments.spec.expect("required without a subcommand");
    let (level, handle) = reload::Layer::new(arguments.log_level);
    let lines = tracing_subscriber::fmt::layer()
        .json()
        .flatten_event(true)
        .with_current_span(false)
        .with_target(false)
        // Ignore log write errors such as ENOSPC. Reporting one on stderr would fail too and terminate the guest.
        .log_internal_errors(false)
        .with_writer(std::io::stderr);
    tracing_subscriber::registry()
        .with(level)
        .with(lines)
        .init();
    let set_log_level = move |level| {
        // This fails only if the subscriber has been dropped.
        let _ = handle.reload(level);
    };
    let accepted = arguments.accept_first..=arguments.accept_last;
    match run::engine(
        &spec,
        arguments.outdated_through,
        accepted,
        Box::new(set_log_level),
    ) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The supervisor uses the last line on stderr as the exit reason.
            tracing::error!(code = error.code(), "{}", report::chain(&error));
            ExitCode::from(error.exit_code())
        }
    }
}
