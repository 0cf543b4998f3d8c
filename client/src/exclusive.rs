//! A connection that one task uses for one API. That task writes and reads the socket itself, so a
//! round trip wakes it once, and passes no channel. This is for nodes, and not a stable API.

use std::marker::PhantomData;
use std::pin::Pin;

use milena_protocol::api::header::RequestHeader;
use milena_protocol::api::{Request, request_header_version};
use milena_protocol::codec::Writer;
use tokio::time::{Instant, Sleep};

use crate::arrivals::Arrivals;
use crate::connection::{Connection, Feature, garbled, read_response};
use crate::error::ClientError;
use crate::wire::DirectSocket;

/// Enough for most requests, so that their buffer is allocated once.
const REQUEST_BYTES: usize = 1024;

/// A connection for requests of type `R`. After an error it must be dropped.
#[derive(Debug)]
pub struct ExclusiveConnection<R> {
    connection: Connection,
    socket: DirectSocket,
    header: RequestHeader,
    /// The correlation id of the last [`Self::send`].
    awaited: i32,
    /// It stays registered, because postponing a timer takes no lock.
    timeout: Pin<Box<Sleep>>,
    request: PhantomData<fn(R)>,
}

impl<R: Request> ExclusiveConnection<R> {
    /// Takes over a connection.
    ///
    /// # Errors
    /// When it is lost or has requests in flight, or the broker supports no version of `R`.
    pub async fn new(connection: Connection) -> Result<Self, ClientError> {
        let header = RequestHeader {
            api_key: R::NUMBER,
            api_version: connection.version_of::<R>()?,
            correlation_id: 0,
            client_id: Some(connection.options.client_id.as_str().into()),
        };
        let socket = connection.wire.take_socket().await?;
        let timeout = Box::pin(tokio::time::sleep(connection.options.request_timeout));
        Ok(Self { connection, socket, header, awaited: -1, timeout, request: PhantomData })
    }

    /// Queues a request for [`Self::receive`], and starts its timeout.
    ///
    /// # Errors
    /// When it cannot be encoded.
    pub fn send(&mut self, request: &R) -> Result<(), ClientError> {
        self.awaited = self.socket.next_correlation_id();
        self.timeout.as_mut().reset(Instant::now() + self.connection.options.request_timeout);
        self.send_unawaited(request)
    }

    /// Queues a request whose response is discarded.
    ///
    /// # Errors
    /// When it cannot be encoded.
    pub fn send_unawaited(&mut self, request: &R) -> Result<(), ClientError> {
        let (mut writer, version) = (Writer::with_capacity(REQUEST_BYTES), self.header.api_version);
        writer.plain().extend_from_slice(&[0; 4]);
        self.header.correlation_id = self.socket.next_correlation_id();
        self.header.write(&mut writer, request_header_version::<R>(version));
        request.write(&mut writer, version);
        writer.patch_frame_length();
        let queued = writer.into_bytes().map(|frame| self.socket.queue(frame));
        queued.map_err(|error| ClientError::Unwritable { api: R::KEY, why: error.to_string() })
    }

    /// Writes the queued requests, and waits for the response to the last [`Self::send`].
    /// Cancel-safe.
    ///
    /// # Errors
    /// When the response does not arrive in time, or cannot be decoded.
    pub async fn receive(&mut self) -> Result<R::Response, ClientError> {
        let frame = loop {
            tokio::select! {
                biased;
                frame = self.socket.response_to(self.awaited) => break frame?,
                () = &mut self.timeout => {}
            }
            let after = self.connection.options.request_timeout;
            let Some(time_left) = self.arrivals().time_left(after) else {
                let address = self.connection.address().to_owned();
                return Err(ClientError::TimedOut { address, api: R::KEY, after });
            };
            self.timeout.as_mut().reset(Instant::now() + time_left);
        };
        read_response::<R>(frame, self.header.api_version)
            .map_err(|why| garbled(&self.connection.wire, R::KEY, &why))
    }

    /// See [`Connection::arrivals`].
    pub fn arrivals(&self) -> &Arrivals {
        self.connection.arrivals()
    }

