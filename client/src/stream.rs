//! The two directions of a connection, plain or with TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
#[cfg(feature = "tls")]
use tokio::io::{BufReader, Join};
#[cfg(feature = "tls")]
use tokio_rustls::client::TlsStream;

use crate::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// The encrypted bytes that one system call reads; `rustls` itself reads 4 KiB at a time.
#[cfg(feature = "tls")]
const TLS_READ_BYTES: usize = 64 * 1024;

#[cfg(feature = "tls")]
type TcpHalves = Join<BufReader<OwnedReadHalf>, OwnedWriteHalf>;

/// Joins the halves of a socket for use with TLS.
#[cfg(feature = "tls")]
pub(crate) fn join_for_tls(read: OwnedReadHalf, write: OwnedWriteHalf) -> TcpHalves {
    tokio::io::join(BufReader::with_capacity(TLS_READ_BYTES, read), write)
}

/// The read half of a connection.
#[derive(Debug)]
pub(crate) enum ReadHalf {
    Plain(OwnedReadHalf),
    #[cfg(feature = "tls")]
    Tls(tokio::io::ReadHalf<TlsStream<TcpHalves>>),
}

/// The write half of a connection.
#[derive(Debug)]
pub(crate) enum WriteHalf {
    Plain(OwnedWriteHalf),
    #[cfg(feature = "tls")]
    Tls(tokio::io::WriteHalf<TlsStream<TcpHalves>>),
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_read(context, buffer),
            #[cfg(feature = "tls")]
            Self::Tls(half) => Pin::new(half).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_write(context, bytes),
            #[cfg(feature = "tls")]
            Self::Tls(half) => Pin::new(half).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_write_vectored(context, slices),
            #[cfg(feature = "tls")]
            Self::Tls(half) => Pin::new(half).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_flush(context),
            #[cfg(feature = "tls")]
            Self::Tls(half) => Pin::new(half).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(half) => Pin::new(half).poll_shutdown(context),
            #[cfg(feature = "tls")]
            Self::Tls(half) => Pin::new(half).poll_shutdown(context),
        }
    }
}
