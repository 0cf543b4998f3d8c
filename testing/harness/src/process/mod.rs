//! A real broker process and a raw connection to it, for wire-level tests.

pub mod broker;
pub mod cluster;
pub mod new_mount;
pub mod secure_node;
pub mod shell;
pub mod small_disk;
pub mod traced_disk;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use bytes::Bytes;
use milena_programs::node::NodeAddresses;
use milena_protocol::api::api_versions::ApiVersionsRequest;
use milena_protocol::api::header::{RequestHeader, ResponseHeader};
use milena_protocol::api::{Request, request_header_version, response_header_version};
use milena_protocol::codec::{Reader, Writer};
use milena_protocol::message::Message;
use milena_seeds::quick_or_long;

use crate::background::Background;
use crate::binary::milena;
use crate::command::{CommandLine, joining, milena_at};
use crate::poll::{POLL_PAUSE, TIMEOUT, until, until_some};
use crate::settings::SMALL_INTERNAL_TOPICS;

pub use milena_programs::node::{NodeProcess, add_serve_arguments};

/// A broker that reads nothing for this long is assumed to have stopped reading.
const FULL_AFTER: Duration = Duration::from_millis(300);

/// Builds `milena serve` with the defaults of a test node, for a test that adds options or expects
/// the start to fail.
pub fn serve(directory: &Path, settings: &[&str]) -> Command {
    let mut command = Command::new(milena());
    add_serve_arguments(&mut command, directory, settings);
    command
}

/// Puts [`SMALL_INTERNAL_TOPICS`] before a test's settings. The long tests keep the defaults.
pub fn with_small_topics<'a>(settings: &[&'a str]) -> Vec<&'a str> {
    [quick_or_long(&SMALL_INTERNAL_TOPICS[..], &[]), settings].concat()
}

/// Returns the standard error of a start that must fail.
#[track_caller]
pub fn failed_start(directory: &Path, settings: &[&str]) -> String {
    Background::spawn(serve(directory, settings).args(["--log-level", "error"])).error()
}

/// A broker process, killed on drop.
pub struct Process {
    node: NodeProcess,
    pub address: String,
    /// The HTTP address, if HTTP is enabled.
    pub http: Option<String>,
    /// The address of each listener, by its name.
    pub listeners: BTreeMap<String, String>,
}

impl Process {
    /// Starts a broker on a directory and a free port, with additional settings.
    pub fn start(directory: &Path, settings: &[&str]) -> Self {
        Self::launch(Command::new(milena()), directory, settings)
    }

    /// Starts a node that joins the cluster at an address.
    pub fn join(address: &str, directory: &Path, settings: &[&str]) -> Self {
        Self::launch(joining(address), directory, settings)
    }

    /// Starts a broker using a command whose last word is the broker binary.
    pub fn launch(command: Command, directory: &Path, settings: &[&str]) -> Self {
        let mut process = Self::attempt(command, directory, settings);
        let NodeAddresses { listeners, http, .. } =
            process.node.wait_until_ready().expect("the broker starts");
        // Secure and controller-only nodes have no plaintext listener for clients.
        let names = ["PLAINTEXT", "SASL_SSL", "CONTROLLER", "SASL_PLAINTEXT"];
        let address = names.iter().find_map(|name| listeners.get(*name));
        let address = address.expect("the screen names the listener").clone();
        Self { address, http, listeners, ..process }
    }

    /// Starts a broker that is expected to fail.
    pub fn attempt(mut command: Command, directory: &Path, settings: &[&str]) -> Self {
        add_serve_arguments(&mut command, directory, settings);
        command.args(["--log-level", "error"]);
        let node = NodeProcess::spawn(&mut command).expect("the binary runs");
        Self { node, address: String::new(), http: None, listeners: BTreeMap::new() }
    }

    /// Starts a broker and kills it after a delay.
    pub fn interrupted(directory: &Path, settings: &[&str], after: Duration) {
        let process = Self::attempt(Command::new(milena()), directory, settings);
        moment(after);
        process.kill();
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.node.id()
    }

    /// Returns a size in `/proc/PID/status`, such as `VmRSS`, or `VmHWM` for its peak.
    pub fn memory_kib(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with(field)).expect("it runs");
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    /// Kills the process with SIGKILL.
    pub fn kill(mut self) {
        self.node.kill().expect("the process is ours");
    }

    /// Stops the process with SIGTERM and waits for its exit status.
    pub fn stop(mut self) -> ExitStatus {
        self.signal("TERM");
        self.until_exit()
    }

    /// Waits until the process exits by itself.
    pub fn until_exit(&mut self) -> ExitStatus {
        until_some("the process exits", || self.ended())
    }

    /// Pauses the process with SIGSTOP until it is resumed or killed.
    pub fn pause(&self) {
        self.signal("STOP");
        // The other threads run on until the one that got the signal is scheduled.
        let is_running = |thread: std::fs::DirEntry| {
            let state = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            state.contains(") R ") || state.contains(") S ")
        };
        until("the process has stopped", || {
            let threads = std::fs::read_dir(format!("/proc/{}/task", self.node.id()));
            !threads.expect("the process is ours").flatten().any(is_running)
        });
    }

    /// Resumes the process with SIGCONT.
    pub fn resume(&self) {
        self.signal("CONT");
    }

    fn signal(&self, name: &str) {
        self.node.signal(name).expect("the process is ours");
    }

