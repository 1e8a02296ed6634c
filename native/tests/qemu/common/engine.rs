//! Runs an engine process and drives its control socket.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use kemari_engine::checkpoint::ScrubPace;
use kemari_engine::sys::process::spawn_bound;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::client::Traffic;
use super::{Lab, debian_image, eventually, guest_image, kvm, pc_image, preload, tpm_image};

const PROGRAM: &str = env!("CARGO_BIN_EXE_kemari-engine");

/// The specification of node 1 or 2, with this machine's paths.
pub fn spec(lab: &Lab, node: u8) -> Value {
    booting(bare_spec(lab, node), &guest_image())
}

/// As [`spec`], for a guest with the drivers of real machines' devices.
pub fn pc_spec(lab: &Lab, node: u8) -> Value {
    booting(bare_spec(lab, node), &pc_image())
}

/// As [`spec`], for a guest with tpm2-tools and cryptsetup.
pub fn tpm_spec(lab: &Lab, node: u8) -> Value {
    booting(bare_spec(lab, node), &tpm_image())
}

/// As [`spec`], for the Debian guest.
pub fn debian_spec(lab: &Lab, node: u8) -> Value {
    let mut spec = booting(bare_spec(lab, node), &debian_image());
    spec["machine"]["memory_mib"] = json!(1024);
    spec["machine"]["vcpus"] = json!(2);
    spec
}

fn booting(mut spec: Value, image: &Path) -> Value {
    spec["machine"]["kernel"] = json!(image.join("vmlinuz"));
    spec["machine"]["initrd"] = json!(image.join("initrd.gz"));
    spec
}

/// Like [`spec`], with a dummy kernel for a guest that never boots.
pub fn bare_spec(lab: &Lab, node: u8) -> Value {
    let text = include_str!("../../../../test/contract/spec/engine.json");
    let mut spec: Value = serde_json::from_str(text).expect("the golden specification");
    let other = 3 - node;
    let folder = lab.folder().join(format!("n{node}"));
    fs::create_dir_all(&folder).expect("runtime folder");
    spec["node"] = json!(format!("n{node}"));
    spec["listen"] = json!({"address": format!("10.77.2.{node}"), "port": 7900});
    spec["peers"] =
        json!([{"node": format!("n{other}"), "address": format!("10.77.2.{other}"), "port": 7900}]);
    spec["transport"]["key"] = json!(super::key::of_this_lab());
    spec["runtime_dir"] = json!(folder);
    spec["control_socket"] = json!(folder.join("engine.sock"));
    spec["supervisor"] = Value::Null;
    spec["preload"] = json!(preload());
    let machine = &mut spec["machine"];
    let kernel = folder.join("kernel");
    fs::write(&kernel, vec![0; 65_536]).expect("boot file");
    (machine["kernel"], machine["initrd"]) = (json!(kernel), Value::Null);
    machine["memory_mib"] = json!(128);
    // Omit `quiet` so that the console shows where a boot failed.
    machine["cmdline"] = json!("console=ttyS0 panic=-1 no_timer_check kemari.ip=10.77.3.10/24");
    machine["console_log"] = json!(folder.join("console"));
    machine["interfaces"][0]["tap"] = json!(format!("kt{node}"));
    machine["interfaces"][0]["bridge"] = json!("br0");
    spec["limits"]["ack_timeout_ms"] = json!(1500);
    kvm::adapt(&mut spec);
    spec
}

/// Writes a QEMU wrapper script. In `script`, `$QEMU` is the real binary.
pub fn qemu_script(lab: &Lab, name: &str, script: &str) -> PathBuf {
    let path = lab.folder().join(name);
    let text = format!("#!/bin/sh\nQEMU=/usr/bin/qemu-system-x86_64\n{script}\n");
    fs::write(&path, text).expect("write a script");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("mode");
    path
}

/// As [`spec`], but the engine reaches its peer through the proxy in front of it.
pub fn proxied_spec(lab: &Lab, node: u8) -> Value {
    behind_proxy(spec(lab, node), node)
}

/// Routes the node's replication link through its peer's proxy.
pub fn behind_proxy(mut spec: Value, node: u8) -> Value {
    spec["peers"][0]["address"] = json!(format!("10.77.2.1{}", 3 - node));
    spec
}

