//! The second stage: two engine processes protect the guest, and a client uses it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{mem, thread};

use kemari_selftest_guest::{self as firmware, COLD_PAGES, Load, SECTORS, STATUS, STATUS_BYTES};

use super::client::Client;
use super::engine::Engine;
use super::fault::Fault;
use super::results::{Blame, Check, Outcome, Results};
use super::wait::{self, ENGINE_TIMEOUT, GUEST_TIMEOUT};
use super::{disk_of, ram};
use crate::control::messages::{Command, PromoteMode, Quantiles, State, Tracker};
use crate::spec::UserLimits;

/// A slow host stops after the time limit, once it has done the minimum.
const FAILOVERS_MIN: u32 = 2;
const FAILOVERS_MAX: u32 = 8;
const FAILOVER_TIME: Duration = Duration::from_secs(8);
/// Requests to the busy guest before each change of roles.
const REQUESTS_MAX: usize = 100;
const REQUEST_TIME: Duration = Duration::from_secs(1);
/// The VGA window hides the RAM at this address, so the guest never writes it.
const HIDDEN_RAM: u64 = 0xa_1000;

struct Pair {
    primary: Engine,
    secondary: Engine,
    generation: u64,
    client: Client,
    disk: PathBuf,
    fault: Option<Fault>,
}

pub(super) fn run(specs: [&Path; 2], fault: Option<Fault>, results: &mut Results) -> Outcome {
    let check = Check::Protection;
    let primary = Engine::start(specs[0])?;
    promote(&primary, PromoteMode::Cold, 1, check)?;
    let mut client = Client::open().blame(check)?;
    client.exchange(Load::Idle, check)?;
    results.figures.unprotected_reply_us = measure_replies(&mut client)?;

    let secondary = Engine::start(specs[1])?;
    secondary.status(check)?;
    primary.await_state(State::Protected, check)?;
    primary.command(Command::RestartStatistics {}, check)?;
    results.figures.reply_us = measure_replies(&mut client)?;
    results.figures.pause_us = wait::until(GUEST_TIMEOUT, || Ok(primary.status(check)?.pause_us))?;
    results.pass(check);

    let mut pair = Pair {
        disk: disk_of(&primary.spec)
            .map(Path::to_owned)
            .unwrap_or_default(),
        primary,
        secondary,
        generation: 1,
        client,
        fault,
    };
    pair.check_output_commit()?;
    results.pass(Check::OutputCommit);
    pair.check_resync(results)?;
    pair.check_scrub(results)?;
    pair.check_switchover(results)?;
    let (started, mut failovers) = (Instant::now(), 0);
    while failovers < FAILOVERS_MIN
        || (failovers < FAILOVERS_MAX && started.elapsed() < FAILOVER_TIME)
    {
        if failovers > 0 {
            pair.secondary.restart()?;
        }
        failovers += 1;
        pair.fail_over(failovers, results)?;
    }
    results.pass_with(Check::Failover, format!("{failovers} failovers"));
    pair.check_disk(results)
}

pub(super) fn promote(
    engine: &Engine,
    mode: PromoteMode,
    generation: u64,
    check: Check,
) -> Outcome {
    let command = Command::Promote {
        mode,
        generation,
        connections: None,
    };
    engine.command(command, check).map(drop)
}

fn measure_replies(client: &mut Client) -> Outcome<Option<Quantiles>> {
    wait::measure(|| {
        let sent = Instant::now();
        client.exchange(Load::Idle, Check::Protection)?;
        Ok(Some(sent.elapsed()))
    })
}

fn has_written(ram: &File) -> io::Result<bool> {
    let mut bytes = [0; STATUS_BYTES];
    ram.read_exact_at(&mut bytes, STATUS as u64)?;
    Ok(firmware::Status::decode(&bytes).writes > 0)
}

