//! An HTTP proxy between nodes and the object store, which injects its faults.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::{scope, sleep, spawn};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use milena_tier::layout;
use parking_lot::Mutex;

use crate::operator::StoreFault;

/// The longest time after which a failed write still takes effect.
const LATE_MILLIS: u64 = 3_000;

/// What the proxies of a store share.
#[derive(Debug)]
pub(super) struct StoreFaults {
    pub(super) rng: Rng,
    /// Each with its end, unless it lasts until it is healed.
    pub(super) active: Vec<(StoreFault, Option<Instant>)>,
}

#[derive(Clone, Debug)]
pub struct StoreProxy {
    pub(super) address: SocketAddr,
    /// The port of the server on loopback.
    server_port: u16,
    /// The port of another server that gets the requests, and until when.
    diversion: Arc<Mutex<Option<(u16, Instant)>>>,
    pub(super) faults: Arc<Mutex<StoreFaults>>,
}

struct Request {
    /// The request line and the headers, without the empty line.
    head: String,
    body: Vec<u8>,
}

impl StoreProxy {
    /// Serves until this process ends.
    pub(super) fn begin(
        host: Ipv4Addr,
        server_port: u16,
        faults: Arc<Mutex<StoreFaults>>,
    ) -> io::Result<Self> {
        let listener = TcpListener::bind((host, 0))?;
        let address = listener.local_addr()?;
        let proxy = Self { address, server_port, diversion: Arc::default(), faults };
        let serving = proxy.clone();
        spawn(move || {
            for stream in listener.incoming().flatten() {
                let proxy = serving.clone();
                // The node sees the broken connection for itself.
                spawn(move || proxy.serve(&stream).ok());
            }
        });
        Ok(proxy)
    }

    /// Sends the requests to the server of another proxy for a while.
    pub fn divert(&self, other: &Self, duration: Duration) {
        *self.diversion.lock() = Some((other.server_port, Instant::now() + duration));
    }

    fn current_port(&self) -> u16 {
        let diversion = self.diversion.lock().filter(|(_, end)| Instant::now() < *end);
        diversion.map_or(self.server_port, |(port, _)| port)
    }

    /// Keeps the connection open for as long as both ends do, so that nodes reuse it.
    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let port = self.current_port();
        let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        client.set_nodelay(true).and_then(|()| server.set_nodelay(true))?;
        scope(|threads| {
            threads.spawn(|| {
                let _ = io::copy(&mut &server, &mut { client });
                client.shutdown(Shutdown::Both)
            });
            let mut reader = BufReader::new(client);
            while let Ok(request) = Request::read(&mut reader)
                && port == self.current_port()
                && self.pass_on(request, client, &server).is_ok()
            {}
            server.shutdown(Shutdown::Write)
        })
    }

    fn pass_on(
        &self,
        mut request: Request,
        client: &TcpStream,
        server: &TcpStream,
    ) -> io::Result<()> {
        let (active, mut rng) = {
            let mut faults = self.faults.lock();
            faults.active.retain(|(_, end)| end.is_none_or(|end| Instant::now() < end));
            (faults.active.clone(), faults.rng.fork())
        };
        for (fault, _) in active {
            match fault {
                StoreFault::Slow(millis) => sleep(Duration::from_millis(rng.below(millis))),
                StoreFault::Outage { per_mille, is_total }
                    if (is_total || request.target().contains(layout::TOPICS))
                        && rng.chance(per_mille) =>
                {
                    reject(client, 503, "ServiceUnavailable")?;
                    if !request.head.starts_with("PUT") || rng.one_in(2) {
                        return Ok(());
                    }
                    sleep(Duration::from_millis(rng.below(2) * rng.below(LATE_MILLIS)));
                    // The response must not reach the node.
                    let mut late = TcpStream::connect(server.peer_addr()?)?;
                    return request.send(&late).and_then(|()| late.read_exact(&mut [0]));
                }
                StoreFault::RejectedDeletes if request.is_deletion() => {
                    return reject(client, 403, "AccessDenied");
                }
                StoreFault::CorruptPuts if request.has_records() && !rng.one_in(4) => {
                    let position = rng.index(request.body.len());
                    request.body[position] ^= 1;
                }
                _ => {}
            }
        }
        request.send(server)
    }
}

fn reject(mut client: &TcpStream, status: u16, code: &str) -> io::Result<()> {
    let body = format!("<Error><Code>{code}</Code></Error>");
    let length = body.len();
    let head = format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}");
    client.write_all(format!("{head}\r\n\r\n{body}").as_bytes())
}

impl Request {
    fn read(reader: &mut impl BufRead) -> io::Result<Self> {
        let (mut head, mut length) = (String::new(), 0);
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            if line.trim().is_empty() {
                break;
            }
            if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().map_err(io::Error::other)?;
            }
            head += &line;
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body)?;
        Ok(Self { head, body })
    }

    fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    fn is_deletion(&self) -> bool {
        self.head.starts_with("DELETE") || self.target().contains("?delete")
    }

    fn has_records(&self) -> bool {
        let name = self.target().rsplit('/').next();
        !self.body.is_empty() && name.and_then(layout::parse_object_name).is_some()
    }

    fn send(&self, mut server: &TcpStream) -> io::Result<()> {
        server.write_all(&[self.head.as_bytes(), b"\r\n", &self.body].concat())
    }
}