/// Disables TLS.
pub fn plain(mut spec: Value) -> Value {
    spec["transport"] = json!({"kind": "plain"});
    spec
}

/// In MiB/s. A pass over the small guest takes a few seconds. KVM usually means the slow host VM.
fn scrub_rate(spec: &Value) -> &'static str {
    if kvm::required_vcpus(spec).is_some() {
        "8"
    } else {
        "32"
    }
}

/// An error reply to a control command.
#[derive(Debug, PartialEq, Eq)]
pub struct CommandError {
    /// Machine-readable error code.
    pub code: String,
    /// Human-readable description.
    pub message: String,
}

/// A running engine.
pub struct Engine {
    name: String,
    child: Child,
    socket: PathBuf,
    log: PathBuf,
    console: PathBuf,
    events: Arc<Mutex<Vec<Value>>>,
    /// The guest's vCPU count, if the guest must run under KVM.
    kvm_vcpus: Option<usize>,
    /// The test has corrupted RAM. Otherwise, a mismatch fails it.
    pub expects_mismatch: bool,
}

impl Engine {
    /// Starts an engine and waits for its control socket.
    pub fn start(spec: &Value) -> Self {
        Self::start_with(spec, &[])
    }

    /// Like [`Self::start`], with further environment variables.
    pub fn start_with(spec: &Value, variables: &[(&str, &str)]) -> Self {
        Self::start_program(Path::new(PROGRAM), spec, variables)
    }

    /// Starts the engine and the preload library in `dist`, which is the build of a release.
    pub fn start_release(dist: &Path, spec: &Value) -> Self {
        let mut spec = spec.clone();
        spec["preload"] = json!(dist.join("libkemari_qemu.so"));
        Self::start_program(&dist.join("kemari-engine"), &spec, &[])
    }

    fn start_program(program: &Path, spec: &Value, variables: &[(&str, &str)]) -> Self {
        Self::remove_socket(spec);
        let mut engine = Self::spawn_with(program, spec, variables);
        eventually("the engine answers on its control socket", || {
            if let Ok(Some(status)) = engine.child.try_wait() {
                panic!("{} ended ({status}): {}", engine.name, engine.last_line());
            }
            UnixStream::connect(&engine.socket).ok()
        });
        engine.subscribe();
        engine
    }

    /// Starts an engine without waiting.
    pub fn spawn(spec: &Value) -> Self {
        Self::remove_socket(spec);
        Self::spawn_beside(spec)
    }

    /// A killed engine leaves its socket behind.
    fn remove_socket(spec: &Value) {
        let _ = fs::remove_file(spec["control_socket"].as_str().expect("a path"));
    }

    /// Like [`Self::spawn`], but keeps any existing file at the control socket path.
    pub fn spawn_beside(spec: &Value) -> Self {
        Self::spawn_with(Path::new(PROGRAM), spec, &[])
    }

