//! Kafka and HTTP clients that never reconnect or re-authenticate by themselves.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use milena_auth::sasl::oauthbearer;
use milena_auth::sasl::scram::{ScramClient, ScramMechanism};
use milena_harness::TIMEOUT;
use milena_harness::process::{Process, encode_request, read_frame, unless_closed};
use milena_protocol::api::header::ResponseHeader;
use milena_protocol::api::sasl_authenticate::SaslAuthenticateRequest;
use milena_protocol::api::sasl_handshake::SaslHandshakeRequest;
use milena_protocol::api::{Request, response_header_version};
use milena_protocol::codec::Reader;
use milena_protocol::message::Message;
use openssl::pkey::PKey;
use openssl::ssl::{Ssl, SslContext, SslMethod};
use openssl::x509::X509;

use crate::security::login::basic_auth;

/// What a client authenticates with.
#[derive(Clone)]
pub enum Login {
    Password {
        user: String,
        password: String,
    },
    DelegationToken {
        id: String,
        secret: String,
    },
    BearerToken(String),
    /// A private key and its certificate, in PEM.
    Certificate(String),
}

trait Stream: Read + Write + Send {}

impl<S: Read + Write + Send> Stream for S {}

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

/// Does not verify the node's certificate.
fn connect_with_tls(address: &str, login: &Login) -> Option<Box<dyn Stream>> {
    let mut tls = SslContext::builder(SslMethod::tls_client()).unwrap();
    if let Login::Certificate(pem) = login {
        tls.set_private_key(&PKey::private_key_from_pem(pem.as_bytes()).unwrap()).unwrap();
        tls.set_certificate(&X509::from_pem(pem.as_bytes()).unwrap()).unwrap();
    }
    Some(Box::new(Ssl::new(&tls.build()).unwrap().connect(connect(address)).ok()?))
}

/// A connection in Kafka's protocol. Its methods return `None` once the node has closed it.
pub struct Kafka(Box<dyn Stream>);

impl Kafka {
    /// Connects and authenticates; `None` if the node rejects the credential.
    pub fn open(node: &Process, login: &Login) -> Option<Self> {
        if let Login::Certificate(_) = login {
            return Self::open_with_tls(&node.listeners["SSL"], login);
        }
        let mut connection = Self(Box::new(connect(&node.listeners["SASL_PLAINTEXT"])));
        connection.authenticate(login)?;
        Some(connection)
    }

    pub fn open_with_tls(address: &str, login: &Login) -> Option<Self> {
        connect_with_tls(address, login).map(Self)
    }

    pub fn authenticate(&mut self, login: &Login) -> Option<()> {
        let mechanism = ScramMechanism::Sha256;
        let (mut scram, first) = match login {
            Login::Password { user, password } => {
                ScramClient::begin(mechanism, user, password, "nonce")
            }
            Login::DelegationToken { id, secret } => {
                ScramClient::begin_by_token(mechanism, id, secret, "nonce")
            }
            Login::BearerToken(token) => {
                self.call(&SaslHandshakeRequest { mechanism: "OAUTHBEARER".into() }, 1)?;
                let challenge = self.exchange(oauthbearer::login(token, []).unwrap())?;
                return challenge.is_empty().then_some(());
            }
            Login::Certificate(_) => return Some(()),
        };
        self.call(&SaslHandshakeRequest { mechanism: mechanism.name().into() }, 1)?;
        let proof = scram.prove(&self.exchange(first)?).unwrap();
        self.exchange(proof).map(drop)
    }

    fn exchange(&mut self, message: Vec<u8>) -> Option<Vec<u8>> {
        let response = self.call(&SaslAuthenticateRequest { auth_bytes: message.into() }, 2)?;
        response.error_code.is_none().then(|| response.auth_bytes.to_vec())
    }

    pub fn call<R: Request>(&mut self, request: &R, version: i16) -> Option<R::Response> {
        self.send(request, version)?;
        self.receive::<R>(version)
    }

    pub fn send<R: Request>(&mut self, request: &R, version: i16) -> Option<()> {
        unless_closed(self.0.write_all(&encode_request(request, version, 1)))
    }

    pub fn receive<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        let frame = unless_closed(read_frame(&mut self.0))?;
        let mut reader = Reader::new(frame.into());
        ResponseHeader::read(&mut reader, response_header_version::<R>(version)).unwrap();
        Some(R::Response::read(&mut reader, version).unwrap())
    }
}

/// A keep-alive HTTPS connection. Its methods return `None` once the node has closed it.
pub struct Http {
    stream: BufReader<Box<dyn Stream>>,
    /// The headers of every request.
    headers: String,
}

impl Http {
    pub fn open(node: &Process, login: &Login) -> Option<Self> {
        let address = node.http.as_ref().unwrap();
        let authorization = match login {
            Login::Password { user, password } => basic_auth(user, password),
            Login::BearerToken(token) => format!("Authorization: Bearer {token}\r\n"),
            Login::DelegationToken { .. } | Login::Certificate(_) => String::new(),
        };
        let stream = BufReader::new(connect_with_tls(address, login)?);
        Some(Self { stream, headers: format!("Host: {address}\r\n{authorization}") })
    }

    /// Sends a GET, reads its whole response, and returns the status.
    pub fn get(&mut self, path: &str) -> Option<u16> {
        self.send_head("GET", path, "")?;
        let (status, length) = self.read_head()?;
        match length {
            Some(length) => unless_closed(self.stream.read_exact(&mut vec![0; length]))?,
            None => while self.read_chunk().is_some() {},
        }
        Some(status)
    }

    pub fn send_head(&mut self, method: &str, path: &str, more_headers: &str) -> Option<()> {
        self.write(&format!("{method} {path} HTTP/1.1\r\n{}{more_headers}\r\n", self.headers))
    }

    pub fn send_chunk(&mut self, chunk: &str) -> Option<()> {
        self.write(&format!("{:x}\r\n{chunk}\r\n", chunk.len()))
    }

    /// The status of a response, and its length unless it is chunked.
    pub fn read_head(&mut self) -> Option<(u16, Option<usize>)> {
        let status = self.read_line()?.split(' ').nth(1)?.parse().unwrap();
        let mut length = None;
        while let Some(header) = Some(self.read_line()?).filter(|line| !line.is_empty()) {
            let value = header.strip_prefix("content-length: ");
            length = length.or(value.map(|value| value.parse().unwrap()));
        }
        Some((status, length))
    }

    /// The next chunk of a response; `None` at its end.
    pub fn read_chunk(&mut self) -> Option<String> {
        let length = usize::from_str_radix(&self.read_line()?, 16).unwrap();
        let mut chunk = vec![0; length + 2];
        unless_closed(self.stream.read_exact(&mut chunk))?;
        (length > 0).then(|| String::from_utf8_lossy(&chunk[..length]).into_owned())
    }

    fn write(&mut self, text: &str) -> Option<()> {
        unless_closed(self.stream.get_mut().write_all(text.as_bytes()))
    }

    fn read_line(&mut self) -> Option<String> {
        let mut line = String::new();
        (unless_closed(self.stream.read_line(&mut line))? > 0).then(|| line.trim_end().to_owned())
    }
}
