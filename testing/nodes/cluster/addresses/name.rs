//! A stand-in for a host name: a port that forwards each new connection to its current target.
//! As with name resolution, a change of the target does not affect open connections.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicUsize, Ordering};
use std::thread;

pub struct Name {
    pub address: String,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    target: AtomicU16,
    /// Connections on which the current target has responded.
    responses: AtomicUsize,
}

impl Name {
    pub fn of(port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let name =
            Self { address: listener.local_addr().unwrap().to_string(), state: Arc::default() };
        name.resolve_to(port);
        let state = name.state.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = state.clone();
                thread::spawn(move || forward(client, &state));
            }
        });
        name
    }

    pub fn resolve_to(&self, port: u16) {
        self.state.target.store(port, Ordering::SeqCst);
        self.state.responses.store(0, Ordering::SeqCst);
    }

    /// Returns the number of connections on which the current target has responded.
    pub fn responses(&self) -> usize {
        self.state.responses.load(Ordering::SeqCst)
    }
}

fn forward(mut client: TcpStream, state: &State) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", state.target.load(Ordering::SeqCst)))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut requests, mut upstream) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || {
        let _ = io::copy(&mut requests, &mut upstream);
        upstream.shutdown(Shutdown::Both)
    });
    let mut first = [0];
    if server.read_exact(&mut first).is_ok() {
        state.responses.fetch_add(1, Ordering::SeqCst);
        let _ = client.write_all(&first).and_then(|()| io::copy(&mut server, &mut client));
    }
    client.shutdown(Shutdown::Both)
}
