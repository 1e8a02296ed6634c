//! The TPM, with swtpm. The guest unlocks a LUKS volume with a key that only its TPM holds; see `test/guests/tpm/luks`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use kemari_engine::guest::tpm::{export, import};
use kemari_engine::limits::TPM_FILE_BYTES;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::disk::{store, with, with_disk};
use crate::common::engine::{Engine, behind_proxy, signal_process, tpm_spec, wait_gone};
use crate::common::lifecycle::{cold_boot, kill, protect, reboot};
use crate::common::proxy::Proxy;
use crate::common::shell::add_to_cmdline;
use crate::common::{Lab, eventually, in_guest_lab};

/// One TCP connection to the guest's shell.
struct Session(BufReader<TcpStream>);

impl Session {
    fn open() -> Self {
        Self(BufReader::new(connect(7001)))
    }

    fn send(&mut self, command: &str) {
        writeln!(self.0.get_mut(), "{{ {command}; }} 2>&1; echo @end").expect("send");
    }

    fn receive(&mut self) -> String {
        let mut output = String::new();
        while !output.ends_with("@end\n") {
            let length = self.0.read_line(&mut output).expect("receive");
            assert!(length > 0, "the connection closed after {output:?}");
        }
        output.trim_end_matches("@end\n").trim().to_owned()
    }

    fn run(&mut self, command: &str) -> String {
        self.send(command);
        self.receive()
    }

    fn create_volume(&mut self) {
        let output = self.run("/bin/luks create && /bin/luks write plaintext");
        assert_eq!(output, "created\nwritten");
    }

    fn note(&mut self, text: &str) {
        assert_eq!(self.run(&format!("/bin/luks note {text}")), "noted");
    }

    /// Checks that the volume unlocks and that the TPM holds `note`.
    fn assert_unlocks(&mut self, note: &str) {
        let output = self.run("/bin/luks read; /bin/luks noted");
        assert_eq!(output, format!("plaintext\n{note}"));
    }
}

fn blank_file(lab: &Lab, name: &str) -> PathBuf {
    let path = lab.folder().join(name);
    fs::write(&path, vec![0; TPM_FILE_BYTES]).expect("create a TPM state file");
    path
}

fn shared(path: &Path, model: &str) -> Value {
    json!({"source": {"kind": "local", "path": path}, "format": "raw", "read_only": false, "bus": model})
}

fn replicated(path: &Path, model: &str) -> Value {
    let mut disk = shared(path, model);
    disk["marks"] = json!(path.with_extension("marks"));
    disk
}

fn spec(lab: &Lab, node: u8, volume: &Path, tpm: Value) -> Value {
    let mut spec = with(with_disk(tpm_spec(lab, node), volume), tpm);
    add_to_cmdline(&mut spec, "kemari.shell=1 kemari.modules=dm-crypt,xts,ecb");
    spec["machine"]["memory_mib"] = json!(256);
    spec
}

/// Gives the machine virt-install's 14 root ports. QEMU then saves the TPM only after the engine has captured the RAM.
fn with_root_ports(mut spec: Value) -> Value {
    let ports = (0..14).map(|number| {
        let (chassis, slot) = ((number + 1).to_string(), format!("{:#x}", 0x10 + number));
        json!({"driver": "pcie-root-port", "properties": {"chassis": chassis, "addr": slot}})
    });
    spec["machine"]["type"] = json!("pc-q35-7.2");
    spec["machine"]["devices"] = ports.collect();
    spec
}

fn file_has(path: &Path, text: &str) -> bool {
    String::from_utf8_lossy(&fs::read(path).expect("read a TPM state")).contains(text)
}

fn switch_over(source: &Engine, target: &Engine, generation: u64) {
    source.wait_state("protected");
    let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": generation});
    let demoted = source.command(demote).expect("demote");
    assert_eq!(demoted["demoted"], "swapped");
    target.wait_state("handed-over");
    target.promote("hot", generation).expect("hot");
}

fn swtpm_processes(engine: &Engine) -> Vec<u32> {
    let tasks = fs::read_dir(format!("/proc/{}/task", engine.pid())).expect("list the threads");
    let lists = tasks.flat_map(|task| fs::read_to_string(task?.path().join("children")));
    let children = lists.collect::<String>();
    let is_swtpm = |pid: &u32| {
        fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "swtpm\n")
    };
    let pids = children.split_whitespace().flat_map(str::parse);
    pids.filter(is_swtpm).collect()
}