    /// See [`Connection::features`].
    pub fn features(&self) -> &[Feature] {
        self.connection.features()
    }

    /// Whether its session is about to expire, or its key has been replaced.
    pub fn is_retired(&self) -> bool {
        self.connection.needs_renewal()
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::api::api_versions::{ApiVersion, ApiVersionsRequest, ApiVersionsResponse};
    use milena_protocol::api::header::ResponseHeader;
    use milena_protocol::message::Message;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::connection::ConnectionOptions;

    /// A frame whose throttle time is the negated correlation id.
    fn response(correlation_id: i32) -> Vec<u8> {
        let api_key = ApiVersionsRequest::NUMBER;
        let api_keys = vec![ApiVersion { api_key, min_version: 4, max_version: 4 }];
        let mut writer = Writer::new();
        writer.plain().extend_from_slice(&[0; 4]);
        ResponseHeader { correlation_id }.write(&mut writer, 0);
        ApiVersionsResponse { api_keys, throttle_time_ms: -correlation_id, ..Default::default() }
            .write(&mut writer, 4);
        writer.patch_frame_length();
        writer.into_bytes().unwrap().to_vec()
    }

    /// Returns a connection that has queued request 1, and the server's socket.
    async fn connect() -> (ExclusiveConnection<ApiVersionsRequest>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.readable().await.unwrap();
            stream.write_all(&response(0)).await.unwrap();
            stream
        };
        let opened = Connection::open(&address, ConnectionOptions::default());
        let (opened, stream) = tokio::join!(opened, server);
        let mut connection = ExclusiveConnection::new(opened.unwrap()).await.unwrap();
        connection.send(&ApiVersionsRequest::default()).unwrap();
        (connection, stream)
    }

    #[tokio::test]
    async fn a_cancelled_wait_continues_in_the_middle_of_a_response() {
        let (mut connection, mut server) = connect().await;
        let second = response(2);
        server.write_all(&[&response(1), &second[..6]].concat()).await.unwrap();
        connection.receive().await.unwrap();
        connection.send(&Default::default()).unwrap();
        tokio::select! {
            biased;
            early = connection.receive() => panic!("half a response gave {early:?}"),
            () = async {} => {}
        }
        server.write_all(&second[6..]).await.unwrap();
        assert_eq!(connection.receive().await.unwrap().throttle_time_ms, -2);
    }

    #[tokio::test]
    async fn an_unawaited_response_is_skipped() {
        let (mut connection, mut server) = connect().await;
        connection.send_unawaited(&Default::default()).unwrap();
        server.write_all(&[1, 2, 3].map(response).concat()).await.unwrap();
        assert_eq!(connection.receive().await.unwrap().throttle_time_ms, -1);
        connection.send(&Default::default()).unwrap();
        assert_eq!(connection.receive().await.unwrap().throttle_time_ms, -3);
    }

    #[tokio::test]
    async fn a_response_out_of_order_is_an_error() {
        let (mut connection, mut server) = connect().await;
        server.write_all(&response(2)).await.unwrap();
        assert!(matches!(connection.receive().await, Err(ClientError::Garbled { .. })));
    }

    #[tokio::test]
    async fn a_silent_broker_times_out() {
        let (mut connection, _server) = connect().await;
        tokio::time::pause();
        assert!(matches!(connection.receive().await, Err(ClientError::TimedOut { .. })));
    }

    /// The transport closes when the server's certificate becomes untrusted.
    #[tokio::test]
    async fn a_closed_transport_delivers_no_response() {
        let (mut connection, mut server) = connect().await;
        server.write_all(&response(1)).await.unwrap();
        connection.connection.close();
        assert!(matches!(connection.receive().await, Err(ClientError::Disconnected { .. })));
    }

    #[tokio::test]
    async fn it_retires_before_its_session_expires() {
        let (mut connection, _server) = connect().await;
        assert!(!connection.is_retired());
        connection.connection.renew_at = Some(Instant::now());
        assert!(connection.is_retired());
    }

    #[tokio::test]
    async fn dropping_it_closes_the_socket() {
        let (connection, mut server) = connect().await;
        drop(connection);
        assert!(server.read_to_end(&mut Vec::new()).await.is_ok());
    }
}
