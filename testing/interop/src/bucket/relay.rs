//! A relay in front of the store that makes it fail in the ways in which real stores do.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

const SLOW_DOWN: &str = "HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Length: 36\r\n\r\n\
                         <Error><Code>SlowDown</Code></Error>";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoreFault {
    #[default]
    None,
    /// Connections are closed before a request arrives.
    Away,
    /// Every request gets status 503.
    Overloaded,
    /// A PUT takes effect, and its response is lost.
    LostResponses,
}

/// A listening relay. Its threads end with the process.
pub struct Relay {
    pub address: String,
    fault: Arc<Mutex<StoreFault>>,
}

impl Relay {
    pub fn start(store: &str) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let relay = Self { address: listener.local_addr()?.to_string(), fault: Arc::default() };
        let (store, fault) = (store.to_owned(), Arc::clone(&relay.fault));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (store, fault) = (store.clone(), Arc::clone(&fault));
                thread::spawn(move || relay_connection(&client, &store, &fault));
            }
        });
        Ok(relay)
    }

    pub fn set(&self, fault: StoreFault) {
        *self.fault.lock().unwrap_or_else(PoisonError::into_inner) = fault;
    }
}

fn relay_connection(client: &TcpStream, store: &str, fault: &Mutex<StoreFault>) -> io::Result<()> {
    let server = TcpStream::connect(store)?;
    let loses_response = AtomicBool::new(false);
    let pass_request = |bytes: &[u8]| {
        let current = *fault.lock().unwrap_or_else(PoisonError::into_inner);
        if current == StoreFault::LostResponses && bytes.starts_with(b"PUT ") {
            loses_response.store(true, Ordering::SeqCst);
        }
        if current == StoreFault::Overloaded {
            let _ = (&mut &*client).write_all(SLOW_DOWN.as_bytes());
        }
        matches!(current, StoreFault::None | StoreFault::LostResponses)
    };
    thread::scope(|scope| {
        scope.spawn(|| copy_while(&server, client, &|_| !loses_response.load(Ordering::SeqCst)));
        copy_while(client, &server, &pass_request);
    });
    Ok(())
}

/// Copies until `passes` rejects what has arrived, and then closes both connections.
fn copy_while(mut from: &TcpStream, mut to: &TcpStream, passes: &dyn Fn(&[u8]) -> bool) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if !passes(&buffer[..count]) || to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}
