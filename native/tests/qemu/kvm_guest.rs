//! The core guarantees for a Linux guest under KVM, with default tuning.
//!
//! Booting is slow in the host VM, so each guest goes through every event. [`Engine::promote`] checks that KVM runs it.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::client::{Traffic, guest_command};
use crate::common::clock::{GuestClocks, Reading};
use crate::common::disk::{WriteVerifier, store, stored, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, behind_proxy, pc_spec, proxied_spec};
use crate::common::eventually;
use crate::common::kvm::{assert_runs_under_kvm, in_kvm_guest_lab};
use crate::common::layout::with_virt_install_devices;
use crate::common::pair::{has_used_base, run_unprotected};
use crate::common::proxy::Proxy;
use crate::common::ram::switch_over_with_equal_ram;
use crate::common::shell::add_to_cmdline;
use crate::common::sniffer::Sniffer;
use crate::output_commit::acks_are_withheld;

/// Allowed difference between the time that passes in the guest and on the host.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(250);

#[test]
fn one_vcpu_with_a_shared_disk() {
    in_kvm_guest_lab(|lab| {
        let disk = store(lab);
        let specs = [1, 2].map(|node| {
            let mut spec = with_disk(proxied_spec(lab, node), &disk);
            // The proxy can parse only uncompressed output frames.
            spec["tuning"]["compression"] = json!("off");
            spec
        });
        let mut scenario = Scenario::boot(specs, [disk.clone(), disk], 1);
        scenario.withhold_acks();
        scenario.resync();
        scenario.move_and_reboot();
    });
}

#[test]
fn two_vcpus_with_a_replicated_disk_and_the_devices_of_virt_install() {
    in_kvm_guest_lab(|lab| {
        let [(first, first_disk), (second, second_disk)] = [1, 2].map(|node| {
            let spec = behind_proxy(pc_spec(lab, node), node);
            let (spec, disk) = with_replicated_disk(spec, lab, node);
            (with_virt_install_devices(spec), disk)
        });
        let mut scenario = Scenario::boot([first, second], [first_disk, second_disk], 2);
        scenario.resync();
        scenario.move_and_reboot();
    });
}

/// Two nodes and the clients of their guest. Node 1 is the primary between the steps.
struct Scenario {
    engines: [Engine; 2],
    proxies: [Proxy; 2],
    disks: [PathBuf; 2],
    vcpus: usize,
    clients: Clients,
}

impl Scenario {
    fn boot(mut specs: [Value; 2], disks: [PathBuf; 2], vcpus: usize) -> Self {
        for spec in &mut specs {
            spec["machine"]["accel"] = json!("kvm");
            spec["machine"]["vcpus"] = json!(vcpus);
            add_to_cmdline(spec, "kemari.clock=1");
        }
        let proxies = [Proxy::before(1), Proxy::before(2)];
        // The guest boots faster without a replica. Both engines start first, because the guest's clock service keeps a
        // CPU busy.
        proxies[1].cut();
        let [first, second] = specs.each_ref().map(Engine::start);
        first.promote("cold", 1).expect("cold start");
        let mut clients = Clients::connect();
        assert_runs_under_kvm(&first, vcpus);
        clients.verify("boot", &disks[..1]);

        proxies[1].heal();
        first.wait_state("protected");
        clients.verify("initial sync", &disks);
        Self {
            engines: [first, second],
            proxies,
            disks,
            vcpus,
            clients,
        }
    }

    /// Checks output commit on an epoch that contains output.
    fn withhold_acks(&mut self) {
        let ([first, second], sniffer) = (&self.engines, Sniffer::new());
        second.take_events();
        let traffic = &mut self.clients.traffic;
        let had_output = (0..10).any(|more| {
            acks_are_withheld(first, second, &self.proxies[1], &sniffer, traffic, more)
        });
        assert!(had_output, "no withheld epoch contained output");
        self.clients.verify("withheld acks", &self.disks);
    }

    /// The next switchover compares the RAM.
    fn resync(&mut self) {
        self.proxies[1].cut();
        run_unprotected(&self.engines[0], 2);
        self.clients.verify("loss of the link", &self.disks[..1]);
        self.proxies[1].heal();
        self.engines[0].wait_state("protected");
        assert!(has_used_base(&self.engines[0]));
        self.clients.verify("resync", &self.disks);
    }

    fn move_and_reboot(self) {
        let ([first, second], mut clients) = (self.engines, self.clients);

        // The comparison includes the pages that KVM writes itself: pvclock, steal time and PV EOI.
        let used_pages = switch_over_with_equal_ram(&first, &second, &self.proxies[1], 3);
        assert!(used_pages > 1000, "only {used_pages} pages are in use");
        second.wait_state("protected");
        clients.verify("switchover with equal RAM", &self.disks);

        let demote = json!({"command": "demote", "timeout_ms": 600_000, "swap_generation": 4});
        let demoted = second.command(demote).expect("demote");
        assert_eq!(demoted["demoted"], "swapped");
        first.wait_state("handed-over");
        first.promote("hot", 4).expect("role reversal");
        clients.verify("role reversal", &self.disks);

        // TCP retransmits the pending write request if necessary.
        clients.writes.request_write();
        first.kill();
        second.promote("hot", 5).expect("failover");
        assert_runs_under_kvm(&second, self.vcpus);
        let expected = format!("note {}\n", clients.writes.confirmed);
        assert_eq!(clients.writes.read_reply(), expected);
        clients.writes.confirmed += 1;
        clients.verify("failover", &self.disks[1..]);
        clients.traffic.finish();

        let boots = || second.console().matches("READY").count();
        let before = boots();
        guest_command("reboot", false);
        eventually("the guest reboots", || (boots() > before).then_some(()));
        let mut rebooted = Clients::connect();
        rebooted.writes.confirmed = clients.writes.confirmed;
        rebooted.verify("reboot after promotion", &self.disks[1..]);
        rebooted.traffic.finish();
        second.stop();
    }
}

/// Connections that must survive every event but the reboot.
pub struct Clients {
    pub traffic: Traffic,
    writes: WriteVerifier,
    clocks: GuestClocks,
    last_reading: Reading,
}

impl Clients {
    pub fn connect() -> Self {
        let (traffic, mut clocks) = (Traffic::start(), GuestClocks::watch());
        Self {
            traffic,
            writes: WriteVerifier::open(),
            last_reading: clocks.read(),
            clocks,
        }
    }

    /// Asserts that `event` has lost no reply, no confirmed write on any of `disks` and no time.
    pub fn verify(&mut self, event: &str, disks: &[PathBuf]) {
        println!("verifying the guest after: {event}");
        self.traffic.wait_progress(8);
        self.writes.write(3);
        self.writes.check();
        for disk in disks {
            assert_eq!(stored(disk), self.writes.confirmed, "{}", disk.display());
        }
        let reading = self.clocks.read();
        // Only KVM offers this clocksource.
        assert_eq!(reading.clocksource, "kvm-clock");
        let elapsed = reading.since(&self.last_reading);
        elapsed.assert_kept_up(CLOCK_TOLERANCE);
        self.last_reading = reading;
    }
}
