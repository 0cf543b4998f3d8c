//! Sockets that belong to the system or to a simulated network, depending on where they are opened.
//!
//! Simulated connections have no retransmission: after a dropped segment, the bytes that follow
//! never arrive, as in an outage that outlasts every timeout. If the first segment of a connection
//! is dropped, `turmoil` reports that nothing listens there. Real hosts refuse connections only
//! when the process has exited, so `cut` marks hosts as unreachable, and connection attempts to
//! them hang instead of being refused.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::BufMut;
use bytes::buf::UninitSlice;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net as system;
use turmoil::net as simulation;

use crate::simulation::is_cut;

/// Listens in the simulated network; `None` outside of one.
///
/// # Errors
/// When the port is taken.
pub fn listen(address: SocketAddr) -> io::Result<Option<TcpListener>> {
    if !turmoil::in_simulation() {
        return Ok(None);
    }
    let mut context = Context::from_waker(Waker::noop());
    let bind = std::pin::pin!(simulation::TcpListener::bind(address));
    match bind.poll(&mut context) {
        Poll::Ready(bound) => Ok(Some(TcpListener::Simulated(bound?))),
        Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
    }
}

/// A listening socket.
pub enum TcpListener {
    /// A socket of the system.
    System(system::TcpListener),
    /// A socket of a simulated network.
    Simulated(simulation::TcpListener),
}

impl std::fmt::Debug for TcpListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TcpListener({:?})", self.local_addr())
    }
}

impl TcpListener {
    /// Wraps a listener of the standard library.
    ///
    /// # Errors
    /// When the runtime cannot register it.
    pub fn from_std(listener: std::net::TcpListener) -> io::Result<Self> {
        system::TcpListener::from_std(listener).map(Self::System)
    }

    /// Waits for a connection.
    ///
    /// # Errors
    /// When the system is out of resources.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::System(listener) => {
                let (stream, remote) = listener.accept().await?;
                Ok((TcpStream::System(stream), remote))
            }
            Self::Simulated(listener) => {
                let (stream, remote) = listener.accept().await?;
                Ok((TcpStream::Simulated(stream), remote))
            }
        }
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// When the system does not report it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::System(listener) => listener.local_addr(),
            Self::Simulated(listener) => listener.local_addr(),
        }
    }
}

/// A connection.
#[derive(Debug)]
pub enum TcpStream {
    /// A socket of the system.
    System(system::TcpStream),
    /// A socket of a simulated network.
    Simulated(simulation::TcpStream),
}

/// Returns the operating system socket behind a stream, for options that only it supports.
pub fn of_system(stream: &TcpStream) -> Option<&system::TcpStream> {
    match stream {
        TcpStream::System(stream) => Some(stream),
        TcpStream::Simulated(_) => None,
    }
}

