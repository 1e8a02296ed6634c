//! Clients of the guest's services. They verify every reply.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::kvm::is_in_host_vm;
use super::{GUEST, eventually, wait_timeout};

/// Requests in flight. Pipelining exposes a lost or duplicated request as a shift in the replies.
const PIPELINE_DEPTH: u64 = 4;
/// Bytes per write to the echo service.
const FLOOD_BYTES: u64 = 8192;

/// Connects to a guest port, retrying until the guest accepts.
pub fn connect(port: u16) -> TcpStream {
    connect_at(GUEST, port)
}

/// Like [`connect`], with an explicit guest address.
pub fn connect_at(address: &str, port: u16) -> TcpStream {
    let address: SocketAddr = format!("{address}:{port}").parse().expect("address");
    // The guest's answer waits for a checkpoint, which can take seconds in the host VM.
    let attempt = Duration::from_millis(if is_in_host_vm() { 10_000 } else { 500 });
    let stream = eventually("the guest accepts a connection", || {
        TcpStream::connect_timeout(&address, attempt).ok()
    });
    stream.set_nodelay(true).expect("nodelay");
    stream
        .set_read_timeout(Some(wait_timeout()))
        .expect("timeout");
    stream
        .set_write_timeout(Some(wait_timeout()))
        .expect("timeout");
    stream
}

/// Sends continuous requests to the counter service over one connection.
pub struct Traffic {
    stream: TcpStream,
    answers: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    worker: Option<JoinHandle<Result<(), String>>>,
}

impl Traffic {
    /// Connects as soon as the guest is up.
    pub fn start() -> Self {
        Self::with_pause(Duration::from_millis(1))
    }

    /// Like [`Self::start`]. The pause after each answer leaves CPU time for the engines.
    pub fn with_pause(pause: Duration) -> Self {
        let stream = connect(7000);
        let (answers, stop) = (
            Arc::new(AtomicU64::new(0)),
            Arc::new(AtomicBool::new(false)),
        );
        let worker = thread::spawn({
            let (stream, answers, stop) = (
                stream.try_clone().expect("clone"),
                Arc::clone(&answers),
                Arc::clone(&stop),
            );
            move || match exchange_requests(&stream, &answers, &stop, pause) {
                Err(_) if stop.load(Ordering::Relaxed) => Ok(()),
                outcome => outcome,
            }
        });
        Self {
            stream,
            answers,
            stop,
            worker: Some(worker),
        }
    }

    /// Answers so far.
    pub fn answers(&self) -> u64 {
        self.answers.load(Ordering::Relaxed)
    }

    /// Waits for `more` answers from now on.
    pub fn wait_progress(&mut self, more: u64) {
        let goal = self.answers() + more;
        eventually("the guest answers on the same connection", || {
            self.check();
            (self.answers() >= goal).then_some(())
        });
    }

    /// Disconnects and returns the number of replies. Panics if any reply was wrong.
    pub fn finish(mut self) -> u64 {
        self.check();
        self.disconnect();
        self.answers()
    }

    fn check(&mut self) {
        if self.worker.as_ref().is_some_and(JoinHandle::is_finished) {
            let outcome = self.worker.take().map(JoinHandle::join);
            panic!("the connection to the guest failed: {outcome:?}");
        }
    }

    fn disconnect(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.stream.shutdown(Shutdown::Both);
        if let Some(worker) = self.worker.take() {
            let outcome = worker.join().expect("the client does not panic");
            if !thread::panicking() {
                outcome.expect("every answer is right");
            }
        }
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.disconnect();
    }
}

/// Sends numbered lines; every answer must name the next line and the next value of the counter.
fn exchange_requests(
    mut stream: &TcpStream,
    answers: &AtomicU64,
    stop: &AtomicBool,
    pause: Duration,
) -> Result<(), String> {
    let mut lines = BufReader::new(stream);
    let (mut asked, mut answered, mut counter, mut line) = (0, 0, None, String::new());
    while !stop.load(Ordering::Relaxed) {
        while asked < answered + PIPELINE_DEPTH {
            writeln!(stream, "{asked}")
                .map_err(|error| format!("failed to send request {asked}: {error}"))?;
            asked += 1;
        }
        line.clear();
        let length = lines
            .read_line(&mut line)
            .map_err(|error| format!("answer {answered}: {error}"))?;
        if length == 0 {
            return Err(format!("the guest hung up before answer {answered}"));
        }
        let numbers: Vec<u64> = line.split_whitespace().flat_map(str::parse).collect();
        let &[number, value] = &numbers[..] else {
            return Err(format!("answer {answered} is {line:?}"));
        };
        if number != answered || counter.is_some_and(|last| value != last + 1) {
            return Err(format!(
                "answer {answered} is {line:?}, the counter was {counter:?}: lost or repeated"
            ));
        }
        (answered, counter) = (answered + 1, Some(value));
        answers.store(answered, Ordering::Relaxed);
        thread::sleep(pause);
    }
    Ok(())
}