    /// Returns the exit status if the process has exited.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.node.exit_status().expect("the process is ours")
    }

    /// Runs a command against this broker, which must succeed. Returns its standard output.
    #[track_caller]
    pub fn run(&self, line: &str) -> String {
        CommandLine::run(self, line)
    }

    /// Opens a connection.
    pub fn connect(&self) -> Connection {
        self.connect_to(&self.address)
    }

    /// Opens a connection to the listener of this name.
    pub fn connect_by(&self, listener: &str) -> Connection {
        self.connect_to(self.listeners.get(listener).expect("it has this listener"))
    }

    fn connect_to(&self, address: &str) -> Connection {
        Connection::open(address).expect("the broker listens")
    }
}

impl CommandLine for Process {
    fn command(&self, line: &str) -> Command {
        milena_at(&self.address, line)
    }
}

/// Lets time pass, to time a kill or outlast a protocol's interval. Use `until` for a condition.
pub fn moment(moment: Duration) {
    std::thread::sleep(moment);
}

/// A raw connection.
pub struct Connection {
    stream: TcpStream,
    correlation_id: i32,
}

impl Connection {
    /// Connects to a node that may still be starting. Returns `None` if it is not listening yet.
    pub fn open(address: &str) -> Option<Self> {
        let stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.set_nodelay(true).expect("no delay");
        Some(Self { stream, correlation_id: 0 })
    }

    /// Waits long enough for responses that take seconds of CPU time on a saturated machine.
    pub fn allow_slow_responses(&self) {
        self.stream.set_read_timeout(Some(10 * TIMEOUT)).expect("a timeout");
    }

    /// Sends raw bytes.
    pub fn send_raw(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).expect("the connection is open");
    }

    /// Sends a request without waiting for the response.
    pub fn send<R: Request>(&mut self, request: &R, version: i16) {
        let frame = self.request(request, version);
        self.send_raw(&frame);
    }

    /// Sends a request. Returns false if the broker has stopped reading.
    pub fn send_unless_full<R: Request>(&mut self, request: &R, version: i16) -> bool {
        let frame = self.request(request, version);
        self.stream.set_write_timeout(Some(FULL_AFTER)).expect("a timeout");
        self.stream.write_all(&frame).is_ok()
    }

    fn request<R: Request>(&mut self, request: &R, version: i16) -> Bytes {
        self.correlation_id += 1;
        encode_request(request, version, self.correlation_id)
    }

    /// Returns the correlation id of the last request.
    pub fn sent(&self) -> i32 {
        self.correlation_id
    }

    /// Reads the next frame. Returns `None` if the broker has closed the connection, and panics if
    /// it stays silent.
    pub fn frame(&mut self) -> Option<Bytes> {
        unless_closed(read_frame(&mut self.stream)).map(Bytes::from)
    }

    /// Returns whether the connection stays open and briefly receives nothing.
    pub fn is_silent(&mut self) -> bool {
        let stream = &self.stream;
        stream.set_read_timeout(Some(Duration::from_millis(200))).expect("a timeout");
        // With a timeout, even an ignored signal can interrupt it, such as that of a child's exit.
        let peeked = loop {
            match stream.peek(&mut [0]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                peeked => break peeked,
            }
        };
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Receives the response to a request.
    pub fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        self.receive_unless_closed::<R>(version).expect("a response")
    }

    /// Receives the response to a request, or `None` if the broker closes the connection.
    pub fn receive_unless_closed<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        let mut reader = Reader::new(self.frame()?);
        ResponseHeader::read(&mut reader, response_header_version::<R>(version)).expect("header");
        let response = R::Response::read(&mut reader, version).expect("a body");
        reader.finish().expect("no bytes are left");
        Some(response)
    }

    /// Returns whether the broker responds to ApiVersions, instead of closing the connection.
    pub fn is_served(&mut self) -> bool {
        self.send(&ApiVersionsRequest::default(), 0);
        // The error code follows the correlation id.
        self.frame().is_some_and(|frame| frame[4..6] == [0, 0])
    }

    /// Keeps sending requests for the given duration.
    pub fn work_for(&mut self, span: Duration) {
        let began = std::time::Instant::now();
        while began.elapsed() < span {
            assert!(self.is_served());
            moment(POLL_PAUSE);
        }
    }

    /// Sends a request and waits for the response.
    pub fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        self.send(request, version);
        self.receive::<R>(version)
    }

    /// As [`Connection::ask`], with another client id.
    pub fn ask_as<R: Request>(&mut self, client: &str, request: &R, version: i16) -> R::Response {
        self.correlation_id += 1;
        let frame = encode_request_of(client, request, version, self.correlation_id);
        self.stream.write_all(&frame).expect("the request is sent");
        self.receive::<R>(version)
    }
}

/// Reads a frame, and returns it without its length.
pub fn read_frame(stream: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

/// `None` if the node has closed the connection. Panics if the read timed out.
pub fn unless_closed<T>(result: io::Result<T>) -> Option<T> {
    let is_timeout = |error: &io::Error| error.kind() == io::ErrorKind::WouldBlock;
    assert!(!result.as_ref().is_err_and(is_timeout), "the connection is still open");
    result.ok()
}

/// Encodes the frame of a request of the client `test`.
pub fn encode_request<R: Request>(request: &R, version: i16, correlation_id: i32) -> Bytes {
    encode_request_of("test", request, version, correlation_id)
}

fn encode_request_of<R: Request>(
    client: &str,
    request: &R,
    version: i16,
    correlation_id: i32,
) -> Bytes {
    let mut writer = Writer::new();
    writer.plain().extend_from_slice(&[0; 4]);
    let client_id = Some(client.into());
    let header =
        RequestHeader { api_key: R::NUMBER, api_version: version, correlation_id, client_id };
    header.write(&mut writer, request_header_version::<R>(version));
    request.write(&mut writer, version);
    writer.patch_frame_length();
    writer.into_bytes().expect("a request that can be written")
}
