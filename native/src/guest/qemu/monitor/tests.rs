use super::*;
use crate::guest::qemu::monitor::state_gate::WORKING_DIRECTORY;
use crate::guest::qemu::qmp::Events;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

/// Reads one request, delimited by balanced braces, and replies with `lines`.
fn answer(socket: &mut UnixStream, lines: &str) -> String {
    let (mut request, mut byte) = (String::new(), [0]);
    let depth = |text: &str| text.matches('{').count() - text.matches('}').count();
    while request.is_empty() || depth(&request) > 0 {
        socket.read_exact(&mut byte).expect("a request");
        request.push(char::from(byte[0]));
    }
    socket.write_all(lines.as_bytes()).expect("an answer");
    request
}

/// Both ends of a connection.
fn connection() -> [UnixStream; 2] {
    UnixStream::pair().expect("pair").into()
}

/// Returns a gate and the path that its writer opens.
fn gate() -> (StateGate, String) {
    let gate = StateGate::create().expect("pipe");
    let path = format!("{WORKING_DIRECTORY}/{}", gate.path_in_qemu());
    (gate, path)
}

/// Negotiates both connections and creates the monitor.
fn monitor(general: UnixStream, run_control: UnixStream, timeout: Duration) -> Monitor {
    let general = Qmp::negotiate(general, Events::Keep, timeout).expect("general monitor");
    let run_control =
        Qmp::negotiate(run_control, Events::Drop, timeout).expect("run control monitor");
    Monitor::new(general, run_control, "9").expect("monitor")
}

#[test]
fn a_qemu_without_capabilities_gets_the_parameter_events() {
    const OK: &str = "{\"return\":{}}\n";
    const UNKNOWN: &str = "{\"error\":{\"class\":\"CommandNotFound\",\"desc\":\"not found\"}}\n";
    let [ours, mut theirs] = connection();
    let qemu = std::thread::spawn(move || {
        theirs.write_all(b"{\"QMP\":{}}\n").expect("greeting");
        [OK, UNKNOWN, OK].map(|lines| answer(&mut theirs, lines))
    });
    let mut qmp = Qmp::negotiate(ours, Events::Keep, Duration::from_secs(10)).expect("negotiate");
    enable_migration_events(&mut qmp).expect("the fallback succeeds");
    let [.., last] = qemu.join().expect("the mock");
    assert_eq!(
        serde_json::from_str::<Value>(&last).expect("JSON"),
        json!({"execute": "migrate-set-parameters", "arguments": {"events": true}})
    );
}

