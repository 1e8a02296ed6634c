//! A guest that runs `stress-ng --vm --verify` goes through resyncs, moves and failovers. The guest checks its own RAM, and a
//! scrub compares the replica with it before each change of roles.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::engine::{Engine, proxied_spec};
use crate::common::kvm::is_in_host_vm;
use crate::common::pair::{has_used_base, run_unprotected};
use crate::common::proxy::Proxy;
use crate::common::shell::{add_to_cmdline, run};
use crate::common::{Lab, image, in_guest_lab};

pub const VCPUS: usize = 2;

#[test]
fn ram_stays_intact_under_tcg() {
    in_guest_lab(|lab| {
        run_scenario(lab, |spec| spec["machine"]["accel"] = json!("tcg"), || ());
    });
}

/// `configure` changes the specification of each node. `check_guest` runs after each event.
pub fn run_scenario(lab: &Lab, configure: fn(&mut Value), check_guest: fn()) {
    let image = image("KEMARI_TEST_GUEST_STRESS", "guest-stress");
    let [one, two] = [1, 2].map(|node| {
        let mut spec = proxied_spec(lab, node);
        spec["machine"]["initrd"] = json!(image.join("initrd.gz"));
        spec["machine"]["memory_mib"] = json!(192);
        spec["machine"]["vcpus"] = json!(VCPUS);
        add_to_cmdline(&mut spec, "kemari.shell=1");
        configure(&mut spec);
        spec
    });
    let proxies = [Proxy::before(1), Proxy::before(2)];
    // The guest boots faster without a replica.
    let first = Engine::start(&one);
    first.promote("cold", 1).expect("cold start");
    let stress = Stress::start();
    let work_after = |event: &str| {
        println!("verifying the guest after: {event}");
        stress.wait_progress();
        check_guest();
    };
    let compare_after = |event: &str, primary: &Engine| {
        primary.wait_state("protected");
        work_after(event);
        assert_eq!(primary.verify_memory(), 0, "differing pages after: {event}");
    };
    work_after("boot");

    // In the second round, the primary is a promoted replica. A round takes several minutes in the host VM.
    let rounds: usize = if is_in_host_vm() { 1 } else { 2 };
    for generation in [2_u64, 5].into_iter().take(rounds) {
        let second = Engine::start(&two);
        compare_after("initial sync", &first);

        proxies[1].cut();
        run_unprotected(&first, generation);
        work_after("loss of the link");
        proxies[1].heal();
        compare_after("resync", &first);
        assert!(has_used_base(&first));

        let demote =
            json!({"command": "demote", "timeout_ms": 600_000, "swap_generation": generation + 1});
        assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
        second.wait_state("handed-over");
        second.promote("hot", generation + 1).expect("move");
        compare_after("move", &second);

        second.kill();
        first.promote("hot", generation + 2).expect("failover");
        work_after("failover");
    }
    stress.finish();
    first.stop();
}

/// stress-ng in the guest. One TCP connection carries its output through all events.
struct Stress {
    output: BufReader<TcpStream>,
    pid: u32,
}

impl Stress {
    fn start() -> Self {
        // With --oomable, stress-ng does not replace a worker that the kernel has killed.
        let script = format!(
            "exec 2>&1; /usr/bin/stress-ng --vm {VCPUS} --vm-bytes 8M --verify --oomable --metrics-brief & \
             echo $!; wait $!; echo exit code $?; exit\n"
        );
        let mut stream = connect(7001);
        stream.write_all(script.as_bytes()).expect("send a command");
        let (mut output, mut line) = (BufReader::new(stream), String::new());
        output.read_line(&mut line).expect("read the process ID");
        let pid = line.trim().parse().expect(&line);
        Self { output, pid }
    }

    /// Waits until the guest has used another second of CPU time in user mode.
    fn wait_progress(&self) {
        let script = format!(
            "read _ start _ </proc/stat
             while kill -0 {} && read _ now _ </proc/stat && [ $((now - start)) -lt 100 ]; do busybox usleep 500000; done",
            self.pid
        );
        assert_eq!(run(&script), "", "stress-ng has ended");
    }

    /// The workers report their errors when they end.
    fn finish(mut self) {
        assert_eq!(run(&format!("kill -INT {}", self.pid)), "");
        let mut report = String::new();
        self.output.read_to_string(&mut report).expect("the report");
        println!("{report}");
        assert!(report.contains("] successful run completed") && report.ends_with("exit code 0\n"));
        assert!(!report.contains("fail:") && !report.contains("error:"));
        let (_, metrics) = report.split_once("] vm  ").expect("a row of metrics");
        let operations = metrics
            .split_whitespace()
            .next()
            .and_then(|word| word.parse::<u64>().ok());
        assert!(operations > Some(0), "the workers have done nothing");
        assert_eq!(
            run("busybox dmesg | busybox grep -E 'BUG|Oops|segfault|traps:|Out of memory'"),
            ""
        );
    }
}