impl TcpStream {
    /// Connects to `HOST:PORT`.
    ///
    /// # Errors
    /// When nothing listens there.
    pub async fn connect(address: &str) -> io::Result<Self> {
        if !turmoil::in_simulation() {
            return system::TcpStream::connect(address).await.map(Self::System);
        }
        match simulation::TcpStream::connect(address).await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
                if is_cut(turmoil::lookup(host)) {
                    std::future::pending::<()>().await;
                }
                Err(error)
            }
            connected => connected.map(Self::Simulated),
        }
    }

    /// Disables Nagle's algorithm, so that small writes are sent at once.
    ///
    /// # Errors
    /// When the option cannot be set.
    pub fn set_nodelay(&self, nodelay: bool) -> io::Result<()> {
        match self {
            Self::System(stream) => stream.set_nodelay(nodelay),
            Self::Simulated(stream) => stream.set_nodelay(nodelay),
        }
    }

    /// Returns the local address.
    ///
    /// # Errors
    /// When the system does not report it.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::System(stream) => stream.local_addr(),
            Self::Simulated(stream) => stream.local_addr(),
        }
    }

    /// Copies received bytes without consuming them.
    ///
    /// # Errors
    /// When the connection failed.
    pub async fn peek(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::System(stream) => stream.peek(buffer).await,
            Self::Simulated(stream) => stream.peek(buffer).await,
        }
    }

    /// Waits until there is something to read.
    ///
    /// # Errors
    /// When the connection failed.
    pub async fn readable(&mut self) -> io::Result<()> {
        match self {
            Self::System(stream) => stream.readable().await,
            Self::Simulated(stream) => stream.peek(&mut [0]).await.map(|_| ()),
        }
    }

    /// Reads the available bytes.
    ///
    /// # Errors
    /// `WouldBlock` if there are none, or the error of the connection.
    pub fn try_read_buf(&mut self, buffer: &mut impl BufMut) -> io::Result<usize> {
        match self {
            Self::System(stream) => stream.try_read_buf(buffer),
            Self::Simulated(stream) => {
                let chunk: &mut UninitSlice = buffer.chunk_mut();
                let mut bytes = vec![0; chunk.len()];
                let mut filled = ReadBuf::new(&mut bytes);
                let mut context = Context::from_waker(Waker::noop());
                match Pin::new(stream).poll_read(&mut context, &mut filled) {
                    Poll::Ready(read) => read?,
                    Poll::Pending => return Err(io::ErrorKind::WouldBlock.into()),
                }
                buffer.put_slice(filled.filled());
                Ok(filled.filled().len())
            }
        }
    }

    /// Waits until the socket is writable.
    ///
    /// # Errors
    /// When the connection failed.
    pub async fn writable(&self) -> io::Result<()> {
        match self {
            Self::System(stream) => stream.writable().await,
            Self::Simulated(stream) => stream.writable().await,
        }
    }

    /// Writes as many bytes as the send buffer accepts.
    ///
    /// # Errors
    /// `WouldBlock` if the send buffer is full, or the error of the connection.
    pub fn try_write_vectored(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::System(stream) => stream.try_write_vectored(slices),
            Self::Simulated(stream) => stream.try_write(&together(slices)),
        }
    }

    /// Splits the stream into its read and write halves.
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        match self {
            Self::System(stream) => {
                let (read, write) = stream.into_split();
                (OwnedReadHalf::System(read), OwnedWriteHalf::System(write))
            }
            Self::Simulated(stream) => {
                let (read, write) = stream.into_split();
                (OwnedReadHalf::Simulated(read), OwnedWriteHalf::Simulated(write))
            }
        }
    }
}

/// Joins the slices into one segment, as a vectored write to the system does.
fn together(slices: &[IoSlice<'_>]) -> Vec<u8> {
    slices.iter().flat_map(|slice| slice.iter().copied()).collect()
}

/// The read half of a connection.
#[derive(Debug)]
pub enum OwnedReadHalf {
    /// A socket of the system.
    System(system::tcp::OwnedReadHalf),
    /// A socket of a simulated network.
    Simulated(simulation::tcp::OwnedReadHalf),
}

/// The write half of a connection.
#[derive(Debug)]
pub enum OwnedWriteHalf {
    /// A socket of the system.
    System(system::tcp::OwnedWriteHalf),
    /// A socket of a simulated network.
    Simulated(simulation::tcp::OwnedWriteHalf),
}

impl AsyncRead for OwnedReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::System(half) => Pin::new(half).poll_read(context, buffer),
            Self::Simulated(half) => Pin::new(half).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for OwnedWriteHalf {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::System(half) => Pin::new(half).poll_write(context, bytes),
            Self::Simulated(half) => Pin::new(half).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::System(half) => Pin::new(half).poll_write_vectored(context, slices),
            Self::Simulated(half) => {
                let count = ready!(Pin::new(half).poll_write(context, &together(slices)))?;
                Poll::Ready(Ok(count))
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::System(half) => Pin::new(half).poll_flush(context),
            Self::Simulated(half) => Pin::new(half).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::System(half) => Pin::new(half).poll_shutdown(context),
            Self::Simulated(half) => Pin::new(half).poll_shutdown(context),
        }
    }
}
