//! The resync of sparse disks. Reading or charging their holes would take hours at the rate limit of these tests.

use std::fs::File;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::disk::with;
use crate::common::engine::{Engine, spec};
use crate::common::{Lab, OnDrop, eventually, in_guest_lab};
use kemari_engine::sys::process::spawn_bound;
use serde_json::{Value, json};

const SIZE: &str = "400G";
/// Each offset has 1 MiB of data.
const OFFSETS: [&str; 3] = ["0", "100G", "399G"];

fn run(program: &str, arguments: &[&str], image: &Path) {
    let output = Command::new(program).args(arguments).arg(image).output();
    let output = output.expect("run the program");
    assert!(output.status.success(), "{program}: {output:?}");
}

/// Creates the image of `node`. Only the first one has data.
fn image(lab: &Lab, node: u8, format: &str) -> PathBuf {
    let path = lab.folder().join(format!("sparse-{node}"));
    let size = format!("size={SIZE}");
    run("qemu-img", &["create", "-f", format, "-o", &size], &path);
    for offset in OFFSETS.iter().filter(|_| node == 1) {
        let write = format!("write -P 7 {offset} 1M");
        run("qemu-io", &["-f", format, "-c", &write], &path);
    }
    File::open(&path)
        .and_then(|file| file.sync_all())
        .expect("flush");
    path
}

/// Protects a guest with the disk that `source` gives for each image, and checks the second copy.
fn resync(lab: &Lab, format: &str, mut source: impl FnMut(u8, &Path) -> Value) {
    let images = [1, 2].map(|node| image(lab, node, format));
    let [first, second] = [1, 2].map(|node| {
        let disk = json!({
            "source": source(node, &images[usize::from(node) - 1]),
            "format": format,
            "read_only": false,
            "serial": "sparse",
            "marks": lab.folder().join(format!("{node}.marks")),
        });
        let mut spec = with(spec(lab, node), disk);
        spec["tuning"]["resync_mib_per_s"] = json!(32);
        Engine::start(&spec)
    });
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    // The first checkpoint's output leaves only after the secondary has stored the resync.
    crate::common::client::Traffic::start().wait_progress(1);
    assert_eq!(first.log_count("guest disk writes exceed"), 0);
    for offset in OFFSETS {
        let read = format!("read -P 7 {offset} 1M");
        run(
            "qemu-io",
            &["-r", "-U", "-f", format, "-c", &read],
            &images[1],
        );
    }
    drop((first, second));
}

#[test]
fn resync_skips_the_holes_of_a_raw_file() {
    in_guest_lab(|lab| resync(lab, "raw", |_, path| json!({"kind": "local", "path": path})));
}

#[test]
fn resync_skips_the_unallocated_clusters_of_a_qcow2_image() {
    in_guest_lab(|lab| {
        resync(
            lab,
            "qcow2",
            |_, path| json!({"kind": "local", "path": path}),
        );
    });
}

#[test]
fn resync_skips_the_holes_of_an_nbd_export() {
    in_guest_lab(|lab| {
        let mut servers = Vec::new();
        resync(lab, "raw", |node, path| {
            let port = 10_808 + u16::from(node);
            let mut server = Command::new("nbdkit");
            server.args(["-f", "--ipaddr", "127.0.0.1", "--port", &port.to_string()]);
            server.arg("file").arg(path);
            let mut server = spawn_bound(server, &[]).expect("nbdkit");
            servers.push(OnDrop(move || {
                server.kill().expect("kill the server");
                server.wait().expect("ended");
            }));
            eventually("nbdkit listens", || {
                TcpStream::connect(("127.0.0.1", port)).ok()
            });
            json!({"kind": "nbd", "host": "127.0.0.1", "port": port, "export": ""})
        });
    });
}
