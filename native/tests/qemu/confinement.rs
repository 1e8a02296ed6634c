//! QEMU and `qemu-storage-daemon` run without privileges, with files that only root may access.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::disk::{ENTRIES, ENTRY_BYTES, WriteVerifier, with_disk};
use crate::common::engine::{Engine, signal_process, spec, wait_gone};
use crate::common::screen::Screen;
use crate::common::{Lab, eventually, in_guest_lab};
use rustix::process::Signal;
use serde_json::{Value, json};

fn restrict(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("chmod");
}

/// Creates a qcow2 image with a backing file.
fn image(lab: &Lab) -> PathBuf {
    let (base, image) = (lab.folder().join("base"), lab.folder().join("image"));
    fs::write(&base, vec![0; ENTRIES * ENTRY_BYTES]).expect("write the backing file");
    let mut create = Command::new("qemu-img");
    create.args(["create", "-q", "-f", "qcow2", "-F", "raw", "-b"]);
    let created = create.args([&base, &image]).status();
    assert!(created.expect("qemu-img").success());
    restrict(&base, 0o600);
    restrict(&image, 0o600);
    image
}

fn root_only_spec(lab: &Lab, node: u8, image: &Path) -> Value {
    let mut spec = with_disk(spec(lab, node), image);
    let machine = &mut spec["machine"];
    machine["disks"][0]["format"] = json!("qcow2");
    let medium = lab.folder().join("medium");
    fs::write(&medium, vec![0; 1 << 20]).expect("write the CD-ROM image");
    restrict(&medium, 0o600);
    machine["cdroms"] = json!([{"bus": "ide", "medium": medium}]);
    machine["video"] =
        json!({"memory_mib": 16, "firmware": "/usr/share/seabios/vgabios-stdvga.bin"});
    machine["vnc"] = json!({"address": "127.0.0.1", "port": 5900});
    for field in ["firmware", "kernel", "initrd"] {
        let copy = lab.folder().join(format!("{field}-{node}"));
        fs::copy(machine[field].as_str().expect("a path"), &copy).expect("copy");
        restrict(&copy, 0o600);
        machine[field] = json!(copy);
    }
    spec
}

fn entries(folder: impl AsRef<Path>) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("list a directory");
    entries.flatten().map(|entry| entry.path()).collect()
}

fn storage_daemon(engine: &Engine) -> u32 {
    let folder = format!("/proc/{}/task", engine.pid());
    let children = entries(folder).into_iter();
    let lists = children.filter_map(|task| fs::read_to_string(task.join("children")).ok());
    let pids = lists.collect::<Vec<_>>().join(" ");
    let is_daemon = |pid: &&str| {
        let name = fs::read_to_string(format!("/proc/{pid}/comm"));
        name.is_ok_and(|name| name.starts_with("qemu-storage"))
    };
    let pid = pids.split_whitespace().find(is_daemon);
    pid.expect("a storage daemon").parse().expect("a PID")
}

/// Asserts that no thread of `pid` has privileges, an `io_uring` or a way to name a file of the host. Returns the process's
/// user ID.
fn assert_confined(pid: u32) -> String {
    let mut ids = BTreeSet::new();
    for task in entries(format!("/proc/{pid}/task")) {
        // Worker threads come and go.
        let Ok(status) = fs::read_to_string(task.join("status")) else {
            continue;
        };
        let field = |name: &str| {
            let value = status.lines().find_map(|line| line.strip_prefix(name));
            value.expect(name).trim()
        };
        for name in ["Uid:", "Gid:"] {
            ids.extend(field(name).split_whitespace().map(str::to_owned));
        }
        for name in ["CapPrm:", "CapEff:", "CapBnd:", "CapAmb:"] {
            assert_eq!(field(name), "0000000000000000", "{name} in {status}");
        }
        assert_eq!((field("Groups:"), field("NoNewPrivs:")), ("", "1"));
    }
    let descriptors = PathBuf::from(format!("/proc/{pid}/fd"));
    for link in ["root", "cwd"] {
        let target = fs::read_link(format!("/proc/{pid}/{link}")).expect("readlink");
        assert_eq!(target, descriptors);
    }
    for descriptor in entries(descriptors) {
        let path = descriptor.display();
        assert!(!descriptor.is_dir(), "{path} leads out of the root");
        let target = fs::read_link(&descriptor).unwrap_or_default();
        let is_ring = target.to_string_lossy().contains("io_uring");
        assert!(!is_ring, "{path} bypasses the network filter");
    }
    assert_eq!(ids.len(), 1, "{ids:?}");
    let id = ids.pop_first().expect("an ID");
    assert_ne!(id, "0");
    id
}

#[test]
fn processes_are_unprivileged_and_die_with_the_engine() {
    in_guest_lab(|lab| {
        restrict(lab.folder(), 0o700);
        let image = image(lab);
        let [first, second] = [1, 2].map(|node| Engine::start(&root_only_spec(lab, node, &image)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut verifier = WriteVerifier::open();
        verifier.write(5);
        assert!(first.console().contains("Linux version"));

        let children = [first.qemu_pid(), storage_daemon(&first)];
        let pids = children.into_iter().chain([second.qemu_pid()]);
        let ids: BTreeSet<String> = pids.map(assert_confined).collect();
        assert_eq!(ids.len(), 3, "each process has its own user: {ids:?}");

        // A stopped process cannot notice that its sockets have closed. Only the parent-death signal ends it.
        for pid in children {
            signal_process(pid, Signal::STOP);
        }
        first.kill();
        children.into_iter().for_each(wait_gone);

        second.promote("hot", 2).expect("hot");
        verifier.write(5);
        verifier.check();
        assert_confined(storage_daemon(&second));
        // The VNC server starts after QEMU has dropped its privileges.
        let display = "127.0.0.1:5900".parse().expect("an address");
        eventually("a VNC screen", || Screen::capture(display));
    });
}