#[test]
fn imported_crb_state_survives_switchover_failover_reboot_cold_boot_and_export() {
    in_guest_lab(|lab| {
        let directory = lab.folder().join("libvirt");
        fs::create_dir(&directory).expect("create a directory");
        let mut setup = Command::new("swtpm_setup");
        setup.args(["--tpm2", "--createek", "--tpm-state"]);
        let created = setup.arg(&directory).output().expect("swtpm_setup");
        assert!(created.status.success(), "{created:?}");
        let files = [lab.folder().join("n1.tpm"), blank_file(lab, "n2.tpm")];
        import(&directory, &files[0]).expect("import");

        let volume = store(lab);
        let specs = [(1, &files[0]), (2, &files[1])]
            .map(|(node, file)| spec(lab, node, &volume, replicated(file, "tpm-crb")))
            .map(with_root_ports);
        let first = cold_boot(&specs[0], 1);
        let mut session = Session::open();
        let handles = session.run("/bin/luks tpm2 getcap handles-persistent");
        assert!(handles.contains("0x81010001"), "no imported key: {handles}");
        session.create_volume();
        session.note("while-solo");
        assert!(file_has(&files[0], "while-solo"));
        let second = protect(&first, &specs[1]);
        session.note("while-protected");
        assert!(files.iter().all(|file| file_has(file, "while-protected")));

        let read_pcr = "/bin/luks tpm2 pcrread sha256:16";
        let initial = session.run(read_pcr);
        session.run(&format!("/bin/luks tpm2 pcrextend 16:sha256={:064}", 1));
        let extended = session.run(read_pcr);
        assert_ne!(extended, initial);

        switch_over(&first, &second, 2);
        session.assert_unlocks("while-protected");
        session.note("after-switchover");
        // The standby QEMU of the role reversal takes over.
        kill(second);
        first.promote("hot", 3).expect("hot");
        session.assert_unlocks("after-switchover");
        assert_eq!(session.run(read_pcr), extended);

        let second = protect(&first, &specs[1]);
        reboot(&first);
        let mut session = Session::open();
        session.assert_unlocks("after-switchover");
        assert_eq!(session.run(read_pcr), initial);
        session.note("after-reboot");

        let emulators = [&first, &second].map(swtpm_processes).concat();
        kill(first);
        kill(second);
        emulators.into_iter().for_each(wait_gone);
        let _second = cold_boot(&specs[1], 4);
        Session::open().assert_unlocks("after-reboot");

        let exported = lab.folder().join("exported");
        fs::create_dir(&exported).expect("create a directory");
        export(&files[1], &exported).expect("export");
        assert!(file_has(&exported.join("tpm2-00.permall"), "after-reboot"));
    });
}

#[test]
fn an_unacknowledged_change_of_a_tis_does_not_reach_a_shared_file() {
    in_guest_lab(|lab| {
        let (file, volume) = (blank_file(lab, "shared.tpm"), store(lab));
        let spec = |node| spec(lab, node, &volume, shared(&file, "tpm-tis"));
        let proxy = Proxy::before(2);
        let first = cold_boot(&behind_proxy(spec(1), 1), 1);
        let mut session = Session::open();
        session.create_volume();
        let second = protect(&first, &spec(2));
        session.note("acknowledged");

        proxy.cut();
        first.wait_state("frozen");
        // Input still reaches the guest, and the console is not held.
        session.send("/bin/luks note held-back && echo WRITTEN >/dev/console");
        eventually("the guest writes to the TPM", || {
            first.console().contains("WRITTEN").then_some(())
        });
        kill(first);
        assert!(file_has(&file, "acknowledged") && !file_has(&file, "held-back"));

        // TCP retransmits the command to the resumed guest.
        second.promote("hot", 2).expect("hot");
        assert_eq!(session.receive(), "noted");
        assert!(file_has(&file, "held-back"));
        session.assert_unlocks("held-back");
    });
}

/// The commands increment an NV counter, so a lost, repeated or corrupted one shows in the result.
fn switchovers_interrupt_commands(model: &str) {
    const DEFINE: &str = "/bin/luks tpm2 nvdefine -Q 1 -s 8 -a 'ownerread|ownerwrite|nt=counter'";
    // TPM2_NV_Increment with an empty owner password, and its successful response.
    const INCREMENT: &str =
        r"\x80\x02\0\0\0\x1f\0\0\x01\x34\x40\0\0\x01\x01\0\0\x01\0\0\0\x09\x40\0\0\x09\0\0\0\0\0";
    const SUCCESS: &str = "80020000001300000000000000000000010000";
    in_guest_lab(|lab| {
        let (files, volume) = (
            ["n1.tpm", "n2.tpm"].map(|name| blank_file(lab, name)),
            store(lab),
        );
        let specs = [(1, &files[0]), (2, &files[1])]
            .map(|(node, file)| spec(lab, node, &volume, replicated(file, model)))
            .map(with_root_ports);
        let first = cold_boot(&specs[0], 1);
        let mut session = Session::open();
        assert_eq!(session.run(DEFINE), "");
        let second = protect(&first, &specs[1]);
        session.send(&format!(
            "printf '{INCREMENT}' >/command; exec 3<>/dev/tpm0; n=0; echo LOOPING >/dev/console; \
             while [ ! -e /stop ]; do busybox dd if=/command 2>/dev/null >&3; \
             r=$(busybox dd count=1 <&3 2>/dev/null | busybox xxd -p); \
             [ $r = {SUCCESS} ] || echo failed $r; n=$((n + 1)); done; exec 3<&-; printf '%016x\\n' $n"
        ));
        eventually("the loop begins", || {
            first.console().contains("LOOPING").then_some(())
        });
        for generation in [2, 4, 6, 8] {
            switch_over(&first, &second, generation);
            switch_over(&second, &first, generation + 1);
        }
        Session::open().run(": >/stop");
        let count = session.receive();
        let read_counter = "/bin/luks tpm2 nvread -C o -s 8 1 | busybox xxd -p";
        assert_eq!(session.run(read_counter), count);
        kill(first);
        kill(second);
        assert!(fs::read(&files[0]).expect("n1") == fs::read(&files[1]).expect("n2"));
        let _second = cold_boot(&specs[1], 10);
        assert_eq!(Session::open().run(read_counter), count);
    });
}

