//! No buffer outgrows the memory of its node. A cgroup gives one engine little room.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::common::cgroup::Cgroup;
use crate::common::client::connect;
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::pair::{has_used_base, run_unprotected};
use crate::common::proxy::Proxy;
use crate::common::{in_guest_lab, skip};

const NO_CGROUP: &str = "needs a memory cgroup without swap";
const REFUSAL: &str = "the secondary has too little memory";

/// One connection to the guest's synthetic writer.
struct Writer(BufReader<TcpStream>);

impl Writer {
    fn send(&mut self, line: &str) {
        writeln!(self.0.get_mut(), "{line}").expect("send a command");
    }

    fn reply(&mut self) -> String {
        let mut reply = String::new();
        self.0.read_line(&mut reply).expect("read the reply");
        assert!(!reply.is_empty() && !reply.contains("-1"), "{reply}");
        reply
    }

    fn ask(&mut self, line: &str) -> String {
        self.send(line);
        self.reply()
    }
}

/// Starts a protected guest with a pool of `pool_mib`.
fn protect(mut specs: [Value; 2], pool_mib: u64) -> (Engine, Engine, Writer) {
    for spec in &mut specs {
        spec["machine"]["memory_mib"] = json!(128 + pool_mib);
        spec["limits"]["ack_timeout_ms"] = json!(10_000);
    }
    let first = Engine::start(&specs[0]);
    first.promote("cold", 1).expect("cold boot");
    let mut writer = Writer(BufReader::new(connect(7000)));
    writer.ask(&format!("pool {pool_mib}"));
    let second = Engine::start(&specs[1]);
    first.wait_state("protected");
    (first, second, writer)
}

/// Lets the guest dirty 256 MiB without a link.
fn fill_an_epoch(first: &Engine, proxy: &Proxy, writer: &mut Writer) {
    proxy.cut();
    first.wait_state("frozen");
    writer.send("sweep 288 0");
    first.wait_status("the epoch is full", |it| it["paused_for"] == "epoch");
    writer.send("rest");
    proxy.heal();
}

/// Waits until the secondary has refused such a checkpoint.
fn outgrow_the_secondary(first: &Engine, second: &Engine, proxy: &Proxy, writer: &mut Writer) {
    fill_an_epoch(first, proxy, writer);
    let status = first.wait_error(REFUSAL);
    assert_eq!(status["last_error_cause"]["code"], "peer-memory");
    assert_eq!(second.status()["state"], "in-sync");
}

#[test]
fn secondary_resyncs_if_the_checkpoint_after_an_outage_does_not_fit() {
    let (Some(cgroup), Some(roomy)) = (Cgroup::create(128), Cgroup::create(1024)) else {
        return skip(NO_CGROUP);
    };
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let (first, second, mut writer) = protect([proxied_spec(lab, 1), spec(lab, 2)], 288);
        cgroup.add(second.pid());

        // The supervisor enters solo mode, and the resync sends only the changed pages.
        outgrow_the_secondary(&first, &second, &proxy, &mut writer);
        // The secondary limits the rate of its reports, so it may not report the next refusal.
        second.wait_error(REFUSAL);
        run_unprotected(&first, 2);
        let _replies = [writer.reply(), writer.reply()];
        first.wait_state("protected");
        assert!(has_used_base(&first));

        // The pair also recovers without a supervisor.
        outgrow_the_secondary(&first, &second, &proxy, &mut writer);
        first.wait_state("protected");
        let _replies = [writer.reply(), writer.reply()];

        // The remedy is to free memory. The checkpoint then needs no resync.
        roomy.add(second.pid());
        let syncs = first.log_count("starting initial sync");
        fill_an_epoch(&first, &proxy, &mut writer);
        let _replies = [writer.reply(), writer.reply()];
        assert_eq!(first.log_count("starting initial sync"), syncs);

        first.kill();
        second.promote("hot", 3).expect("failover");
        assert_eq!(writer.ask("verify").trim(), "verify 1");
    });
}

#[test]
fn staging_area_leaves_its_reserve_when_a_large_epoch_follows_a_small_one() {
    let Some(cgroup) = Cgroup::create(300) else {
        return skip(NO_CGROUP);
    };
    in_guest_lab(|lab| {
        let specs = [1, 2].map(|node| {
            let mut spec = spec(lab, node);
            spec["limits"]["max_epoch_bytes"] = json!(512 << 20);
            spec["limits"]["max_epoch_age_ms"] = json!(500);
            spec
        });
        let (first, _second, mut writer) = protect(specs, 400);
        cgroup.add(first.pid());
        let before_kib = first.private_kib();
        writer.ask("touch 400 2048");
        writer.ask("touch 400 40000");
        writer.ask("touch 400 40000");
        let grown_mib = first.private_kib().saturating_sub(before_kib) >> 10;
        // 44 MiB are spare. The send queue and the encoder need some more.
        assert!(grown_mib < 80, "the engine has grown by {grown_mib} MiB");
        assert_eq!(first.status()["state"], "protected");
        assert_eq!(writer.ask("verify").trim(), "verify 1");
    });
}
