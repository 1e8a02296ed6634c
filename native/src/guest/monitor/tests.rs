use super::*;
use crate::guest::state_gate::WORKING_FOLDER;
use crate::qmp::Events;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

/// Reads until the sum of braces is even, and answers.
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

/// A gate, and how who saves opens it.
fn gate() -> (StateGate, String) {
    let gate = StateGate::create().expect("pipe");
    let path = format!("{WORKING_FOLDER}/{}", gate.path_in_qemu());
    (gate, path)
}

/// When QEMU has greeted on both connections.
fn monitor(talk: UnixStream, orders: UnixStream, timeout: Duration) -> Monitor {
    let talk = Qmp::negotiate(talk, Events::Keep, timeout).expect("talk");
    let orders = Qmp::negotiate(orders, Events::Drop, timeout).expect("orders");
    Monitor::new(talk, orders, "9").expect("monitor")
}

#[test]
fn a_power_off_that_comes_while_the_state_is_saved_is_known_when_it_is() {
    const OK: &str = "{\"return\":{}}\n";
    let ([talk, mut qemu_talk], [orders, mut qemu_orders]) = (connection(), connection());
    let (gate, path) = gate();
    let qemu = std::thread::spawn(move || {
        for socket in [&mut qemu_talk, &mut qemu_orders] {
            socket.write_all(b"{\"QMP\":{}}\n").expect("greeting");
            answer(socket, OK);
        }
        let mut heard = vec![answer(&mut qemu_talk, OK), answer(&mut qemu_orders, OK)];
        let event = "{\"event\":\"SHUTDOWN\",\"data\":{\"guest\":true}}\n";
        qemu_talk.write_all(event.as_bytes()).expect("an event");
        heard.push(answer(&mut qemu_orders, ""));
        let mut pipe = std::fs::OpenOptions::new()
            .write(true)
            .open(path)
            .expect("pipe");
        pipe.write_all(&[7; 9000]).expect("written");
        drop(pipe);
        qemu_orders.write_all(OK.as_bytes()).expect("an answer");
        // Open until the end.
        (heard, qemu_talk)
    });
    let timeout = Duration::from_secs(20);
    let mut monitor = monitor(talk, orders, timeout);
    monitor.cont().expect("cont");
    gate.shut().expect("empty");
    monitor
        .stop_and_save(AfterSave::RunOn, &gate)
        .expect("saved");
    assert_eq!(monitor.next_event(), Some(GuestEvent::PoweredOff));
    assert!(gate.holds().expect("poll") && monitor.is_saving());
    gate.open().expect("opened");
    let deadline = Instant::now() + timeout;
    assert_eq!(gate.read(&mut [0; 10_000], deadline).expect("read"), 9000);
    monitor.finish_save(None).expect("whole");
    drop(monitor);
    let (heard, _) = qemu.join().expect("qemu");
    let save = r#"{"execute":"xen-save-devices-state","arguments":{"filename":"9","live":false}}"#;
    let wanted = [r#"{"execute":"cont"}"#, save];
    assert_eq!(heard[1..], wanted);
}

/// QEMU as it saves a state that ends with `ending`; `answer` comes only after somebody has sent a byte.
fn save(orders: &mut UnixStream, pipe: &str, ending: u8, answer: &str) {
    const STOP: &[u8] = b"{\"event\":\"STOP\",\"timestamp\":{\"seconds\":1,\"microseconds\":2}}\n";
    const RESUME: &[u8] =
        b"{\"event\":\"RESUME\",\"timestamp\":{\"seconds\":1,\"microseconds\":3}}\n";
    self::answer(orders, "");
    orders.write_all(STOP).expect("an event");
    let file = std::fs::OpenOptions::new().write(true).open(pipe);
    let mut state = vec![7; 9000];
    state.push(ending);
    file.expect("pipe").write_all(&state).expect("written");
    orders.write_all(RESUME).expect("an event");
    orders.write_all(answer.as_bytes()).expect("an answer");
}

#[test]
fn a_state_is_whole_when_the_guest_runs_on_after_it_and_it_ends_as_whole_ones_do() {
    const OK: &str = "{\"return\":{}}\n";
    const NO: &str = "{\"error\":{\"class\":\"GenericError\",\"desc\":\"no\"}}\n";
    let ([talk, mut qemu_talk], [orders, mut qemu_orders]) = (connection(), connection());
    let (gate, path) = gate();
    let qemu = std::thread::spawn(move || {
        for socket in [&mut qemu_talk, &mut qemu_orders] {
            socket.write_all(b"{\"QMP\":{}}\n").expect("greeting");
            answer(socket, OK);
        }
        answer(&mut qemu_talk, OK);
        save(&mut qemu_orders, &path, 1, OK);
        // The answer to this one never comes before the next is asked for.
        save(&mut qemu_orders, &path, 1, "");
        save(&mut qemu_orders, &path, 2, &format!("{OK}{NO}"));
        (qemu_talk, qemu_orders)
    });
    let timeout = Duration::from_secs(20);
    let mut monitor = monitor(talk, orders, timeout);
    let mut state = [0; 10_000];
    let mut saved = || {
        gate.shut().expect("empty");
        monitor
            .stop_and_save(AfterSave::RunOn, &gate)
            .expect("saved");
        gate.open().expect("opened");
        let deadline = Instant::now() + timeout;
        let length = gate.read(&mut state, deadline).expect("read");
        monitor.finish_save(state[..length].last_chunk().copied())
    };
    saved().expect("QEMU has said so");
    saved().expect("it shows");
    let refused = saved().expect_err("a device has failed");
    assert!(matches!(refused, QmpError::Refused { command: SAVE, .. }));
    drop(qemu.join().expect("qemu"));
}

#[test]
fn a_save_that_is_refused_is_over_although_its_pipe_stays_open() {
    const OK: &str = "{\"return\":{}}\n";
    const NO: &str = "{\"error\":{\"class\":\"GenericError\",\"desc\":\"no\"}}\n";
    let ([talk, mut qemu_talk], [orders, mut qemu_orders]) = (connection(), connection());
    let (gate, path) = gate();
    let qemu = std::thread::spawn(move || {
        for socket in [&mut qemu_talk, &mut qemu_orders] {
            socket.write_all(b"{\"QMP\":{}}\n").expect("greeting");
            answer(socket, OK);
        }
        answer(&mut qemu_talk, OK);
        let mut file = std::fs::OpenOptions::new();
        let pipe = file.write(true).open(path).expect("pipe");
        for line in [NO, OK, OK] {
            answer(&mut qemu_orders, line);
        }
        (pipe, qemu_talk)
    });
    let timeout = Duration::from_secs(20);
    let mut monitor = monitor(talk, orders, timeout);
    gate.shut().expect("empty");
    let refused = monitor
        .stop_and_save(AfterSave::RunOn, &gate)
        .expect_err("refused");
    assert!(matches!(refused, QmpError::Refused { command: SAVE, .. }));
    assert!(monitor.is_saving());
    assert!(!monitor.awaits_save().expect("it answers"));
    assert!(!monitor.is_saving());
    // What is asked next is answered.
    monitor.cont().expect("cont");
    monitor.stop().expect("stop");
    drop(qemu.join().expect("qemu"));
}