impl Pair {
    /// A suspended secondary sends no ack. The guest then answers a request, and writes to its disk for the first time.
    fn check_output_commit(&mut self) -> Outcome {
        let check = Check::OutputCommit;
        let limits = self.primary.spec.limits;
        // The usual limit would pause the guest, on a slow host before it has any output.
        let long_epochs = Command::SetLimits {
            limits: UserLimits {
                max_epoch_age_ms: 10_000,
                ..limits
            },
        };
        self.primary.command(long_epochs, check)?;
        let ram = self.primary.ram().blame(check)?;
        self.secondary.suspend().blame(check)?;
        if self.fault == Some(Fault::EarlyOutput) {
            self.confirm_fencing(check)?;
        }
        self.client.send(Load::Writing, check)?;
        let has_output = wait::until(GUEST_TIMEOUT, || {
            // The reply precedes the first write. Each poll gives the engine time to release both.
            let has_written = has_written(&ram).blame(check)?;
            if self.client.poll(check)?.is_some() {
                return Err(check.failure("a reply reached the client without an ack"));
            }
            Ok(has_written.then_some(()))
        })?;
        has_output.ok_or_else(|| check.failure("the guest produced no output"))?;
        if fs::read(&self.disk).blame(check)? != firmware::disk() {
            return Err(check.failure("a write reached the disk without an ack"));
        }
        self.secondary.resume().blame(check)?;
        self.primary.command(Command::SetLimits { limits }, check)?;
        self.client.receive(check).map(drop)
    }

    /// Tells the primary that the suspended secondary has been fenced.
    fn confirm_fencing(&self, check: Check) -> Outcome {
        let connections = wait::until(GUEST_TIMEOUT, || {
            let peer = self.primary.status(check)?.peer;
            Ok((peer.silent || !peer.connected).then_some(peer.connections))
        })?;
        let command = Command::EnterSolo {
            generation: self.generation + 1,
            connections,
        };
        self.primary.command(command, check).map(drop)
    }

    /// Lets the guest run unprotected while the secondary is suspended. The switchover then finds a page that was missed.
    fn check_resync(&mut self, results: &mut Results) -> Outcome {
        let check = Check::Resync;
        if self.primary.status(check)?.tracker == Tracker::Compare {
            results.skip(check, "the compare tracker always sends all pages");
            return Ok(());
        }
        self.use_protected_guest(check)?;
        self.secondary.suspend().blame(check)?;
        self.confirm_fencing(check)?;
        self.generation += 1;
        self.await_rounds("the unprotected guest", check)?;
        self.secondary.resume().blame(check)?;
        self.primary.await_state(State::Protected, check)?;
        match self.primary.resync_pages() {
            Some(pages) => results.pass_with(check, format!("{pages} pages")),
            None => results.fail(check, "the primary sent all pages again"),
        }
        Ok(())
    }

    /// Runs one whole pass of the scrub while the guest writes.
    fn check_scrub(&mut self, results: &mut Results) -> Outcome {
        let check = Check::Scrub;
        self.primary.await_state(State::Protected, check)?;
        if self.fault == Some(Fault::MissedPage) {
            let replica = self.secondary.ram().blame(check)?;
            replica.write_all_at(&[0xff], HIDDEN_RAM).blame(check)?;
        }
        self.primary
            .command(Command::Scrub { bytes_per_s: 0 }, check)?;
        let ended = wait::until(ENGINE_TIMEOUT, || {
            Ok((self.primary.status(check)?.scrub).filter(|scrub| !scrub.commanded))
        })?;
        ended.ok_or_else(|| check.failure("the pass did not end"))?;
        results.pass(check);
        self.note_mismatches(results)
    }

    /// The scrub repairs each page that it finds, so no later comparison would show that page.
    fn note_mismatches(&self, results: &mut Results) -> Outcome {
        let pages = self.primary.status(Check::Scrub)?.ram_mismatches
            + self.secondary.status(Check::Scrub)?.ram_mismatches;
        if pages > 0 {
            results.fail(Check::Scrub, format!("differing pages: {pages}"));
        }
        Ok(())
    }

