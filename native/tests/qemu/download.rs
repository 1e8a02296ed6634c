//! A checkpoint omits the data of a download. The download still waits for each ack, and survives a failover and a switchover.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use rustix::io::ioctl_fionread;
use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::engine::{Engine, behind_proxy, pc_spec, spec};
use crate::common::pair::Pair;
use crate::common::proxy::Proxy;
use crate::common::shell::{add_to_cmdline, on_host, run};
use crate::common::{Lab, eventually, in_guest_lab};

/// A prime, so that lost or repeated segments cannot add up to whole files.
const FILE_BYTES: usize = 2_000_003;
/// More than `Sizes::bulk_bytes`, with room for the headers and for the replies of another connection.
const HELD_BYTES: u64 = 80 << 10;

/// Receives one file of random data again and again, on one connection.
struct Download {
    stream: TcpStream,
    /// The bytes read so far. Each read holds the lock.
    read: Arc<Mutex<usize>>,
    /// Returns the first copy of the file, after it has compared all later ones with it.
    reader: JoinHandle<Vec<u8>>,
}

impl Download {
    fn start() -> Self {
        let (mut stream, read) = (connect(7001), Arc::new(Mutex::new(0)));
        (stream.write_all(b"while cat /file; do :; done\n")).expect("start the download");
        let (mut reading, count) = (stream.try_clone().expect("clone"), Arc::clone(&read));
        let reader = thread::spawn(move || {
            let (mut file, mut chunk, mut position) = (Vec::new(), vec![0; 1 << 16], 0);
            while reading.peek(&mut [0]).is_ok_and(|length| length > 0) {
                let mut count = count.lock().expect("lock");
                let length = reading.read(&mut chunk).expect("read");
                *count += length;
                drop(count);
                for &byte in &chunk[..length] {
                    if position < FILE_BYTES {
                        file.push(byte);
                    }
                    assert!(
                        byte == file[position % FILE_BYTES],
                        "byte {position} is wrong"
                    );
                    position += 1;
                }
            }
            file
        });
        Self {
            stream,
            read,
            reader,
        }
    }

    /// The bytes that have arrived, including the unread ones.
    fn received(&self) -> usize {
        let read = self.read.lock().expect("lock");
        *read + usize::try_from(ioctl_fionread(&self.stream).expect("FIONREAD")).expect("fits")
    }

    fn wait_progress(&self, more: usize) {
        let goal = self.received() + more;
        eventually("the download continues on the same connection", || {
            assert!(!self.reader.is_finished(), "the download has failed");
            (self.received() >= goal).then_some(())
        });
    }

    /// Disconnects, and returns the checksum of every copy of the file.
    fn finish(self, lab: &Lab) -> String {
        self.stream.shutdown(Shutdown::Both).expect("disconnect");
        let path = lab.folder().join("download");
        fs::write(&path, self.reader.join().expect("every byte is right")).expect("write");
        on_host(&format!("md5sum <'{}'", path.display()))
    }
}

#[test]
fn virtio_download_survives_a_failover_and_a_switchover() {
    in_guest_lab(|lab| download_survives(lab, |node| spec(lab, node)));
}

/// QEMU segments the packets of this NIC, so the engine sees none above the MTU.
#[test]
fn e1000_download_survives_a_failover_and_a_switchover() {
    in_guest_lab(|lab| {
        download_survives(lab, |node| {
            let mut spec = pc_spec(lab, node);
            spec["machine"]["interfaces"][0]["model"] = json!("e1000");
            spec
        });
    });
}

fn download_survives(lab: &Lab, spec: impl Fn(u8) -> Value) {
    let spec = |node| {
        let mut spec = spec(node);
        add_to_cmdline(&mut spec, "kemari.shell=1");
        // The proxy can parse only uncompressed output frames.
        spec["tuning"]["compression"] = json!("off");
        spec
    };
    let proxy = Proxy::before(2);
    let Pair {
        first,
        second,
        mut traffic,
    } = Pair::start(&behind_proxy(spec(1), 1), &spec(2));
    let checksum = run(&format!(
        "head -c {FILE_BYTES} /dev/urandom >/file; md5sum </file"
    ));
    let download = Download::start();
    download.wait_progress(3 * FILE_BYTES);

    // A whole window of the download goes into one checkpoint. The secondary applies it, but the primary never releases it.
    proxy.cut();
    first.wait_status("a window of the download is buffered", |status| {
        status["state"] == "frozen" && status["held_bytes"].as_u64() > Some(HELD_BYTES)
    });
    proxy.withhold_acks(0);
    let received = download.received();
    proxy.allow_connections();
    eventually("the secondary has the checkpoint", || {
        (proxy.withheld() > 0).then_some(())
    });
    first.kill();
    assert_eq!(download.received(), received, "data left before its ack");
    let carried = proxy.withheld_outputs();
    let data_bytes: usize = (carried.iter().map(Vec::len).filter(|bytes| *bytes > 1000)).sum();
    assert!(
        data_bytes < 72 << 10,
        "the link carried {data_bytes} bytes of the download"
    );

    second.promote("hot", 2).expect("hot");
    let promoted_at = Instant::now();
    download.wait_progress(1);
    println!("the download continued after {:?}", promoted_at.elapsed());
    download.wait_progress(2 * FILE_BYTES);
    traffic.wait_progress(20);

    let first = Engine::start(&spec(1));
    second.wait_state("protected");
    download.wait_progress(FILE_BYTES);
    let demoted = second.command(json!({"command": "demote", "timeout_ms": 60_000}));
    assert_eq!(demoted.expect("demote")["demoted"], "handed-over");
    first.wait_state("handed-over");
    first.promote("hot", 3).expect("promote");
    download.wait_progress(2 * FILE_BYTES);
    traffic.wait_progress(20);

    assert_eq!(download.finish(lab).trim(), checksum);
    traffic.finish();
}