/// Sends one command on a new connection. Returns the reply if one is expected.
pub fn guest_command(line: &str, expect_answer: bool) -> String {
    let mut stream = connect(7000);
    writeln!(stream, "{line}").expect("send");
    let mut answer = String::new();
    if expect_answer {
        BufReader::new(stream)
            .read_line(&mut answer)
            .expect("answer");
    } else {
        // The guest is shutting down, so accept a reset, a timeout or EOF.
        stream
            .set_read_timeout(Some(Duration::from_millis(300)))
            .expect("timeout");
        let _ = stream.read(&mut [0; 1]);
    }
    answer
}

/// Saturates a connection to the echo service and verifies every byte.
pub struct Flood {
    stream: TcpStream,
    sent: Arc<AtomicU64>,
    echoed: Arc<AtomicU64>,
    /// Stops the sender only.
    stop_sending: Arc<AtomicBool>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Result<(), String>>>,
}

impl Flood {
    /// Connects and starts.
    pub fn start() -> Self {
        Self::on(connect(7))
    }

    /// Starts on this connection to the echo service.
    pub fn on(stream: TcpStream) -> Self {
        let (sent, echoed) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let (stop_sending, stop) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicBool::new(false)),
        );
        let sender = thread::spawn({
            let (mut stream, sent) = (stream.try_clone().expect("clone"), Arc::clone(&sent));
            let (stop_sending, stop) = (Arc::clone(&stop_sending), Arc::clone(&stop));
            move || {
                while !stop_sending.load(Ordering::Relaxed) {
                    let position = sent.load(Ordering::Relaxed);
                    let chunk: Vec<u8> = (position..position + FLOOD_BYTES).map(pattern).collect();
                    match stream.write_all(&chunk) {
                        Ok(()) => sent.store(position + FLOOD_BYTES, Ordering::Relaxed),
                        Err(_) if stop.load(Ordering::Relaxed) => break,
                        Err(error) => return Err(format!("sending byte {position}: {error}")),
                    }
                }
                Ok(())
            }
        });
        let receiver = thread::spawn({
            let (mut stream, stop, echoed) = (
                stream.try_clone().expect("clone"),
                Arc::clone(&stop),
                Arc::clone(&echoed),
            );
            move || {
                let (mut position, mut chunk) = (0_u64, vec![0; 65_536]);
                while !stop.load(Ordering::Relaxed) {
                    let length = match stream.read(&mut chunk) {
                        Ok(length) if length > 0 => length,
                        Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                        _ if stop.load(Ordering::Relaxed) => break,
                        other => return Err(format!("echo of byte {position}: {other:?}")),
                    };
                    for &byte in &chunk[..length] {
                        if byte != pattern(position) {
                            return Err(format!("echo of byte {position} is wrong"));
                        }
                        position += 1;
                    }
                    echoed.store(position, Ordering::Relaxed);
                }
                Ok(())
            }
        });
        Self {
            stream,
            sent,
            echoed,
            stop_sending,
            stop,
            threads: vec![sender, receiver],
        }
    }

    /// Waits for `more` bytes.
    pub fn wait_progress(&self, more: u64) {
        let goal = self.echoed.load(Ordering::Relaxed) + more;
        eventually("the guest echoes on the same connection", || {
            (self.echoed.load(Ordering::Relaxed) >= goal).then_some(())
        });
    }

    /// Stops sending and waits for the echo of all sent bytes.
    pub fn settle(mut self) {
        self.stop_sending.store(true, Ordering::Relaxed);
        eventually("everything that was sent comes back", || {
            let sent = self.sent.load(Ordering::Relaxed);
            (self.threads[0].is_finished() && self.echoed.load(Ordering::Relaxed) == sent)
                .then_some(())
        });
        for outcome in self.disconnect() {
            outcome.expect("every byte comes back");
        }
    }

    fn disconnect(&mut self) -> Vec<Result<(), String>> {
        self.stop_sending.store(true, Ordering::Relaxed);
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.stream.shutdown(Shutdown::Both);
        let join = |thread: JoinHandle<_>| thread.join().expect("a client does not panic");
        self.threads.drain(..).map(join).collect()
    }
}

impl Drop for Flood {
    fn drop(&mut self) {
        self.disconnect();
    }
}

/// The expected byte at a stream offset.
fn pattern(position: u64) -> u8 {
    let [low, middle, high, ..] = position.to_le_bytes();
    low ^ middle ^ high
}
