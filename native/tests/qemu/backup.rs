//! The change record on the sync link. `test/scenarios/operations` tests the backups themselves.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::common::disk::{store, with_disk};
use crate::common::engine::{Engine, behind_proxy, spec};
use crate::common::proxy::Proxy;
use crate::common::{Lab, eventually, in_guest_lab};

/// An engine and the path of its `disks.sock`.
struct Node(Engine, PathBuf);

fn protected_pair(lab: &Lab) -> [Node; 2] {
    let store = store(lab);
    let [second, first] = [spec(lab, 2), behind_proxy(spec(lab, 1), 1)].map(|spec| {
        let folder = Path::new(spec["runtime_dir"].as_str().expect("a path"));
        let socket = folder.join("disks.sock");
        Node(Engine::start(&with_disk(spec, &store)), socket)
    });
    first.0.promote("cold", 1).expect("cold");
    first.0.wait_state("protected");
    [first, second]
}

fn recorded(Node(_, socket): &Node) -> Value {
    let mut socket = UnixStream::connect(socket).expect("connect");
    writeln!(socket, "{}", json!({"v": 1, "id": 1, "command": "backups"})).expect("write");
    let line = BufReader::new(socket).lines().next().expect("a reply");
    serde_json::from_str::<Value>(&line.expect("read")).expect("JSON")["ok"].take()
}

fn back_up(Node(_, socket): &Node, image: &Path) {
    back_up_from(socket, &[image]);
}

/// Copies the disks of the engine with this `disks.sock`.
pub fn back_up_from(socket: &Path, images: &[&Path]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kemari-engine"));
    command
        .args(["backup", "--socket"])
        .arg(socket)
        .args(images);
    let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
    let mut child = child.expect("start the backup");
    // The end of input would cancel the backup.
    let mut input = child.stdin.take().expect("a pipe");
    writeln!(input, "capture").expect("write");
    assert!(child.wait().expect("wait").success());
}

#[test]
fn entry_made_without_a_link_reaches_the_secondary_after_it_reconnects() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let [first, second] = protected_pair(lab);
        proxy.cut();
        first.0.wait_state("frozen");
        back_up(&first, &lab.folder().join("backup"));
        assert_eq!(recorded(&second)["ids"], json!([[]]));
        proxy.heal();
        let wanted = recorded(&first);
        assert!(wanted["ids"][0][0].is_string());
        eventually("the secondary has the entry", || {
            (recorded(&second) == wanted).then_some(())
        });
    });
}
