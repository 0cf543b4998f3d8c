//! A node in this process, on loopback: the queries, forms, bodies and headers of HTTP requests,
//! and the framing of a Kafka connection.
//!
//! Paths are fixed, and none of them makes the node connect anywhere. A panic is on a thread of the
//! node, so it prints no input in a release build: repeat the seed in a debug build.

use std::error::Error;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use milena_broker::server::{Node, ServeError};
use milena_runtime::config::{Config, ConfigSources, Secret};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::parser::Harness;

const TIMEOUT: Duration = Duration::from_secs(60);
const SETTINGS: [&str; 4] = [
    "cluster.id=c",
    "listeners=PLAINTEXT://127.0.0.1:0",
    "http.listeners=http://127.0.0.1:0",
    "milena.schema.registry.listeners=http://127.0.0.1:0",
];
const RECORDS: &str = concat!(
    r#"{"partition_id":0,"value":{"type":"JSON","data":{"id":7,"a":"}\"<"}}} "#,
    r#"{"key":{"type":"BINARY","data":"AAE="},"headers":[{"name":"a","value":"Yg=="}]}"#,
);

/// Where an input goes.
#[derive(Clone, Copy)]
enum Slot {
    Query,
    /// The fields of a form, after these fixed ones. The first field of a name counts.
    Form(&'static str),
    Json,
    Header(&'static str),
    /// A header of a request to the schema registry.
    RegistryHeader(&'static str),
}

/// A path, the slot and the seed of an input, and the status of the response to that seed. Records
/// are read from the topic `r`, and written to `w`.
const REQUESTS: [(&str, Slot, &str, u16); 20] = [
    (
        "/console/topics/r/records",
        Slot::Query,
        "at=2026-05-04+13:30&where=id+%3E+1&header=a=b",
        200,
    ),
    ("/console/topics/r/records", Slot::Query, "older=0-2&json=id=7&exact_key=a&value=7", 200),
    ("/console/topics/r/records", Slot::Query, "next=0-1&from=oldest&at=1&partition=0", 200),
    ("/console/topics/r/records/view", Slot::Query, "partition=0&offset=0", 200),
    ("/console/topics/r/records/export", Slot::Query, "format=csv&limit=5", 200),
    ("/console/topics", Slot::Query, "q=r&sort=name&page=1", 200),
    ("/v3/clusters/c/topics/r/partitions/0/records", Slot::Query, "offset=0&limit=5", 200),
    ("/metrics", Slot::Query, "topic=r", 200),
    (
        "/console/topics/w/records",
        Slot::Form(""),
        "partition=0&key_format=hex&key=00+ff&value_format=json&value=[1]&headers=a=\\x41%0Ab",
        303,
    ),
    ("/console/topics/r/trim", Slot::Form("previewed=&"), "time=2026-05-04+13:30", 200),
    // The topic exists, so the form is read and then rejected.
    ("/console/topics", Slot::Form("name=r&"), "retention.ms=7d&settings=segment.bytes=1GiB", 400),
    ("/console/moves", Slot::Form("topic=w&"), "partition=0&nodes=1,+1&rate=10MB", 303),
    (
        "/console/schemas",
        Slot::Form("check=1&subject=s&"),
        "type=AVRO&schema=\"long\"&references=",
        200,
    ),
    (
        "/console/schemas",
        Slot::Form("check=1&subject=s&type=AVRO&schema=\"long\"&references="),
        "M=money@1%0AN=money@latest",
        422,
    ),
    ("/v3/clusters/c/topics/w/records", Slot::Json, RECORDS, 200),
    ("/healthz", Slot::Header("Host"), "[::1]:8080", 200),
    ("/healthz", Slot::Header("Authorization"), "Basic YTpi", 200),
    ("/console", Slot::Header("Accept-Encoding"), "gzip;q=0.5, identity", 200),
    ("/subjects", Slot::RegistryHeader("Accept"), "application/json;q=0.5, */*;q=0.1", 200),
    ("/subjects", Slot::RegistryHeader("Host"), "registry.svc.:8081", 200),
];

struct RunningNode {
    kafka: SocketAddr,
    http: SocketAddr,
    registry: SocketAddr,
    stop: Arc<Notify>,
    served: JoinHandle<Result<(), ServeError>>,
    runtime: Runtime,
    _directory: TempDir,
}

impl RunningNode {
    fn start() -> Result<Self, Box<dyn Error>> {
        let directory = tempfile::tempdir()?;
        let own = format!("log.dirs={}", directory.path().display());
        let set = SETTINGS.map(String::from).into_iter().chain([own]).map(Secret::new).collect();
        let config = Config::load(&ConfigSources { set, ..ConfigSources::default() })?;
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let entered = runtime.enter();
        let mut node = Node::start(config, Instant::now(), |_, _| ())?;
        milena_http::serve(&mut node);
        drop(entered);
        let (stop, (ready, is_ready)) = (Arc::new(Notify::new()), mpsc::channel());
        let requested = stop.clone();
        let served = runtime.spawn_blocking(move || {
            let controller = node.broker().controllers.local.clone();
            let stopped = || async {
                requested.notified().await;
                Ok(())
            };
            let served = node.serve_until(stopped, |banner| {
                let ports = [
                    &banner.listeners[0].1,
                    &banner.http[0].endpoint,
                    &banner.registry[0].endpoint,
                ];
                let _ = ready.send(ports.map(|it| SocketAddr::from(([127, 0, 0, 1], it.port))));
            });
            tokio::runtime::Handle::current().block_on(async {
                let served = served.await;
                // A controller that outlives its directory ends the process.
                controller.stop();
                let mut view = controller.watch();
                while view.changed().await.is_ok() {}
                served
            })
        });
        let [kafka, http, registry] = is_ready.recv()?;
        Ok(Self { kafka, http, registry, stop, served, runtime, _directory: directory })
    }

    /// Returns the status of the response.
    fn request(&self, path: &str, slot: Slot, input: &[u8]) -> Result<u16, String> {
        let mut headers = vec![("Sec-Fetch-Site", b"same-origin".to_vec())];
        let (mut target, mut body) = (path.to_owned(), Vec::new());
        match slot {
            Slot::Query => {
                let escape = |byte: &u8| match byte {
                    b'!' | b'$'..=b';' | b'=' | b'?'..=b'~' => char::from(*byte).to_string(),
                    _ => format!("%{byte:02x}"),
                };
                target = format!("{path}?{}", input.iter().map(escape).collect::<String>());
            }
            Slot::Form(fixed) => {
                headers.push(("Content-Type", b"application/x-www-form-urlencoded".to_vec()));
                body = [fixed.as_bytes(), input].concat();
            }
            Slot::Json => {
                headers.push(("Content-Type", b"application/json".to_vec()));
                body = input.to_vec();
            }
            Slot::Header(name) | Slot::RegistryHeader(name) => {
                let value = input.iter().copied().filter(|byte| !byte.is_ascii_control());
                headers.push((name, value.collect()));
            }
        }
        if headers.iter().all(|(name, _)| *name != "Host") {
            headers.push(("Host", b"localhost".to_vec()));
        }
        headers.push(("Content-Length", body.len().to_string().into()));
        let method = if matches!(slot, Slot::Form(_) | Slot::Json) { "POST" } else { "GET" };
        let mut request = format!("{method} {target} HTTP/1.1\r\n").into_bytes();
        for (name, value) in headers {
            request.extend([name.as_bytes(), b": ", &value, b"\r\n"].concat());
        }
        request.extend([&b"Connection: close\r\n\r\n"[..], &body].concat());
        let address = if let Slot::RegistryHeader(_) = slot { self.registry } else { self.http };
        let response = exchange(address, &request, false).map_err(|error| error.to_string())?;
        let status = response.get(9..12).and_then(|it| str::from_utf8(it).ok()?.parse().ok());
        match status {
            None => Err("the connection was closed without a response".to_owned()),
            Some(500) => Err(String::from_utf8_lossy(&response).into_owned()),
            Some(status) => Ok(status),
        }
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.stop.notify_one();
        let _ = self.runtime.block_on(&mut self.served);
    }
}

/// Sends bytes, and returns all that the node sends until it closes the connection.
fn exchange(address: SocketAddr, request: &[u8], ends_input: bool) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(request)?;
    if ends_input {
        // This fails if the node has closed the connection already.
        let _ = stream.shutdown(Shutdown::Write);
    }
    let mut response = Vec::new();
    match stream.read_to_end(&mut response) {
        Err(error) if error.kind() != io::ErrorKind::ConnectionReset => Err(error),
        _ => Ok(response),
    }
}

pub fn http_requests() -> Harness {
    let node = RunningNode::start().expect("the node starts");
    let post = |path, body: &str| node.request(path, Slot::Json, body.as_bytes());
    for name in ["r", "w"] {
        let topic = format!(r#"{{"topic_name":"{name}"}}"#);
        assert_eq!(post("/v3/clusters/c/topics", &topic), Ok(201));
    }
    assert_eq!(post("/v3/clusters/c/topics/r/records", RECORDS), Ok(200));
    let seeds = REQUESTS.map(|(_, _, seed, _)| seed).into_iter().enumerate();
    Harness::indexed(seeds, move |index, input| {
        let Some((path, slot, _, status)) = REQUESTS.get(index) else { return Ok(false) };
        Ok(node.request(path, *slot, input)? == *status)
    })
}

/// The node must close a connection whose input has ended, whatever it has received.
pub fn connection() -> Harness {
    let node = RunningNode::start().expect("the node starts");
    let api_versions = b"\0\0\0\x0b\0\x12\0\0\0\0\0\x07\0\x01f";
    Harness::of_bytes([api_versions.repeat(3)], move |bytes| {
        // The closure must own the whole node, not only its address.
        let node = &node;
        exchange(node.kafka, bytes, true).map(|_| true).map_err(|error| error.to_string())
    })
}