    /// Compares the RAM of both engines between the demotion and the promotion. The resync and all checkpoints so far have built
    /// the replica.
    fn check_switchover(&mut self, results: &mut Results) -> Outcome {
        let check = Check::Switchover;
        self.use_protected_guest(check)?;
        self.await_rounds("the protected guest", Check::Interrupts)?;
        // The files outlive the demotion, at which the primary gives up its RAM.
        let source = self.primary.ram().blame(check)?;
        let target = self.secondary.ram().blame(check)?;
        let demote = Command::Demote {
            timeout_ms: ENGINE_TIMEOUT.as_secs() * 500,
            swap_generation: None,
        };
        self.primary.command(demote, check)?;
        self.secondary.await_state(State::HandedOver, check)?;
        if self.fault == Some(Fault::MissedPage) {
            (target.write_all_at(&[0xff], COLD_PAGES as u64 + 8)).blame(check)?;
        }
        let [source, target] = [source, target].map(|file| ram::read(&file).blame(check));
        if let Some(place) = ram::describe(&ram::differing_pages(&source?, &target?)) {
            results.fail(check, format!("the replica differs {place}"));
        }
        self.promote_secondary(check)?;
        self.await_rounds("the moved guest", Check::Interrupts)?;
        results.pass(check);
        Ok(())
    }

    /// Kills the primary while a request is under way. Each failover does so at another point of the checkpoint.
    fn fail_over(&mut self, number: u32, results: &mut Results) -> Outcome {
        let check = Check::Failover;
        self.use_protected_guest(check)?;
        self.note_mismatches(results)?;
        let sent = Instant::now();
        self.client.exchange(Load::Writing, check)?;
        let round_trip = sent.elapsed();
        self.client.send(Load::Writing, check)?;
        thread::sleep(round_trip * number / FAILOVERS_MAX);
        self.primary.kill();
        if self.fault == Some(Fault::LostWrite) {
            let garbage = vec![0xff; firmware::disk().len()];
            let disk = File::options().write(true).open(&self.disk);
            (disk.and_then(|disk| disk.write_all_at(&garbage, 0))).blame(check)?;
        }
        self.promote_secondary(check)?;
        self.client.receive(check)?;
        self.await_rounds(&format!("after failover {number}, the guest"), check)
    }

    /// Waits until the guest has read every sector again.
    fn check_disk(&mut self, results: &mut Results) -> Outcome {
        let check = Check::Disk;
        let wanted = self.client.exchange(Load::Writing, check)?.writes + SECTORS + 1;
        let status = wait::until(ENGINE_TIMEOUT, || {
            let status = self.client.exchange(Load::Writing, check)?;
            Ok((status.writes >= wanted).then_some(status))
        })?;
        let status = status.ok_or_else(|| check.failure("the guest has stopped writing"))?;
        let (bad, writes) = (status.bad_reads, status.writes);
        if bad > 0 {
            results.fail(check, format!("{bad} reads did not return the last write"));
        }
        results.pass_with(check, format!("{writes} writes"));
        Ok(())
    }

    fn use_protected_guest(&mut self, check: Check) -> Outcome {
        self.primary.await_state(State::Protected, check)?;
        let started = Instant::now();
        for _ in (0..REQUESTS_MAX).take_while(|_| started.elapsed() < REQUEST_TIME) {
            self.client.exchange(Load::Writing, check)?;
        }
        Ok(())
    }

    fn promote_secondary(&mut self, check: Check) -> Outcome {
        self.generation += 1;
        mem::swap(&mut self.primary, &mut self.secondary);
        promote(&self.primary, PromoteMode::Hot, self.generation, check)
    }

    fn await_rounds(&mut self, subject: &str, check: Check) -> Outcome {
        let status = || self.client.exchange(Load::Writing, check);
        wait::rounds(subject, status, |_| check).map(drop)
    }
}