    fn spawn_with(program: &Path, spec: &Value, variables: &[(&str, &str)]) -> Self {
        let path = |value: &Value| PathBuf::from(value.as_str().expect("a path"));
        let folder = path(&spec["runtime_dir"]);
        let socket = path(&spec["control_socket"]);
        let name = spec["node"].as_str().expect("a name").to_owned();
        let file = folder.join("spec.json");
        fs::write(&file, spec.to_string()).expect("write the specification");
        let log = folder.join("log");
        let mut command = Command::new(program);
        let stderr = File::options().create(true).append(true).open(&log);
        command
            .arg("--spec")
            .arg(&file)
            .env(ScrubPace::VARIABLE, scrub_rate(spec))
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr.expect("log"));
        Self {
            name,
            child: spawn_bound(command, &[]).expect("start the engine"),
            socket,
            log,
            console: path(&spec["machine"]["console_log"]),
            events: Arc::default(),
            kvm_vcpus: kvm::required_vcpus(spec),
            expects_mismatch: false,
        }
    }

    fn subscribe(&self) {
        let mut stream = UnixStream::connect(&self.socket).expect("control socket");
        stream
            .write_all(b"{\"v\":1,\"id\":1,\"command\":\"subscribe\"}\n")
            .expect("subscribe");
        let mut lines = BufReader::new(stream).lines();
        let reply = lines.next().expect("reply").expect("reply");
        assert!(reply.contains("\"ok\""), "{reply}");
        let events = Arc::clone(&self.events);
        thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                let event = serde_json::from_str(&line).expect("an event is JSON");
                events.lock().expect("events").push(event);
            }
        });
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the events received since the last call.
    pub fn take_events(&self) -> Vec<Value> {
        std::mem::take(&mut *self.events.lock().expect("events"))
    }

    /// Waits for an event of this name, dropping those before it.
    pub fn wait_event(&self, name: &str) -> Value {
        eventually(&format!("{} emits {name}", self.name), || {
            let mut events = self.events.lock().expect("events");
            let at = events.iter().position(|event| event["event"] == name)?;
            events.drain(..=at).next_back()
        })
    }

    /// Sends a command and waits for the reply.
    pub fn command(&self, mut command: Value) -> Result<Value, CommandError> {
        (command["v"], command["id"]) = (json!(1), json!(7));
        request(&self.socket, &command)
    }

    /// Sends a long-running command from another thread.
    pub fn command_async(
        &self,
        mut command: Value,
    ) -> thread::JoinHandle<Result<Value, CommandError>> {
        (command["v"], command["id"]) = (json!(1), json!(7));
        let socket = self.socket.clone();
        thread::spawn(move || request(&socket, &command))
    }

    /// Where KVM is required, also asserts that it runs the promoted guest.
    pub fn promote(&self, mode: &str, generation: u64) -> Result<Value, CommandError> {
        let reply =
            self.command(json!({"command": "promote", "mode": mode, "generation": generation}))?;
        if let Some(vcpus) = self.kvm_vcpus {
            kvm::assert_runs_under_kvm(self, vcpus);
        }
        Ok(reply)
    }

    /// Stops the engine and asserts a successful exit.
    pub fn stop(mut self) {
        self.command(json!({"command": "stop"})).expect("stop");
        let status = self.wait_exit();
        assert!(status.success(), "{} ended with {status}", self.name);
    }

    pub fn status(&self) -> Value {
        let mut ok = self.command(json!({"command": "status"})).expect("status");
        ok["status"].take()
    }

    /// Waits until the status satisfies `wanted`.
    pub fn wait_status(&self, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let mut last = Value::Null;
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            eventually(&format!("{}: {what}", self.name), || {
                last = self.status();
                wanted(&last).then(|| last.clone())
            })
        }));
        outcome.unwrap_or_else(|panic| {
            println!("last status of {}: {last}", self.name);
            std::panic::resume_unwind(panic)
        })
    }

    pub fn wait_state(&self, state: &str) -> Value {
        self.wait_status(state, |status| status["state"] == state)
    }

    /// Waits until `last_error` contains `error`.
    pub fn wait_error(&self, error: &str) -> Value {
        self.wait_status(error, |status| {
            let last = status["last_error"].as_str();
            last.is_some_and(|last| last.contains(error))
        })
    }

    /// Runs one pass of the scrub. Returns the number of wrong pages that this engine has found since its start.
    pub fn verify_memory(&self) -> u64 {
        self.command(json!({"command": "scrub", "bytes_per_s": 0}))
            .expect("scrub");
        let status = self.wait_status("the pass ends", |status| {
            status["scrub"]["commanded"] == false
        });
        status["ram_mismatches"].as_u64().expect("a count")
    }

    pub fn qemu_pid(&self) -> u32 {
        let pid = self.status()["qemu_pid"].as_u64().expect("a QEMU");
        u32::try_from(pid).expect("a process id")
    }

    pub fn signal(&self, signal: Signal) {
        signal_process(self.pid(), signal);
    }

    /// Suspends all engine threads until [`Signal::CONT`]. Incoming data stays in the socket receive queue.
    pub fn suspend(&self) {
        self.signal(Signal::STOP);
        let tasks = format!("/proc/{}/task", self.pid());
        eventually("every thread of the engine is stopped", || {
            fs::read_dir(&tasks)
                .expect("threads")
                .filter_map(|task| fs::read_to_string(task.ok()?.path().join("stat")).ok())
                .all(|stat| state_of(&stat) == Some('T'))
                .then_some(())
        });
    }

    /// Kills and reaps the engine.
    pub fn kill(mut self) {
        self.end();
    }

    /// Waits for the engine to exit.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let child = &mut self.child;
        eventually("the engine ends", || child.try_wait().expect("wait"))
    }

    /// The last line of the engine log.
    pub fn last_line(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        text.lines().next_back().unwrap_or_default().to_owned()
    }

    /// Counts the occurrences of `what` in the log.
    pub fn log_count(&self, what: &str) -> usize {
        fs::read_to_string(&self.log)
            .unwrap_or_default()
            .matches(what)
            .count()
    }

    /// The log records with this `message`.
    pub fn lines_with(&self, message: &str) -> Vec<Value> {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        text.lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter(|line| line["message"] == message)
            .collect()
    }

    /// A field of the last log record with this `message`.
    pub fn logged(&self, message: &str, field: &str) -> Value {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let mut lines = text
            .lines()
            .rev()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let line = lines.find(|line| line["message"] == message);
        line.map_or(Value::Null, |mut line| line[field].take())
    }

    /// The guest's console, as this engine's QEMUs have written it.
    pub fn console(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.console).unwrap_or_default()).into_owned()
    }

    /// Anonymous resident memory in KiB. This excludes guest RAM.
    pub fn private_kib(&self) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/status", self.pid())).expect("status");
        text.lines()
            .find_map(|line| line.strip_prefix("RssAnon:"))
            .and_then(|rest| rest.trim().strip_suffix(" kB"))
            .and_then(|number| number.parse().ok())
            .expect("RssAnon")
    }

    fn end(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.end();
        if thread::panicking() {
            let log = fs::read_to_string(&self.log).unwrap_or_default();
            for (what, text) in [("log", log), ("guest's console", self.console())] {
                let lines: Vec<&str> = text.lines().collect();
                println!("--- tail of {}'s {what}", self.name);
                for line in &lines[lines.len().saturating_sub(30)..] {
                    println!("{line}");
                }
            }
        } else if !self.expects_mismatch {
            let found = self.lines_with("the replica's RAM differed from the guest's");
            assert!(found.is_empty(), "{}: {found:?}", self.name);
        }
    }
}

