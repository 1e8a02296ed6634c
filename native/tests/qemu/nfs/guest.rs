//! A protected guest with its disk on the NFS export, and a client that writes to that disk.

use std::fs::File;
use std::io::{BufRead, ErrorKind, Read};
use std::mem;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::hosts::Nfs;
use crate::common::disk::{ENTRIES, ENTRY_BYTES, WriteVerifier, stored, with};
use crate::common::engine::{Engine, signal_process, spec};
use crate::common::shell::on_host;
use crate::common::{Lab, eventually, in_lab, kvm, skip, wait_timeout};

/// The writes between two faults.
const WRITES: usize = 3;

pub struct Guest<'a> {
    lab: &'a Lab,
    pub nfs: &'a Nfs,
    format: &'a str,
    /// The number of the primary's node.
    node: u8,
    primary: Engine,
    secondary: Engine,
    generation: u64,
    /// Its one connection lasts for the whole test, which proves that the guest has not rebooted.
    verifier: WriteVerifier,
}

/// Runs `test` on a protected guest, and then checks the image on the server. Skips it outside the host VM.
pub fn with_guest(version: &str, format: &str, test: impl FnOnce(&mut Guest<'_>) + Send) {
    if !kvm::is_in_host_vm() {
        return skip("this test needs the host VM's kernel; run `npm run test:long -- nfs`");
    }
    in_lab(|lab| {
        let nfs = Nfs::start(lab, version);
        let (image, bytes) = (nfs.export().join("image"), ENTRIES * ENTRY_BYTES);
        let image = image.display();
        // The server maps root to nobody.
        on_host(&format!(
            "qemu-img create -q -f {format} {image} {bytes}; chown nobody {image}; chmod 600 {image}"
        ));
        // The guest boots faster without a replica.
        let primary = start_engine(lab, &nfs, format, 1);
        primary.promote("cold", 1).expect("cold");
        let verifier = WriteVerifier::open();
        read_image(&nfs, 1);
        assert_eq!(nfs.delegations(), usize::from(version != "3"));
        let secondary = start_engine(lab, &nfs, format, 2);
        let mut guest = Guest {
            lab,
            nfs: &nfs,
            format,
            node: 1,
            primary,
            secondary,
            generation: 1,
            verifier,
        };
        guest.write_protected();
        test(&mut guest);
        guest.assert_stored();
    });
}

fn start_engine(lab: &Lab, nfs: &Nfs, format: &str, node: u8) -> Engine {
    let source = json!({"kind": "local", "path": nfs.mount(node).join("image")});
    // The agent sets `assumed_shared` for `disk_mode=auto`.
    let disk =
        json!({"source": source, "format": format, "read_only": false, "assumed_shared": true});
    Engine::start(&with(spec(lab, node), disk))
}

/// Opens the image without `O_DIRECT`, as the agent's disk check or an operator does. The node can receive a delegation.
fn read_image(nfs: &Nfs, node: u8) {
    on_host(&format!(
        "qemu-img info -U {}/image",
        nfs.mount(node).display()
    ));
}

impl Guest<'_> {
    /// See [`read_image`].
    pub fn read_image_on_primary(&self) {
        read_image(self.nfs, self.node);
    }

    /// Waits until no client holds a delegation.
    pub fn wait_recall(&self) {
        eventually("the server has recalled all delegations", || {
            (self.nfs.delegations() == 0).then_some(())
        });
    }

    /// Moves the guest by a role reversal.
    pub fn move_away(&mut self) {
        let swap = self.generation + 1;
        let demote = json!({"command": "demote", "timeout_ms": 300_000, "swap_generation": swap});
        let reply = self.primary.command(demote).expect("demote");
        assert_eq!(reply["demoted"], "swapped");
        self.promote("a move");
        self.write_protected();
    }

    /// Fails over from a primary that still has the image open and locked. That node then rejoins.
    pub fn hang_primary(&mut self) {
        signal_process(self.primary.qemu_pid(), Signal::STOP);
        self.primary.suspend();
        self.promote("a hang");
        self.secondary.signal(Signal::KILL);
        self.secondary.wait_exit();
        self.secondary = start_engine(self.lab, self.nfs, self.format, 3 - self.node);
        self.write_protected();
    }

    /// Fails over from a primary whose NFS client has gone silent. The guest stays unprotected.
    pub fn cut_power(&mut self) {
        let clients = self.nfs.clients();
        Nfs::silence(self.node);
        self.primary.signal(Signal::KILL);
        // A reader on the survivor must neither wait for the dead node, nor delay the promotion.
        let started = Instant::now();
        let mut reader = File::open(self.nfs.mount(3 - self.node).join("image")).expect("open");
        reader.read_exact(&mut [0; 512]).expect("read");
        println!("read after a power cut: {:.1?}", started.elapsed());
        self.promote("a power cut");
        assert_eq!(
            self.nfs.clients(),
            clients,
            "the failover waited for the lease"
        );
    }

    /// Stalls the server during a write.
    pub fn stall_server(&mut self, time: Duration) {
        Nfs::stall_server(|| self.assert_write_waits(time));
        self.finish_write();
    }

    /// Restarts the server during a write.
    pub fn restart_server(&mut self) {
        let nfs = self.nfs;
        nfs.restart_server(|| self.assert_write_waits(Duration::from_secs(5)));
        self.finish_write();
        nfs.wait_grace_end();
    }

    fn write_protected(&mut self) {
        self.primary.wait_state("protected");
        self.secondary.wait_state("in-sync");
        self.verifier.write(WRITES);
        self.verifier.check();
    }

    /// Promotes the secondary, and prints the time until the guest has confirmed a new write.
    fn promote(&mut self, cause: &str) {
        let started = Instant::now();
        mem::swap(&mut self.primary, &mut self.secondary);
        (self.node, self.generation) = (3 - self.node, self.generation + 1);
        self.primary.promote("hot", self.generation).expect(cause);
        self.verifier.write(1);
        println!("gap after {cause}: {:.1?}", started.elapsed());
        self.verifier.check();
    }

    /// Asserts that the guest does not confirm a write within `time`.
    fn assert_write_waits(&mut self, time: Duration) {
        let verifier = &mut self.verifier;
        verifier.request_write();
        verifier.stream.set_read_timeout(Some(time)).expect("set");
        let reply = verifier.lines.fill_buf().map_err(|error| error.kind());
        assert_eq!(reply, Err(ErrorKind::WouldBlock));
        (verifier.stream.set_read_timeout(Some(wait_timeout()))).expect("set");
    }

    /// Waits for the write of [`Self::assert_write_waits`].
    fn finish_write(&mut self) {
        let started = Instant::now();
        let reply = self.verifier.read_reply();
        println!("gap after the server's return: {:.1?}", started.elapsed());
        assert_eq!(reply, format!("note {}\n", self.verifier.confirmed));
        self.verifier.confirmed += 1;
        self.write_protected();
    }

    /// Asserts that the server's own file is intact and has every confirmed write.
    fn assert_stored(&self) {
        let (image, copy) = (
            self.nfs.export().join("image"),
            self.lab.folder().join("copy"),
        );
        let (image, format) = (image.display(), self.format);
        if format == "qcow2" {
            on_host(&format!("qemu-img check -U {image}"));
        }
        on_host(&format!(
            "qemu-img convert -U -f {format} {image} {}",
            copy.display()
        ));
        assert_eq!(stored(&copy), self.verifier.confirmed);
    }
}

impl Drop for Guest<'_> {
    /// The engine of a silenced node cannot exit until the server has answered its last requests.
    fn drop(&mut self) {
        Nfs::reconnect();
    }
}
