//! One connection to a server of the ZooKeeper protocol.

use std::io;

use bytes::BytesMut;
use milena_client::security::Security;
use milena_zookeeper::wire::split_frame;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The largest response. A list of children can be much larger than any request.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
const READ_BYTES: usize = 16 << 10;
/// The start of a TLS alert. As the length of a frame, it would exceed the limit.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// An open connection, plain or with TLS.
pub struct Link {
    reader: Box<dyn AsyncRead + Unpin>,
    writer: Box<dyn AsyncWrite + Unpin>,
    received: BytesMut,
}

impl Link {
    pub async fn open(address: &str, security: &Security) -> io::Result<Self> {
        let (reader, writer) = security.connect(address).await?;
        Ok(Self { reader: Box::new(reader), writer: Box::new(writer), received: BytesMut::new() })
    }

    pub async fn send(&mut self, frames: &[u8]) -> io::Result<()> {
        self.writer.write_all(frames).await?;
        self.writer.flush().await
    }

    /// Returns the body of the next frame. Dropping the future loses no data.
    pub async fn receive(&mut self) -> io::Result<BytesMut> {
        loop {
            if self.received.starts_with(&TLS_ALERT) {
                return Err(io::Error::other(
                    "the server expects TLS; pass security.protocol=SSL with --command-config",
                ));
            }
            let frame = split_frame(&mut self.received, MAX_RESPONSE_BYTES);
            if let Some(frame) = frame.map_err(io::Error::other)? {
                return Ok(frame);
            }
            self.received.reserve(READ_BYTES);
            if self.reader.read_buf(&mut self.received).await? == 0 {
                return Err(io::Error::other("the server closed the connection"));
            }
        }
    }
}