/// Starts a primary, a secondary and a client of the protected guest.
pub fn protected_pair(lab: &Lab) -> (Engine, Engine, Traffic) {
    protected_pair_of([1, 2].map(|number| spec(lab, number)))
}

/// Like [`protected_pair`], with explicit specifications.
pub fn protected_pair_of([first, second]: [Value; 2]) -> (Engine, Engine, Traffic) {
    let (first, second) = (Engine::start(&first), Engine::start(&second));
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    let mut traffic = Traffic::start();
    traffic.wait_progress(50);
    (first, second, traffic)
}

/// Sends `signal` to the process `pid`.
pub fn signal_process(pid: u32, signal: Signal) {
    let pid = i32::try_from(pid)
        .ok()
        .and_then(Pid::from_raw)
        .expect("a pid");
    kill_process(pid, signal).expect("signal");
}

/// Waits for process `pid` to exit.
pub fn wait_gone(pid: u32) {
    eventually(&format!("process {pid} is gone"), || {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // A process shows as a zombie once its main thread has exited. The other threads still hold its sockets.
        let threads = fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        (threads <= 1 && matches!(state_of(&stat), None | Some('Z' | 'X'))).then_some(())
    });
}

/// The state that `/proc/PID/stat` names (proc(5)).
fn state_of(stat: &str) -> Option<char> {
    stat.rsplit(") ").next()?.chars().next()
}

fn request(socket: &Path, command: &Value) -> Result<Value, CommandError> {
    let mut stream = UnixStream::connect(socket).expect("control socket");
    writeln!(stream, "{command}").expect("order");
    let mut line = String::new();
    BufReader::new(stream).read_line(&mut line).expect("reply");
    let mut reply: Value =
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{command} → {line:?}: {error}"));
    assert_eq!(reply["id"], command["id"], "{line}");
    match reply.get_mut("error") {
        None => Ok(reply["ok"].take()),
        Some(error) => Err(CommandError {
            code: error["code"].as_str().unwrap_or_default().to_owned(),
            message: error["message"].as_str().unwrap_or_default().to_owned(),
        }),
    }
}
