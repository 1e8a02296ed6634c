//! References and early writes. Bulk I/O crosses the link once, and its data survives each fault.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::disk::{store, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, proxied_spec, signal_process};
use crate::common::proxy::Proxy;
use crate::common::random::Random;
use crate::common::shell::{add_to_cmdline, on_host, run};
use crate::common::{Lab, eventually, in_guest_lab};

/// The disk starts with this many files of random data. The guest writes behind them.
const FILES: usize = 8;
const FILE_BYTES: usize = 8 << 20;

/// Each round scans, copies and writes a file, and prints the checksum of each result. The direct write is shifted by one byte, so
/// that its blocks equal no earlier ones.
const LOAD: &str = "exec 2>&1
copy() { dd status=none \"$@\"; }
sum() { copy if=/dev/vda bs=1M count=8 skip=$1 iflag=direct | md5sum; }
while true; do for file in 0 1 2 3 4 5 6 7; do
  copy if=/dev/vda of=/pool bs=4M count=2 skip=$((file * 2)) iflag=direct
  copy if=/dev/vda of=/dev/vda bs=128k count=64 skip=$((file * 64)) seek=512 conv=fsync
  { echo; cat /pool; } | copy of=/dev/vda bs=1M count=8 seek=72 iflag=fullblock oflag=direct
  [ \"$(sum 72)\" = \"$({ echo; cat /pool; } | head -c 8388608 | md5sum)\" ] || echo the direct write is wrong
  echo $(md5sum </pool) $(sum 64)
done; done
";

#[derive(Clone, Copy, PartialEq)]
enum Disk {
    Raw,
    Qcow2,
    Shared,
}

/// Two nodes. The first engine is the primary.
struct Cluster {
    specs: [Value; 2],
    images: [PathBuf; 2],
    engines: [Engine; 2],
    proxies: [Proxy; 2],
    checksums: Vec<String>,
    generation: u64,
}

/// The workers bring the sender thread with them.
fn start(spec: &Value) -> Engine {
    Engine::start_with(spec, &[("KEMARI_WORKERS", "2")])
}

impl Cluster {
    fn start(lab: &Lab, disk: Disk) -> Self {
        let (data, bytes) = (lab.folder().join("data"), FILES * FILE_BYTES);
        let data = data.display();
        on_host(&format!(
            "head -c {bytes} /dev/urandom >'{data}'; truncate -s 80M '{data}'"
        ));
        let checksums = (0..FILES).map(|file| {
            on_host(&format!(
                "dd if='{data}' bs=8M skip={file} count=1 | md5sum"
            ))
        });
        let format = if disk == Disk::Qcow2 { "qcow2" } else { "raw" };
        let [first, second] = [1, 2].map(|node| {
            let mut spec = proxied_spec(lab, node);
            add_to_cmdline(&mut spec, "kemari.shell=1");
            spec["machine"]["memory_mib"] = json!(192);
            let (mut spec, image) = match disk {
                Disk::Shared => (with_disk(spec, &store(lab)), store(lab)),
                _ => with_replicated_disk(spec, lab, node),
            };
            spec["machine"]["disks"][0]["format"] = json!(format);
            on_host(&format!(
                "qemu-img convert -O {format} '{data}' '{}'",
                image.display()
            ));
            (spec, image)
        });
        let (specs, images) = ([first.0, second.0], [first.1, second.1]);
        let (proxies, engines) = ([1, 2].map(Proxy::before), specs.each_ref().map(start));
        engines[0].promote("cold", 1).expect("cold");
        engines[0].wait_state("protected");
        run("true");
        Self {
            specs,
            images,
            engines,
            proxies,
            checksums: checksums.collect(),
            generation: 1,
        }
    }

    fn cut_link(&self) {
        self.proxies.iter().for_each(Proxy::cut);
        self.engines[0].wait_state("frozen");
        self.proxies.iter().for_each(Proxy::heal);
        self.engines[0].wait_state("protected");
    }

    /// Moves the guest by a switchover or a failover, and protects it again.
    fn move_guest(mut self, is_planned: bool) -> Self {
        let [primary, secondary] = self.engines;
        assert_eq!(
            primary.log_count("reference") + secondary.log_count("reference"),
            0
        );
        self.generation += 1;
        let former = if is_planned {
            let demoted = primary.command(json!({"command": "demote", "timeout_ms": 60_000}));
            assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
            secondary.wait_state("handed-over");
            Some(primary)
        } else {
            primary.kill();
            None
        };
        secondary.promote("hot", self.generation).expect("hot");
        self.engines = [secondary, former.unwrap_or_else(|| start(&self.specs[0]))];
        self.specs.reverse();
        self.images.reverse();
        self.engines[0].wait_state("protected");
        self
    }

    /// Ends the load, and compares the RAM and the disks of both nodes.
    fn finish(self, load: Load) {
        drop(load);
        assert_eq!(self.engines[0].verify_memory(), 0);
        let [one, other] = self.images.each_ref().map(|image| image.display());
        eventually("both disks are equal", || {
            let compared = on_host(&format!("qemu-img compare -U '{one}' '{other}' || true"));
            compared.contains("identical").then_some(())
        });
        assert_eq!(self.engines[1].log_count("reference"), 0);
    }

    /// The bytes of the checkpoints while the guest runs `command`, for each byte of a file.
    #[expect(clippy::cast_precision_loss, reason = "a few MiB")]
    fn bytes_ratio(&self, command: &str) -> f64 {
        let sent = || {
            // The engine publishes its counters every 100 ms.
            run("sleep 0.3");
            self.engines[0].status()["checkpoint_bytes"]
                .as_f64()
                .expect("a count")
        };
        let before = sent();
        assert_eq!(run(command), "");
        (sent() - before) / FILE_BYTES as f64
    }

    /// The references and the secondary's reads while the guest runs `command`, in blocks.
    fn references(&self, command: &str) -> [u64; 2] {
        let counts = || {
            run("sleep 0.3");
            let counts = &self.engines[0].status()["totals"]["references"];
            ["sent", "read_blocks"].map(|name| counts[name].as_u64().expect("a count"))
        };
        let before = counts();
        assert_eq!(run(command), "");
        let after = counts();
        [after[0] - before[0], after[1] - before[1]]
    }
}

/// The guest's loop over the files.
struct Load {
    lines: BufReader<TcpStream>,
    checksums: Vec<String>,
    round: usize,
    random: Random,
}

impl Load {
    fn start(cluster: &Cluster) -> Self {
        let mut stream = connect(7001);
        stream.write_all(LOAD.as_bytes()).expect("start the load");
        let (lines, checksums) = (BufReader::new(stream), cluster.checksums.clone());
        Self {
            lines,
            checksums,
            round: 0,
            random: Random::new(),
        }
    }

    /// Checks the next round, and returns at a random point of a later one.
    fn check(&mut self) {
        let (mut line, checksum) = (String::new(), &self.checksums[self.round % FILES][..32]);
        self.lines.read_line(&mut line).expect("a round ends");
        assert_eq!(
            line,
            format!("{checksum} - {checksum} -\n"),
            "round {}",
            self.round
        );
        self.round += 1;
        thread::sleep(Duration::from_millis(self.random.below(800) as u64));
    }

    /// Checks the rounds that have ended and the one that is running.
    fn catch_up(&mut self) {
        self.check();
        while !self.lines.buffer().is_empty() {
            self.check();
        }
        self.check();
    }
}

fn survives_each_fault(disk: Disk) {
    in_guest_lab(|lab| {
        let mut cluster = Cluster::start(lab, disk);
        let mut load = Load::start(&cluster);
        load.check();
        for is_planned in [false, true, false] {
            cluster.cut_link();
            load.catch_up();
            cluster = cluster.move_guest(is_planned);
            load.catch_up();
        }
        cluster.finish(load);
    });
}

#[test]
fn load_on_a_replicated_disk_survives_link_cuts_moves_and_failovers() {
    survives_each_fault(Disk::Raw);
}

#[test]
fn load_on_a_shared_disk_survives_link_cuts_moves_and_failovers() {
    survives_each_fault(Disk::Shared);
}

#[test]
fn scans_and_writes_of_known_blocks_become_references() {
    in_guest_lab(|lab| {
        let cluster = Cluster::start(lab, Disk::Raw);
        // On a busy machine, the secondary can be late for one scan.
        let scan = |file| {
            format!(
                "dd status=none if=/dev/vda of=/pool bs=1M count=8 skip={} iflag=direct",
                8 * file
            )
        };
        let scans: Vec<_> = (0..FILES)
            .map(|file| cluster.bytes_ratio(&scan(file)))
            .collect();
        assert!(scans.iter().any(|ratio| *ratio < 0.3), "{scans:?}");

        assert!(cluster.bytes_ratio("head -c 8388608 /dev/urandom >/new") > 0.99);
        let write = "dd status=none if=/new of=/dev/vda bs=1M seek=64 conv=fsync";
        let ratio = cluster.bytes_ratio(write);
        assert!(ratio < 0.3, "{ratio}");
    });
}

#[test]
fn the_secondary_skips_the_reads_into_a_reused_buffer() {
    in_guest_lab(|lab| {
        let cluster = Cluster::start(lab, Disk::Raw);
        // A slow guest must also fill its buffer many times in each epoch.
        let mut limits = cluster.specs[0]["limits"].clone();
        limits["max_epoch_age_ms"] = json!(2000);
        limits["idle_epoch_age_ms"] = json!(2000);
        (cluster.engines[0].command(json!({"command": "set-limits", "limits": limits})))
            .expect("set-limits");
        let backup = "dd status=none if=/dev/vda of=/dev/null bs=1M count=64 iflag=direct";
        let [_, read] = cluster.references(&[backup; 4].join("; "));
        let blocks = (4 * FILES * FILE_BYTES / 4096) as u64;
        assert!(read > 0 && read < blocks / 4, "{read} of {blocks}");
    });
}

#[test]
fn references_can_be_turned_off_and_on() {
    in_guest_lab(|lab| {
        let cluster = Cluster::start(lab, Disk::Raw);
        let copy = "dd status=none if=/dev/vda of=/pool bs=1M count=8 iflag=direct; \
                    dd status=none if=/pool of=/dev/vda bs=1M seek=64 conv=fsync";
        for is_on in [true, false, true] {
            let change = json!({"command": "configure", "tuning": {"references": is_on}});
            cluster.engines[0].command(change).expect("configure");
            let counts = cluster.references(copy);
            assert_eq!(counts.map(|count| count > 0), [is_on; 2], "{counts:?}");
        }
        assert_eq!(cluster.engines[0].verify_memory(), 0);
        assert_eq!(cluster.engines[0].status()["peer"]["connections"], 1);
    });
}

#[test]
fn corrupted_disk_replica_causes_only_misses() {
    in_guest_lab(|lab| {
        let mut cluster = Cluster::start(lab, Disk::Raw);
        let files = &fs::read(&cluster.images[1]).expect("the replica")[..FILES * FILE_BYTES];
        let replica = File::options()
            .write(true)
            .open(&cluster.images[1])
            .expect("the replica");
        for at in (0..files.len()).step_by(3 * 4096 + 1) {
            (replica.write_all_at(&[!files[at]], at as u64)).expect("corrupt a block");
        }
        let mut load = Load::start(&cluster);
        load.catch_up();
        assert_eq!(cluster.engines[0].verify_memory(), 0);
        assert_eq!(cluster.engines[0].status()["peer"]["connections"], 1);

        replica.write_all_at(files, 0).expect("repair the replica");
        cluster = cluster.move_guest(false);
        load.catch_up();
        cluster.finish(load);
    });
}

/// The secondary's storage daemon runs only in short turns, so its reads are slow and its writes lag.
#[test]
fn slow_qcow2_replica_causes_only_misses() {
    in_guest_lab(|lab| {
        let mut cluster = Cluster::start(lab, Disk::Qcow2);
        let mut load = Load::start(&cluster);
        load.check();
        let daemon = on_host(&format!(
            "pgrep -P {} qemu-storage",
            cluster.engines[1].pid()
        ));
        let daemon = daemon.trim().parse().expect("one daemon");
        thread::scope(|scope| {
            let checks = scope.spawn(|| load.catch_up());
            while !checks.is_finished() {
                for (signal, time_ms) in [(Signal::STOP, 90), (Signal::CONT, 20)] {
                    signal_process(daemon, signal);
                    thread::sleep(Duration::from_millis(time_ms));
                }
            }
        });
        assert_eq!(cluster.engines[0].status()["peer"]["connections"], 1);
        cluster = cluster.move_guest(false);
        load.catch_up();
        cluster.finish(load);
    });
}
