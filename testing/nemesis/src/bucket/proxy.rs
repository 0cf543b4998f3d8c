//! An HTTP proxy on loopback between one node and the object store, which injects its faults.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use milena_seeds::Rng;
use milena_tier::layout;
use parking_lot::Mutex;

use crate::operator::StoreFault;

/// The longest time after which a failed write still takes effect.
const LATE_MILLIS: u64 = 3_000;

/// What the proxies of all nodes share.
#[derive(Debug)]
pub(super) struct StoreFaults {
    pub(super) rng: Rng,
    /// Each with its end.
    pub(super) active: Vec<(StoreFault, Instant)>,
    pub(super) bucket_port: u16,
    /// A second store, which stands for an empty mount point.
    pub(super) empty_port: u16,
}

#[derive(Clone, Debug)]
pub(super) struct StoreProxy {
    pub(super) port: u16,
    /// Requests go to the empty store until this time.
    pub(super) mounted_at: Arc<Mutex<Instant>>,
    faults: Arc<Mutex<StoreFaults>>,
}

struct Request {
    /// The request line and the headers, without the empty line.
    head: String,
    body: Vec<u8>,
}

impl StoreProxy {
    /// Serves until this process ends.
    pub(super) fn begin(faults: Arc<Mutex<StoreFaults>>) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let mounted_at = Arc::new(Mutex::new(Instant::now()));
        let proxy = Self { port: listener.local_addr()?.port(), mounted_at, faults };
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

    /// Serves one request, and closes the connection.
    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        let mut request = Request::read(client)?;
        let (active, mut rng, port) = {
            let (mut faults, now) = (self.faults.lock(), Instant::now());
            faults.active.retain(|(_, end)| now < *end);
            let is_mounted = now >= *self.mounted_at.lock();
            let port = if is_mounted { faults.bucket_port } else { faults.empty_port };
            (faults.active.clone(), faults.rng.fork(), port)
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
                    return request.forward(port, &mut io::sink());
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
        request.forward(port, &mut client)
    }
}

fn reject(mut client: &TcpStream, status: u16, code: &str) -> io::Result<()> {
    let body = format!("<Error><Code>{code}</Code></Error>");
    let length = body.len();
    let head = format!("HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}");
    client.write_all(format!("{head}\r\n\r\n{body}").as_bytes())
}

impl Request {
    fn read(stream: &TcpStream) -> io::Result<Self> {
        let (mut reader, mut head, mut length) = (BufReader::new(stream), String::new(), 0);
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

    fn forward(&self, port: u16, client: &mut impl Write) -> io::Result<()> {
        let mut store = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        store.write_all(
            &[self.head.as_bytes(), b"Connection: close\r\n\r\n", &self.body].concat(),
        )?;
        io::copy(&mut store, client).map(drop)
    }
}
