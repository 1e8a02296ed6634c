//! A sync network with Soft-RoCE, in the host VM.
//!
//! ```text
//!  engine n1, 10.77.2.1 ── sync1 (rxe1) ══ veth ══ sync2 (rxe2) ── engine n2, 10.77.2.2
//! ```
//!
//! Soft-RoCE in Linux 6.12 works only in the initial network namespace, so both ends are there. A routing rule sends
//! their packets over the veth pair, although both addresses are local.

use netlink_sys::Socket;
use netlink_sys::protocols::NETLINK_GENERIC;
use rustix::thread::UnshareFlags;
use serde_json::Value;

use crate::common::shell::on_host;
use crate::common::{Lab, OnDrop, in_lab_with, kvm, skip};

const SET_UP: &str = r#"
    modprobe --all smc rdma_rxe
    ip addr flush dev lo to 10.77.2.0/24
    ip link add sync1 type veth peer name sync2
    for node in 1 2; do
        echo 1 >/proc/sys/net/ipv4/conf/sync$node/accept_local
        ip addr add 10.77.2.$node/24 dev sync$node
        ip link set sync$node up
        ip route add 10.77.2.$((3 - node)) dev sync$node table 10
        rdma link add rxe$node type rxe netdev sync$node
    done
    ip rule add pref 10 iif lo lookup 10
    ip rule add pref 20 lookup local
    ip rule del pref 0
    nft 'add table sync
        add counter sync over_roce
        add counter sync over_tcp
        add chain sync cut { type filter hook input priority 0; }
        add chain sync count { type filter hook input priority 1; }
        add rule sync count iifname "sync2" udp dport 4791 counter name over_roce
        add rule sync count iifname "sync2" meta l4proto tcp counter name over_tcp
        add rule sync count iifname "sync1" udp dport 4791 counter name over_roce
        add rule sync count iifname "sync1" meta l4proto tcp counter name over_tcp'
"#;

/// Heals the network first. Otherwise Soft-RoCE retransmits forever, and the host VM cannot power off.
const TEAR_DOWN: &str = "
    nft delete table sync
    ip rule add pref 0 lookup local
    ip rule del pref 10
    ip rule del pref 20
    for node in 1 2; do rdma link delete rxe$node; done
    ip link del sync1
    ip link del br0
";

/// From `linux/genetlink.h` and `linux/smc.h`.
const GENL_ID_CTRL: u16 = 16;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
const SMC_NETLINK_ADD_UEID: u8 = 10;
const SMC_NETLINK_REMOVE_UEID: u8 = 11;
const SMC_NLA_EID_TABLE_ENTRY: u16 = 1;
/// The netlink header and the generic netlink header.
const HEADER_BYTES: usize = 20;

/// Runs `test` on the Soft-RoCE network, without an enterprise ID. Skips it outside the host VM.
pub fn in_roce_lab(test: impl FnOnce(&Lab) + Send) {
    if !kvm::is_in_host_vm() {
        return skip("this test needs the host VM's kernel; run `npm run test:long -- rdma`");
    }
    in_lab_with(UnshareFlags::NEWNS, |lab| {
        on_host(SET_UP);
        let _tear_down = OnDrop(|| {
            // This fails if the test has added no ID.
            configure_smc(SMC_NETLINK_REMOVE_UEID);
            on_host(TEAR_DOWN);
        });
        test(lab);
    });
}

/// Does what `smcr ueid add` does. Soft-RoCE needs SMC-R version 2, and that needs an enterprise ID.
pub fn add_enterprise_id() {
    assert_eq!(configure_smc(SMC_NETLINK_ADD_UEID), 0);
}

/// Drops all packets silently.
pub fn cut() {
    on_host("nft add rule sync cut ip daddr 10.77.2.0/24 drop");
}

/// Drops RoCE packets, and lets TCP pass.
pub fn block_roce() {
    on_host("nft add rule sync cut udp dport 4791 drop");
}

/// Undoes [`cut`] and [`block_roce`].
pub fn heal() {
    on_host("nft flush chain sync cut");
}

/// The bytes that have crossed the network as RoCE, and as TCP.
pub fn carried_bytes() -> [u64; 2] {
    let list: Value = serde_json::from_str(&on_host("nft --json list counters")).expect("JSON");
    let items = list["nftables"].as_array().expect("a list");
    ["over_roce", "over_tcp"].map(|name| {
        let item = items.iter().find(|item| item["counter"]["name"] == name);
        (item.and_then(|item| item["counter"]["bytes"].as_u64())).expect("a counter")
    })
}

/// Returns 0, or the negated error number.
fn configure_smc(command: u8) -> i32 {
    let name = "SMC_GEN_NETLINK";
    let reply = request(
        GENL_ID_CTRL,
        CTRL_CMD_GETFAMILY,
        CTRL_ATTR_FAMILY_NAME,
        name,
    );
    let word = |at: usize| u16::from_ne_bytes([reply[at], reply[at + 1]]);
    let mut at = HEADER_BYTES;
    while word(at + 2) != CTRL_ATTR_FAMILY_ID {
        at += usize::from(word(at)).next_multiple_of(4);
    }
    let id = format!("{:32}", "KEMARI");
    let ack = request(word(at + 4), command, SMC_NLA_EID_TABLE_ENTRY, &id);
    i32::from_ne_bytes(ack[16..20].try_into().expect("four bytes"))
}

/// Sends a generic netlink request with one string attribute. Returns the first reply.
fn request(family: u16, command: u8, attribute: u16, text: &str) -> Vec<u8> {
    const REQUEST_WITH_ACK: u16 = 5;
    let attribute_bytes = 4 + text.len() + 1;
    let total = HEADER_BYTES + attribute_bytes.next_multiple_of(4);
    let mut message = [
        &u32::try_from(total).expect("a length").to_ne_bytes()[..],
        &family.to_ne_bytes(),
        &REQUEST_WITH_ACK.to_ne_bytes(),
        &[0; 8],
        &[command, 1, 0, 0],
        &(u16::try_from(attribute_bytes).expect("a length")).to_ne_bytes(),
        &attribute.to_ne_bytes(),
        text.as_bytes(),
    ]
    .concat();
    message.resize(total, 0);
    let socket = Socket::new(NETLINK_GENERIC).expect("a netlink socket");
    socket.send(&message, 0).expect("send");
    socket.recv_from_full().expect("a reply").0
}
