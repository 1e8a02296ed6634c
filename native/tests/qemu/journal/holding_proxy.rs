//! A TCP proxy that delays one write on its way to a storage server.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::common::wait_timeout;

/// Reports the held write, and waits for its release.
type Gate = Arc<Mutex<Option<(Sender<()>, Receiver<()>)>>>;

pub struct HoldingProxy {
    held: Receiver<()>,
    released: Sender<()>,
}

impl HoldingProxy {
    /// Holds the first request that contains `marker`. Other connections continue.
    pub fn start(address: &str, server: &'static str, marker: String) -> Self {
        let listener = TcpListener::bind(address).expect("listen");
        let ((reports, held), (released, gate_opens)) = (channel(), channel());
        let gate = Gate::new(Mutex::new(Some((reports, gate_opens))));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let server = TcpStream::connect(server).expect("connect to the server");
                let [mut from, mut to] = [&server, &client].map(|stream| {
                    stream.set_nodelay(true).expect("set");
                    stream.try_clone().expect("clone")
                });
                thread::spawn(move || io::copy(&mut from, &mut to));
                let (gate, marker) = (Arc::clone(&gate), marker.clone());
                thread::spawn(move || forward(&client, &server, &gate, marker.as_bytes()));
            }
        });
        Self { held, released }
    }

    pub fn await_held_write(&self) {
        (self.held.recv_timeout(wait_timeout())).expect("the write reaches the proxy");
    }

    pub fn release(&self) {
        self.released.send(()).expect("a write is held");
    }
}

fn forward(
    mut client: &TcpStream,
    mut server: &TcpStream,
    gate: &Gate,
    marker: &[u8],
) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    while let Ok(bytes @ 1..) = client.read(&mut buffer) {
        let request = &buffer[..bytes];
        let is_marked = request.windows(marker.len()).any(|part| part == marker);
        let passage = gate.lock().expect("no panic").take_if(|_| is_marked);
        if let Some((reports, gate_opens)) = passage {
            let _ = reports.send(());
            let _ = gate_opens.recv();
        }
        server.write_all(request)?;
    }
    server.shutdown(Shutdown::Both)
}
