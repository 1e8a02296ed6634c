//! The guest agent channel. Shell scripts in the guest stand in for qemu-ga.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::engine::{Engine, behind_proxy, spec};
use crate::common::pair::Pair;
use crate::common::proxy::Proxy;
use crate::common::{Lab, WAIT_TIMEOUT, eventually, in_guest_lab, shell};

fn socket(lab: &Lab, node: u8) -> PathBuf {
    lab.folder().join(format!("n{node}/guest-agent.sock"))
}

fn agent_spec(lab: &Lab, node: u8) -> Value {
    let mut spec = spec(lab, node);
    shell::add_to_cmdline(&mut spec, "kemari.shell=1 kemari.modules=virtio_console");
    spec["machine"]["devices"] = json!([
        {"driver": "virtio-serial-pci", "virtio": "legacy", "properties": {"id": "serial", "max_ports": "2"}}
    ]);
    spec["machine"]["guest_agent"] = json!({
        "socket": socket(lab, node),
        "properties": {"bus": "serial.0", "nr": "1", "name": "org.qemu.guest_agent.0"}
    });
    spec
}

/// Runs `script` in the guest, with the port as its standard input and output.
fn start_agent(script: &str) {
    let command = format!("exec 3<>/dev/vport0p1; ({script}) <&3 >&3 2>/dev/null &");
    assert_eq!(shell::run(&command), "");
}

fn connect(lab: &Lab, node: u8) -> UnixStream {
    let client = eventually("the guest agent socket", || {
        UnixStream::connect(socket(lab, node)).ok()
    });
    client
        .set_read_timeout(Some(WAIT_TIMEOUT))
        .expect("timeout");
    client
}

fn expect_reply(mut client: &UnixStream, expected: &str) {
    let mut reply = vec![0; expected.len()];
    client.read_exact(&mut reply).expect("a reply");
    assert_eq!(String::from_utf8_lossy(&reply), expected);
}

fn is_next(mut client: &UnixStream, expected: u8) -> bool {
    let mut byte = [0];
    client.read_exact(&mut byte).expect("a reply");
    byte == [expected]
}

/// Increments a counter in the guest's shell.
fn increment(mut client: &UnixStream) {
    client.write_all(b"echo $((n += 1))\n").expect("a request");
}

fn switch_over(from: &Engine, to: &Engine, generation: u64) {
    let command = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": generation});
    assert_eq!(from.command(command).expect("demote")["demoted"], "swapped");
    to.promote("hot", generation).expect("promote");
}

#[test]
fn a_reply_waits_for_its_ack_and_a_failover_repeats_nothing() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let pair = Pair::start(&behind_proxy(agent_spec(lab, 1), 1), &agent_spec(lab, 2));
        // Without other traffic, the last epoch before the failover contains the reply.
        pair.traffic.finish();
        start_agent("sh");
        assert!(!socket(lab, 2).exists());
        let mut client = connect(lab, 1);
        increment(&client);
        expect_reply(&client, "1\n");

        proxy.withhold_acks(0);
        let held = pair.first.wait_state("frozen")["held_packets"].as_u64();
        increment(&client);
        pair.first.wait_status("the reply is held", |status| {
            status["held_packets"].as_u64() > held
        });
        client
            .set_read_timeout(Some(Duration::from_secs(1)))
            .expect("timeout");
        let silence = client.read(&mut [0]).expect_err("no reply before its ack");
        assert_eq!(silence.kind(), ErrorKind::WouldBlock);
        client
            .set_read_timeout(Some(WAIT_TIMEOUT))
            .expect("timeout");
        proxy.heal();
        expect_reply(&client, "2\n");

        increment(&client);
        expect_reply(&client, "3\n");
        pair.first.kill();
        pair.second.promote("hot", 2).expect("promote");
        let client = connect(lab, 2);
        increment(&client);
        expect_reply(&client, "4\n");
    });
}

#[test]
fn large_replies_do_not_stall_the_guest_whether_or_not_a_client_reads() {
    in_guest_lab(|lab| {
        let pair = Pair::start(&agent_spec(lab, 1), &agent_spec(lab, 2));
        let send = "(echo -n :; seq 200000) >/reply; cat /reply >/dev/vport0p1; echo $?";
        assert_eq!(shell::run(send), "0", "no client");
        let client = connect(lab, 1);
        assert_eq!(shell::run(send), "0", "a stalled client");
        // The shell's answer can overtake the end of the first reply, which this client then receives.
        while !is_next(&client, b':') {}
        let lines: Vec<String> = (1..=200_000).map(|number| number.to_string()).collect();
        expect_reply(&client, &lines.join("\n"));
        pair.stop();
    });
}

#[test]
fn a_busy_channel_survives_role_reversals_and_a_failover() {
    in_guest_lab(|lab| {
        let mut pair = Pair::start(&agent_spec(lab, 1), &agent_spec(lab, 2));
        start_agent("dd bs=4096");
        for (generation, node, from, to) in [
            (2, 1, &pair.first, &pair.second),
            (3, 2, &pair.second, &pair.first),
        ] {
            let client = connect(lab, node);
            thread::scope(|scope| {
                // Both threads end when the engine disconnects the client.
                scope.spawn(|| while (&client).write_all(&[b'x'; 1000]).is_ok() {});
                expect_reply(&client, "xxxx");
                scope.spawn(|| std::io::copy(&mut &client, &mut std::io::sink()));
                switch_over(from, to, generation);
            });
            assert!(!socket(lab, node).exists());
        }
        pair.first.kill();
        pair.second.promote("hot", 4).expect("promote");
        let mut client = connect(lab, 2);
        client.write_all(b"!").expect("a request");
        let mut bytes = std::io::BufReader::new(client)
            .bytes()
            .map(|byte| byte.expect("a reply"));
        assert_eq!(bytes.find(|&byte| byte != b'x'), Some(b'!'));
        pair.traffic.wait_progress(20);
        pair.traffic.finish();
    });
}

/// Requests a shutdown from `agent`, and returns the primary after the guest has powered off.
fn shut_down(lab: &Lab, agent: &str) -> Engine {
    let pair = Pair::start(&agent_spec(lab, 1), &agent_spec(lab, 2));
    pair.traffic.finish();
    start_agent(agent);
    let _idle_client = connect(lab, 1);
    pair.first
        .command(json!({"command": "agent-shutdown"}))
        .expect("agent-shutdown");
    pair.first.wait_state("ended");
    pair.first
}

#[test]
fn the_agent_shuts_the_guest_down() {
    in_guest_lab(|lab| {
        let agent = r#"read -r sync; printf '\377{"return": %s}\n' $(echo "$sync" | tr -cd 0-9)
            read -r command; case $command in *guest-shutdown*) poweroff -f; esac"#;
        let engine = shut_down(lab, agent);
        assert_eq!(engine.log_count("the guest agent accepted"), 1);
        assert_eq!(engine.log_count("ACPI power button"), 0);
    });
}

#[test]
fn a_shutdown_falls_back_to_acpi_without_a_running_agent() {
    in_guest_lab(|lab| assert_eq!(shut_down(lab, "true").log_count("ACPI power button"), 1));
}