#[test]
fn crb_commands_survive_switchovers() {
    switchovers_interrupt_commands("tpm-crb");
}

#[test]
fn tis_commands_survive_switchovers() {
    switchovers_interrupt_commands("tpm-tis");
}

#[test]
fn swtpm_is_confined_and_its_crash_causes_a_failover() {
    in_guest_lab(|lab| {
        let (file, volume) = (blank_file(lab, "shared.tpm"), store(lab));
        let spec = |node| spec(lab, node, &volume, shared(&file, "tpm-crb"));
        let mut first = cold_boot(&spec(1), 1);
        let mut session = Session::open();
        session.create_volume();
        let second = protect(&first, &spec(2));
        session.note("before-crash");

        let [swtpm] = swtpm_processes(&first)[..] else {
            panic!("the primary must have one swtpm");
        };
        let status = fs::read_to_string(format!("/proc/{swtpm}/status")).expect("status");
        assert!(!status.contains("\nUid:\t0\t"), "{status}");
        assert!(status.contains("CapEff:\t0000000000000000"), "{status}");
        assert!(!Path::new(&format!("/proc/{swtpm}/root/etc")).exists());

        // A checkpoint waits for a slow command without stopping the guest or the link.
        signal_process(swtpm, Signal::STOP);
        session.send("(busybox sleep 5; echo RUNNING >/dev/console) & /bin/luks noted");
        eventually("the guest runs during the command", || {
            first.console().contains("RUNNING").then_some(())
        });
        assert_eq!(first.status()["state"], "protected");

        signal_process(swtpm, Signal::KILL);
        assert_eq!(first.wait_exit().code(), Some(4));
        assert_eq!(first.log_count("the TPM has stopped"), 1);
        second.promote("hot", 2).expect("hot");
        assert_eq!(session.receive(), "before-crash");
        session.assert_unlocks("before-crash");
    });
}

#[test]
fn a_secondary_exits_if_its_swtpm_dies_or_hangs() {
    in_guest_lab(|lab| {
        let (file, volume) = (blank_file(lab, "shared.tpm"), store(lab));
        let spec = |node| spec(lab, node, &volume, shared(&file, "tpm-crb"));
        let first = cold_boot(&spec(1), 1);
        let mut session = Session::open();
        for (signal, generation) in [(Signal::KILL, 2), (Signal::STOP, 3)] {
            let mut second = protect(&first, &spec(2));
            for swtpm in swtpm_processes(&second) {
                signal_process(swtpm, signal);
            }
            assert_eq!(second.wait_exit().code(), Some(4));
            // The outdate notice is the only proof that the primary has.
            let enter_solo = json!({"command": "enter-solo", "generation": generation});
            eventually("the primary runs unprotected", || {
                first.command(enter_solo.clone()).ok()
            });
            assert_eq!(session.run("echo alive"), "alive");
        }
    });
}

#[test]
fn an_unprotected_guest_survives_a_save_with_a_hung_swtpm() {
    in_guest_lab(|lab| {
        let (file, volume) = (blank_file(lab, "shared.tpm"), store(lab));
        let spec = |node| spec(lab, node, &volume, shared(&file, "tpm-crb"));
        let first = cold_boot(&spec(1), 1);
        let mut session = Session::open();
        // Linux would otherwise read random numbers from the TPM, and the initial sync would wait for that command.
        let rng = "/sys/class/misc/hw_random/rng_current";
        session.run(&format!("echo none >{rng}"));
        signal_process(swtpm_processes(&first)[0], Signal::STOP);
        let _second = Engine::start(&spec(2));
        first.wait_error("failed to save the guest state");
        assert_eq!(first.log_count("the TPM has stopped"), 1);
        assert_eq!(session.run("echo alive"), "alive");
    });
}

#[test]
fn a_damaged_file_prevents_the_boot_and_stays_unchanged() {
    in_guest_lab(|lab| {
        let (file, volume) = (lab.folder().join("damaged.tpm"), store(lab));
        fs::write(&file, vec![1; TPM_FILE_BYTES]).expect("write");
        let engine = Engine::start(&spec(lab, 1, &volume, shared(&file, "tpm-crb")));
        let refused = engine.promote("cold", 1).expect_err("the file is damaged");
        let message = refused.message;
        assert!(message.contains("TPM state file is damaged"), "{message}");
        assert!(fs::read(&file).expect("read") == vec![1; TPM_FILE_BYTES]);
    });
}
