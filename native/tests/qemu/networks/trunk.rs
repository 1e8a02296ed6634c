//! The VLAN checks that Linux bridges and Open vSwitch share.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::frames::{BROADCAST, Frame, GUEST, PEER, TestPort, announcement, plain, tagged};
use crate::common::client::{Traffic, connect, connect_at};
use crate::common::engine::{Engine, pc_spec, wait_gone};
use crate::common::shell::{self, add_to_cmdline};
use crate::common::sniffer::Sniffer;
use crate::common::{Lab, eventually};

/// Stands for a frame without a tag.
const NONE: u16 = 0;
const TAGS: [u16; 5] = [NONE, 1, 40, 20, 30];

/// A mode of a port, and the pairs of a VLAN and the tag that the guest sends or receives on it.
struct Mode {
    vlan: Value,
    sends: &'static [(u16, u16)],
    receives: &'static [(u16, u16)],
}

fn with_tag(tag: u16, frame: Frame) -> Frame {
    if tag == NONE {
        frame
    } else {
        tagged(tag, &frame)
    }
}

/// Checks each mode of a port. `base` has the settings that every port of `bridge` needs.
pub fn check_modes(lab: &Lab, bridge: &str, base: &Value) {
    let open = |name, vlan: &Value| {
        let mut settings = base.clone();
        settings["vlan"] = vlan.clone();
        TestPort::open(lab, name, Some(bridge), &settings)
    };
    let modes = [
        Mode {
            vlan: json!({"tagged": [], "native": 20}),
            sends: &[(20, NONE)],
            receives: &[(20, NONE)],
        },
        Mode {
            vlan: json!({"tagged": [20, 30]}),
            sends: &[(20, 20), (30, 30)],
            receives: &[(20, 20), (30, 30)],
        },
        Mode {
            vlan: json!({"tagged": [30], "native": 20}),
            sends: &[(20, NONE), (30, 30)],
            receives: &[(20, NONE), (30, 30)],
        },
        Mode {
            vlan: json!({"tagged": [20, 30], "native": 20}),
            sends: &[(20, NONE), (20, 20), (30, 30)],
            receives: &[(20, 20), (30, 30)],
        },
    ];
    for Mode {
        vlan,
        sends,
        receives,
    } in modes
    {
        println!("{vlan}");
        let wire = open("wire", &json!({"tagged": TAGS[1..]}));
        let guest = open("guest", &vlan);
        // The payload records the original tag.
        let frame = |from, tag: u16| plain(from, BROADCAST, &tag.to_be_bytes());
        let sent = TAGS.map(|tag| with_tag(tag, frame(PEER, tag)));
        let expected = receives
            .iter()
            .map(|&(vlan, tag)| with_tag(tag, frame(PEER, vlan)));
        wire.assert_delivers(&guest, &sent, &expected.collect::<Vec<_>>());

        // The two kinds of bridge differ on a frame that has the tag of an untagged VLAN.
        let tags = TAGS
            .into_iter()
            .filter(|&tag| !receives.contains(&(tag, NONE)));
        let mut sent: Vec<Frame> = tags.map(|tag| with_tag(tag, frame(GUEST, tag))).collect();
        let mut expected: Vec<Frame> = (sends.iter())
            .map(|&(vlan, tag)| tagged(vlan, &frame(GUEST, tag)))
            .collect();
        sent.push(announcement(GUEST));
        expected.extend(
            receives
                .iter()
                .map(|&(vlan, _)| tagged(vlan, &announcement(GUEST))),
        );
        guest.assert_delivers(&wire, &sent, &expected);
    }
}

pub fn assert_echoes(stream: &TcpStream, text: &str) {
    let (mut writer, mut answer) = (stream, String::new());
    writeln!(writer, "{text}").expect("send");
    BufReader::new(stream)
        .read_line(&mut answer)
        .expect("an echo");
    assert_eq!(answer.trim_end(), text);
}

/// Unlike virtio, this model cannot ask the guest to announce itself.
pub fn e1000(machine: &mut Value) {
    machine["interfaces"][0]["model"] = json!("e1000");
}

/// Fails a guest over from `bridges[0]` to `bridges[1]`, which an upstream switch connects. The client must have
/// 10.77.3.254 on the native VLAN of `port`, and 10.77.30.254 and `fd00:30::1` on VLAN 30.
pub fn check_failover(lab: &Lab, bridges: [&str; 2], port: &Value, hardware: fn(&mut Value)) {
    /// The record "mode is exclude" for the solicited-node group of the guest. It appears only in an answer to a query.
    const RECORD: [u8; 20] = [
        2, 0, 0, 0, 0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0, 0, 0x10,
    ];
    let specs = [1, 2].map(|node| {
        let mut spec = pc_spec(lab, node);
        add_to_cmdline(&mut spec, "kemari.shell=1 kemari.modules=8021q");
        hardware(&mut spec["machine"]);
        let interface = &mut spec["machine"]["interfaces"][0];
        (interface["bridge"], interface["port"]) =
            (json!(bridges[usize::from(node) - 1]), port.clone());
        spec
    });
    // In the host VM, checkpoints would lengthen the boot by minutes.
    let first = Engine::start(&specs[0]);
    first.promote("cold", 1).expect("cold");
    drop(connect(7000));
    let second = Engine::start(&specs[1]);
    first.wait_state("protected");
    let mut traffic = Traffic::start();
    traffic.wait_progress(50);
    let output = shell::run(
        "busybox ip link add link eth0 name v30 type vlan id 30
         echo 0 >/proc/sys/net/ipv6/conf/v30/accept_dad
         busybox ip link set v30 up
         busybox ip addr add 10.77.30.10/24 dev v30
         busybox ip addr add fd00:30::10/64 dev v30
         busybox nc -ll -p 7002 -e /bin/busybox cat </dev/null >/dev/null 2>&1 &",
    );
    assert_eq!(output, "");
    // These connections are idle during the failover, so only an announcement redirects their VLAN.
    let idle = ["10.77.30.10", "[fd00:30::10]"].map(|address| connect_at(address, 7002));
    for stream in &idle {
        assert_echoes(stream, "before");
    }
    let orphan = first.qemu_pid();
    first.kill();
    wait_gone(orphan);
    let sniffer = Sniffer::new();
    second.promote("hot", 2).expect("hot");
    traffic.wait_progress(50);
    for stream in &idle {
        assert_echoes(stream, "after");
    }
    eventually("the guest reports its IPv6 group", || {
        let has_record = |frame: &Frame| frame.windows(RECORD.len()).any(|part| part == RECORD);
        sniffer.take_frames().iter().any(has_record).then_some(())
    });
    traffic.finish();
}