#[test]
fn power_off_during_a_save_is_reported_when_the_save_returns() {
    const OK: &str = "{\"return\":{}}\n";
    let ([general, mut qemu_general], [run_control, mut qemu_run_control]) =
        (connection(), connection());
    let (gate, path) = gate();
    let qemu = std::thread::spawn(move || {
        for socket in [&mut qemu_general, &mut qemu_run_control] {
            socket.write_all(b"{\"QMP\":{}}\n").expect("greeting");
            answer(socket, OK);
        }
        let mut received = vec![
            answer(&mut qemu_general, OK),
            answer(&mut qemu_run_control, OK),
        ];
        let event = "{\"event\":\"SHUTDOWN\",\"data\":{\"guest\":true}}\n";
        qemu_general.write_all(event.as_bytes()).expect("an event");
        received.push(answer(&mut qemu_run_control, ""));
        let mut pipe = std::fs::OpenOptions::new()
            .write(true)
            .open(path)
            .expect("pipe");
        pipe.write_all(&[7; 9000]).expect("written");
        drop(pipe);
        qemu_run_control
            .write_all(OK.as_bytes())
            .expect("an answer");
        // Keep the socket open until the test ends.
        (received, qemu_general)
    });
    let timeout = Duration::from_secs(20);
    let mut monitor = monitor(general, run_control, timeout);
    monitor.cont().expect("cont");
    gate.shut().expect("empty");
    monitor
        .stop_and_save(AfterSave::Resume, &gate)
        .expect("saved");
    assert_eq!(monitor.next_event(), Some(GuestEvent::PoweredOff));
    assert!(gate.holds().expect("poll") && monitor.is_saving());
    gate.open().expect("opened");
    assert_eq!(gate.read(&mut [0; 10_000], timeout).expect("read"), 9000);
    monitor.finish_save(None).expect("complete state");
    drop(monitor);
    let (received, _) = qemu.join().expect("qemu");
    let save = r#"{"execute":"xen-save-devices-state","arguments":{"filename":"9","live":false}}"#;
    let wanted = [r#"{"execute":"cont"}"#, save];
    assert_eq!(received[1..], wanted);
}

/// Simulates QEMU saving a state whose last byte is `trailer`. Sends `answer` after the RESUME event.
fn save(run_control: &mut UnixStream, pipe: &str, trailer: u8, answer: &str) {
    const STOP: &[u8] = b"{\"event\":\"STOP\",\"timestamp\":{\"seconds\":1,\"microseconds\":2}}\n";
    const RESUME: &[u8] =
        b"{\"event\":\"RESUME\",\"timestamp\":{\"seconds\":1,\"microseconds\":3}}\n";
    self::answer(run_control, "");
    run_control.write_all(STOP).expect("an event");
    let file = std::fs::OpenOptions::new().write(true).open(pipe);
    let mut state = vec![7; 9000];
    state.push(trailer);
    file.expect("pipe").write_all(&state).expect("written");
    run_control.write_all(RESUME).expect("an event");
    run_control.write_all(answer.as_bytes()).expect("an answer");
}

#[test]
fn resume_event_and_known_trailer_confirm_a_save() {
    const OK: &str = "{\"return\":{}}\n";
    const NO: &str = "{\"error\":{\"class\":\"GenericError\",\"desc\":\"no\"}}\n";
    let ([general, mut qemu_general], [run_control, mut qemu_run_control]) =
        (connection(), connection());
    let (gate, path) = gate();
    let qemu = std::thread::spawn(move || {
        for socket in [&mut qemu_general, &mut qemu_run_control] {
            socket.write_all(b"{\"QMP\":{}}\n").expect("greeting");
            answer(socket, OK);
        }
        answer(&mut qemu_general, OK);
        save(&mut qemu_run_control, &path, 1, OK);
        // Withhold this reply until the next save.
        save(&mut qemu_run_control, &path, 1, "");
        save(&mut qemu_run_control, &path, 2, &format!("{OK}{NO}"));
        (qemu_general, qemu_run_control)
    });
    let timeout = Duration::from_secs(20);
    let mut monitor = monitor(general, run_control, timeout);
    let mut state = [0; 10_000];
    let mut saved = || {
        gate.shut().expect("empty");
        monitor
            .stop_and_save(AfterSave::Resume, &gate)
            .expect("saved");
        gate.open().expect("opened");
        let length = gate.read(&mut state, timeout).expect("read");
        monitor.finish_save(state[..length].last_chunk().copied())
    };
    saved().expect("confirmed by the reply");
    saved().expect("confirmed by RESUME and the trailer");
    let refused = saved().expect_err("a device has failed");
    assert!(matches!(refused, QmpError::Refused { command: SAVE, .. }));
    drop(qemu.join().expect("qemu"));
}

#[test]
fn rejected_save_finishes_although_its_pipe_stays_open() {
    const OK: &str = "{\"return\":{}}\n";
    const NO: &str = "{\"error\":{\"class\":\"GenericError\",\"desc\":\"no\"}}\n";
    let ([general, mut qemu_general], [run_control, mut qemu_run_control]) =
        (connection(), connection());
    let (gate, path) = gate();
    let qemu = std::thread::spawn(move || {
        for socket in [&mut qemu_general, &mut qemu_run_control] {
            socket.write_all(b"{\"QMP\":{}}\n").expect("greeting");
            answer(socket, OK);
        }
        answer(&mut qemu_general, OK);
        let mut file = std::fs::OpenOptions::new();
        let pipe = file.write(true).open(path).expect("pipe");
        for line in [NO, OK, OK] {
            answer(&mut qemu_run_control, line);
        }
        (pipe, qemu_general)
    });
    let timeout = Duration::from_secs(20);
    let mut monitor = monitor(general, run_control, timeout);
    gate.shut().expect("empty");
    let refused = monitor
        .stop_and_save(AfterSave::Resume, &gate)
        .expect_err("refused");
    assert!(matches!(refused, QmpError::Refused { command: SAVE, .. }));
    assert!(monitor.is_saving());
    assert!(!monitor.awaits_save().expect("QEMU responds"));
    assert!(!monitor.is_saving());
    // Later commands must still work.
    monitor.cont().expect("cont");
    monitor.stop().expect("stop");
    drop(qemu.join().expect("qemu"));
}
