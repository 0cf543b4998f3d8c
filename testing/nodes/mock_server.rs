//! A scripted HTTP server on loopback, with or without TLS, that can also act as a proxy.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::{fs, thread};

use flate2::write::GzEncoder;
use milena_auth::rustls::{ServerConfig, ServerConnection, StreamOwned};
use milena_auth::tls::{
    CertificateStore, ClientAuth, Identity, ServerTls, TlsVersions, server_config,
};
use milena_harness::command::stdout_of;
use milena_harness::process::broker::until;
use parking_lot::Mutex;

/// A host that is not loopback to `milena`, although connections to it stay on this machine.
pub const REMOTE_HOST: &str = "0.0.0.0";

/// A command for `milena` that inherits no proxy, truststore or collector from the environment.
pub fn milena() -> Command {
    let mut command = Command::new(milena_harness::milena());
    for (name, _) in std::env::vars_os() {
        let upper = name.to_string_lossy().to_uppercase();
        if upper.ends_with("_PROXY") || upper.starts_with("OTEL_") || upper.starts_with("SSL_") {
            command.env_remove(name);
        }
    }
    command
}

/// The files `ca.pem`, and `leaf.pem` with `leaf.key` for servers and clients on this machine.
pub struct Certificates(tempfile::TempDir);

impl Certificates {
    pub fn generate() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let extensions = format!("subjectAltName=IP:127.0.0.1,IP:{REMOTE_HOST}");
        fs::write(directory.path().join("extensions"), extensions).unwrap();
        let key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
        for arguments in [
            format!("req -x509 {key} -subj /CN=ca -keyout ca.key -out ca.pem"),
            format!("req {key} -subj /CN=leaf -keyout leaf.key -out leaf.csr"),
            "x509 -req -in leaf.csr -CA ca.pem -CAkey ca.key -set_serial 2 -extfile extensions \
             -out leaf.pem"
                .to_owned(),
        ] {
            stdout_of(Command::new("openssl").args(arguments.split(' ')).current_dir(&directory));
        }
        Self(directory)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn server(&self, client_auth: ClientAuth) -> Arc<ServerConfig> {
        let read = |name| fs::read(self.path(name)).unwrap();
        let settings = ServerTls {
            identity: Identity::read(&read("leaf.key"), &read("leaf.pem")).unwrap(),
            client_auth,
            authorities: Some(CertificateStore::read(&read("ca.pem")).unwrap()),
            versions: TlsVersions::default(),
        };
        server_config(&settings).unwrap()
    }
}

#[derive(Clone, Debug)]
pub struct Request {
    pub head: String,
    pub body: Vec<u8>,
}

impl Request {
    pub fn method(&self) -> &str {
        self.head.split(' ').next().unwrap()
    }

    /// The path, or the host and port of a `CONNECT`.
    pub fn target(&self) -> &str {
        self.head.split(' ').nth(1).unwrap()
    }

    /// The value of a header; empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(other, _)| other.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value)
    }

    pub fn read(stream: impl Read) -> io::Result<Self> {
        let mut reader = BufReader::new(stream);
        let mut request = Self { head: String::new(), body: Vec::new() };
        while !request.head.ends_with("\r\n\r\n") {
            if reader.read_line(&mut request.head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut request.body)?;
        Ok(request)
    }
}

/// A serialized response. Each header is a line without its end.
pub fn response(status: u16, headers: &[&str], body: impl AsRef<[u8]>) -> Vec<u8> {
    let body = body.as_ref();
    let length = format!("Content-Length: {}", body.len());
    let headers = [headers, &[length.as_str(), "Connection: close"][..]].concat().join("\r\n");
    [format!("HTTP/1.1 {status} Status\r\n{headers}\r\n\r\n").as_bytes(), body].concat()
}

pub fn redirect(status: u16, location: &str) -> Vec<u8> {
    response(status, &[&format!("Location: {location}")], "")
}

pub fn gzip_response(body: &str) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(body.as_bytes()).unwrap();
    response(200, &["Content-Encoding: gzip"], encoder.finish().unwrap())
}

/// A server that runs until the test binary ends.
pub struct MockServer {
    pub port: u16,
    scheme: &'static str,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl MockServer {
    /// Starts a server that handles one request after the other. `respond` also gets the number of
    /// earlier requests.
    pub fn start(
        tls: Option<Arc<ServerConfig>>,
        respond: impl Fn(&Request, usize) -> Vec<u8> + Send + 'static,
    ) -> Self {
        let scheme = if tls.is_some() { "https" } else { "http" };
        Self::listen(scheme, move |socket, requests| match &tls {
            Some(tls) => {
                let connection = ServerConnection::new(tls.clone()).unwrap();
                serve(StreamOwned::new(connection, socket), requests, &respond)
            }
            None => serve(socket, requests, &respond),
        })
    }

    /// Starts a proxy that tunnels every `CONNECT` to `server`.
    pub fn proxy_to(server: &Self) -> Self {
        let port = server.port;
        Self::listen("http", move |mut client, requests| {
            let request = Request::read(&client)?;
            requests.lock().push(request);
            let server = TcpStream::connect(("127.0.0.1", port))?;
            client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
            for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)]
            {
                thread::spawn(move || {
                    let _ = io::copy(&mut from, &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            }
            Ok(())
        })
    }

    fn listen(
        scheme: &'static str,
        handle: impl Fn(TcpStream, &Mutex<Vec<Request>>) -> io::Result<()> + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let recorded = requests.clone();
        thread::spawn(move || {
            for socket in listener.incoming().map_while(Result::ok) {
                // Clients may reject the certificate or give up on a response.
                let _ = handle(socket, &recorded);
            }
        });
        Self { port, scheme, requests }
    }

    pub fn url(&self, path: &str) -> String {
        format!("{}://127.0.0.1:{}{path}", self.scheme, self.port)
    }

    pub fn requests(&self) -> Vec<Request> {
        self.requests.lock().clone()
    }

    /// Waits until there are at least `count` requests, and returns all.
    pub fn await_requests(&self, count: usize) -> Vec<Request> {
        until("the server gets its requests", || self.requests.lock().len() >= count);
        self.requests()
    }
}

/// Starts an OpenTelemetry collector that accepts everything.
pub fn accepting_collector() -> MockServer {
    MockServer::start(None, |_, _| response(200, &[], "{}"))
}

pub fn endpoint_setting(collector: &MockServer) -> String {
    format!("milena.otlp.endpoint={}", collector.url(""))
}

fn serve(
    mut stream: impl Read + Write,
    requests: &Mutex<Vec<Request>>,
    respond: &impl Fn(&Request, usize) -> Vec<u8>,
) -> io::Result<()> {
    let request = Request::read(&mut stream)?;
    let earlier_count = requests.lock().len();
    let response = respond(&request, earlier_count);
    requests.lock().push(request);
    stream.write_all(&response)?;
    stream.flush()
}
