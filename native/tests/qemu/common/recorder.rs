//! Records the replication link for replay tests.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use super::unauthorized::connect_sync_port;

/// A TCP relay that records the bytes sent by the connecting engine.
pub struct Recorder {
    received: Arc<Mutex<Vec<u8>>>,
    stop: Arc<AtomicBool>,
    acceptor: Option<thread::JoinHandle<()>>,
}

impl Recorder {
    /// In front of the second node.
    pub fn before_the_second() -> Self {
        let listener = TcpListener::bind("10.77.2.12:7900").expect("the recorder's port");
        listener.set_nonblocking(true).expect("nonblocking");
        let (received, stop) = (
            Arc::new(Mutex::new(Vec::new())),
            Arc::new(AtomicBool::new(false)),
        );
        let acceptor = thread::spawn({
            let (received, stop) = (Arc::clone(&received), Arc::clone(&stop));
            move || {
                while !stop.load(Ordering::Relaxed) {
                    thread::sleep(Duration::from_millis(5));
                    if let Ok((near, from)) = listener.accept() {
                        near.set_nonblocking(false).expect("blocking");
                        let far = connect_sync_port(&from.ip().to_string());
                        far.set_read_timeout(None).expect("clear the timeout");
                        forward(&near, &far, Some(Arc::clone(&received)));
                        forward(&far, &near, None);
                    }
                }
            }
        });
        Self {
            received,
            stop,
            acceptor: Some(acceptor),
        }
    }

    /// The bytes recorded so far.
    pub fn recorded(&self) -> Vec<u8> {
        self.received.lock().expect("the record").clone()
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(acceptor) = self.acceptor.take() {
            let _ = acceptor.join();
        }
    }
}

/// Forwards one direction until either side disconnects.
fn forward(from: &TcpStream, to: &TcpStream, record: Option<Arc<Mutex<Vec<u8>>>>) {
    let clone = |socket: &TcpStream| socket.try_clone().expect("clone");
    let (mut from, mut to) = (clone(from), clone(to));
    thread::spawn(move || {
        let mut bytes = vec![0; 1 << 16];
        while let Ok(count) = from.read(&mut bytes)
            && count > 0
        {
            if let Some(record) = &record {
                let mut record = record.lock().expect("the record");
                if record.len() < 4 << 20 {
                    record.extend(&bytes[..count]);
                }
            }
            if to.write_all(&bytes[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
