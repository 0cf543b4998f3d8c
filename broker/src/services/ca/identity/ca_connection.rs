//! A blocking connection to the CA service of another node.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milena_auth::node_certificate::NodeCertificate;
use milena_auth::rustls::pki_types::ServerName;
use milena_auth::rustls::{ClientConfig, ClientConnection, StreamOwned};
use milena_runtime::system::blocking_calls::check_may_block;

use super::protocol::{CaRequest, CaResponse, MAX_MESSAGE_BYTES};

/// A connection whose TLS handshake is complete.
pub struct CaConnection(StreamOwned<ClientConnection, TimedSocket>);

/// A socket with one deadline for all of its reads and writes.
struct TimedSocket {
    stream: TcpStream,
    deadline: Instant,
}

impl TimedSocket {
    fn time_left(&self) -> io::Result<Option<Duration>> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(Some(left)) }
    }
}

impl io::Read for TimedSocket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(self.time_left()?)?;
        self.stream.read(buffer)
    }
}

impl io::Write for TimedSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(self.time_left()?)?;
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CaConnection {
    /// Connects to `HOST:PORT`. Connecting may take `timeout`, and so may the rest of the exchange.
    ///
    /// # Errors
    /// When the node cannot be reached, or its certificate is rejected.
    pub fn open(address: &str, tls: Arc<ClientConfig>, timeout: Duration) -> io::Result<Self> {
        check_may_block("look up a name");
        let mut stream = Err(io::Error::from(io::ErrorKind::AddrNotAvailable));
        for address in address.to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&address, timeout));
        }
        let stream = stream?;
        stream.set_nodelay(true)?;
        // The CA identifies the server, so its address is not compared.
        let name = ServerName::IpAddress(stream.peer_addr()?.ip().into());
        let mut connection = ClientConnection::new(tls, name).map_err(io::Error::other)?;
        let mut socket = TimedSocket { stream, deadline: Instant::now() + timeout };
        while connection.is_handshaking() {
            connection.complete_io(&mut socket)?;
        }
        Ok(Self(StreamOwned::new(connection, socket)))
    }

    /// Gives the rest of the exchange this long from now on.
    pub fn extend_deadline(&mut self, timeout: Duration) {
        self.0.sock.deadline = Instant::now() + timeout;
    }

    pub fn protocol(&self) -> Option<&[u8]> {
        self.0.conn.alpn_protocol()
    }

    /// The server's certificate.
    pub fn server(&self) -> Option<NodeCertificate> {
        NodeCertificate::from_der(self.0.conn.peer_certificates()?.first()?)
    }

    pub fn call(&mut self, request: &CaRequest) -> io::Result<CaResponse> {
        self.send(&serde_json::to_vec(request)?)?;
        // The parser's error may quote the response, which can hold a key.
        serde_json::from_slice(&self.receive()?).map_err(|_| io::Error::other("malformed response"))
    }

    pub(super) fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let length = u32::try_from(message.len()).map_err(io::Error::other)?;
        self.0.write_all(&[&length.to_be_bytes(), message].concat())?;
        self.0.flush()
    }

    pub(super) fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > MAX_MESSAGE_BYTES {
            return Err(io::Error::other("the response is too large"));
        }
        let mut message = vec![0; length];
        self.0.read_exact(&mut message)?;
        Ok(message)
    }
}
