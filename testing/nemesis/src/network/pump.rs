//! Forwards data over a link.

use std::io;

use bytes::{Bytes, BytesMut};
use milena_seeds::Rng;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::link::LinkQuality;

/// The maximum chunk size in bytes.
const PIECE: usize = 64 << 10;
/// The maximum number of chunks in flight. Beyond it the sender blocks, as on a full TCP window.
const WINDOW: usize = 64;

struct DelayedChunk {
    bytes: Bytes,
    arrives_at: Instant,
}

/// Forwards all data from one side to the other until either side closes. A cut also holds back the
/// end of the stream.
pub async fn carry(
    from: impl AsyncRead + Unpin,
    to: impl AsyncWrite + Unpin,
    link: watch::Receiver<LinkQuality>,
    random: Rng,
) {
    let (pieces, arriving) = mpsc::channel(WINDOW);
    // An error means that the connection broke, which both ends see for themselves.
    let _ = tokio::join!(
        read_chunks(from, pieces, link.clone(), random),
        write_chunks(to, arriving, link)
    );
}

async fn read_chunks(
    mut from: impl AsyncRead + Unpin,
    pieces: mpsc::Sender<DelayedChunk>,
    link: watch::Receiver<LinkQuality>,
    mut random: Rng,
) -> io::Result<()> {
    let mut last = Instant::now();
    loop {
        let mut buffer = BytesMut::with_capacity(PIECE);
        if from.read_buf(&mut buffer).await? == 0 {
            return Ok(());
        }
        let latency = link.borrow().latency(&mut random);
        last = last.max(Instant::now() + latency);
        let piece = DelayedChunk { bytes: buffer.freeze(), arrives_at: last };
        if pieces.send(piece).await.is_err() {
            return Ok(());
        }
    }
}

async fn write_chunks(
    mut to: impl AsyncWrite + Unpin,
    mut arriving: mpsc::Receiver<DelayedChunk>,
    mut link: watch::Receiver<LinkQuality>,
) -> io::Result<()> {
    while let Some(piece) = arriving.recv().await {
        if piece.arrives_at > Instant::now() {
            tokio::time::sleep_until(piece.arrives_at).await;
        }
        wait_until_uncut(&mut link).await;
        to.write_all(&piece.bytes).await?;
    }
    wait_until_uncut(&mut link).await;
    to.shutdown().await
}

async fn wait_until_uncut(link: &mut watch::Receiver<LinkQuality>) {
    // It fails only if the link is gone, and links are never removed.
    let _ = link.wait_for(|quality| !quality.is_cut).await;
}

#[cfg(test)]
mod tests {
    use super::super::link::{LinkEnd, LinkTable};
    use super::*;
    use crate::cluster::plan::NodeId;

    const ENDS: (LinkEnd, LinkEnd) = (LinkEnd::Client, LinkEnd::Node(NodeId(1)));

    #[tokio::test]
    async fn data_on_a_cut_link_arrives_once_it_is_healed() {
        let links = LinkTable::default();
        links.set(ENDS.0, ENDS.1, LinkQuality::cut());
        let (mut client, from) = tokio::io::duplex(100);
        let (to, mut server) = tokio::io::duplex(100);
        let carrying = tokio::spawn(carry(from, to, links.get(ENDS.0, ENDS.1), Rng::from_state(1)));
        client.write_all(b"one").await.unwrap();
        drop(client);
        let mut received = Vec::new();
        tokio::select! {
            biased;
            _ = server.read_to_end(&mut received) => panic!("it came through"),
            () = tokio::task::yield_now() => {}
        }
        links.heal();
        server.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"one");
        carrying.await.unwrap();
    }
}
