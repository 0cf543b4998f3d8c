use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use milena_auth::authority::Authority;
use milena_auth::rustls::pki_types::ServerName;
use milena_auth::rustls::{ClientConnection, Stream};
use milena_auth::tls::{
    Identity, LiveIdentity, PinnedCa, pinned_client_config, pinned_server_config,
};
use milena_client::tcp::TcpListener;
use milena_protocol::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Timestamp, Uuid};
use milena_protocol::record::{BatchBuilder, BatchOptions};
use milena_storage::{
    AppendContext, AppendOrigin, DirectoryOptions, LogConfig, LogDirectory, ReadLimit, RealDisk,
};

use super::*;

fn listen() -> TcpListener {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    listener.set_nonblocking(true).unwrap();
    TcpListener::from_std(listener).unwrap()
}

/// Accepts a TLS client, which runs `client_work` on a thread after its handshake.
async fn connect<T: Send + 'static>(
    client_work: impl FnOnce(&mut ClientConnection, std::net::TcpStream) -> T + Send + 'static,
) -> (TlsServerStream, std::thread::JoinHandle<T>) {
    let authority = Authority::create(SystemTime::now()).unwrap();
    let names = ["localhost".to_owned()];
    let store = authority.certify_node(&names, SystemTime::now(), Duration::from_secs(600));
    let store = store.unwrap();
    let identity = Identity::read(store.as_bytes(), store.as_bytes()).unwrap();
    let server = pinned_server_config(LiveIdentity::new(identity, None).unwrap()).unwrap();
    let server = Arc::new(server);
    let ca = PinnedCa::Fingerprint(authority.fingerprint());
    let client = Arc::new(pinned_client_config(ca, None).unwrap());

    let listener = listen();
    let address = listener.local_addr().unwrap();
    let client = std::thread::spawn(move || {
        let mut socket = std::net::TcpStream::connect(address).unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let mut tls = ClientConnection::new(client, name).unwrap();
        while tls.is_handshaking() {
            tls.complete_io(&mut socket).unwrap();
        }
        client_work(&mut tls, socket)
    });
    let (socket, _) = listener.accept().await.unwrap();
    (TlsServerStream::accept(socket, |_| server.clone()).await.unwrap(), client)
}

/// Otherwise an unauthenticated client could keep a core busy for ever.
#[tokio::test]
async fn bytes_after_the_closing_message_of_tls_end_the_connection() {
    let (stream, client) = connect(|tls, mut socket| {
        tls.writer().write_all(b"last").unwrap();
        tls.send_close_notify();
        let mut bytes = Vec::new();
        while tls.wants_write() {
            tls.write_tls(&mut bytes).unwrap();
        }
        bytes.extend_from_slice(&[0; 20_000]);
        socket.write_all(&bytes).unwrap();
        socket
    })
    .await;
    let mut stream = ClientStream::Tls(Box::new(stream));
    let _open = client.join().unwrap();
    let mut received = BytesMut::with_capacity(64 * 1024);
    loop {
        stream.readable().await.unwrap();
        match stream.try_read_buf(&mut received) {
            Ok(0) => break,
            Err(error) => assert!(is_temporary(&error), "{error}"),
            Ok(_) => {}
        }
    }
    assert_eq!(received, b"last"[..]);
}

#[tokio::test]
async fn records_of_a_truncated_segment_are_not_sent_over_tls() {
    let root = tempfile::tempdir().unwrap();
    let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
    let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
    let (id, config) = (Uuid::from_u128(9 << 64), LogConfig::default());
    let mut log = directory.open_log("orders", id, PartitionIndex(0), config).unwrap();
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(Timestamp(1), None, Some(&[7; 10_000]), &[]);
    let (leader_epoch, now, origin) = (LeaderEpoch(0), Timestamp(1), AppendOrigin::Client);
    let context = AppendContext { leader_epoch, now, origin };
    log.append_as_leader(&batch.build().unwrap(), context).unwrap();
    let slice = log.reader().read(Offset(0), ReadLimit::new(Offset(1), 1 << 20)).unwrap();

    let (mut stream, client) = connect(|tls, mut socket| {
        let mut received = Vec::new();
        // The server closes without a TLS close_notify.
        let _ = Stream::new(tls, &mut socket).read_to_end(&mut received);
        received
    })
    .await;
    std::fs::File::create(root.path().join("orders-0/00000000000000000000.log")).unwrap();
    let error = stream.try_write_vectored(&[IoSlice::new(&slice.records)]).unwrap_err();
    assert!(!is_temporary(&error));
    drop(stream);
    assert!(client.join().unwrap().is_empty());
}

#[tokio::test]
async fn a_short_read_waits_for_new_bytes_without_another_system_call() {
    let listener = listen();
    let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (socket, _) = listener.accept().await.unwrap();
    let (mut stream, mut received) = (ClientStream::Plain(socket), BytesMut::with_capacity(100));
    for _ in 0..2 {
        client.write_all(b"request").unwrap();
        stream.readable().await.unwrap();
        assert_eq!(stream.try_read_buf(&mut received).unwrap(), 7);
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(std::pin::pin!(stream.readable()).poll(&mut context).is_pending());
    }
    drop(client);
    stream.readable().await.unwrap();
    assert_eq!(stream.try_read_buf(&mut received).unwrap(), 0);
}

#[tokio::test]
async fn bytes_below_the_low_water_mark_are_readable_only_after_it_is_reset() {
    let listener = listen();
    let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let mut stream = ClientStream::Plain(listener.accept().await.unwrap().0);
    // An accepted socket counts as readable until a read finds nothing.
    assert!(is_temporary(&stream.try_read_buf(&mut BytesMut::with_capacity(1)).unwrap_err()));
    assert!(stream.set_low_water(200_000));
    client.write_all(&[7; 1_000]).unwrap();
    let wait = Duration::from_millis(50);
    assert!(tokio::time::timeout(wait, stream.readable()).await.is_err(), "readable too early");
    assert!(stream.set_low_water(1));
    tokio::time::timeout(Duration::from_secs(30), stream.readable()).await.unwrap().unwrap();
    assert_eq!(stream.try_read_buf(&mut BytesMut::with_capacity(8_192)).unwrap(), 1_000);
}

/// An accepted socket counts as readable, although nothing has arrived.
#[tokio::test]
async fn a_close_is_noticed_after_spurious_readiness() {
    let listener = listen();
    let mut client = Some(std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap());
    let mut stream = ClientStream::Plain(listener.accept().await.unwrap().0);
    let closed = milena_runtime::system::tasks::spawn(poll_fn(move |context| {
        let polled = stream.poll_closed(context);
        drop(client.take());
        polled
    }));
    let closed = tokio::time::timeout(Duration::from_secs(30), closed).await;
    assert!(closed.expect("the task is not woken").unwrap().unwrap());
}

#[tokio::test]
async fn a_stream_can_end_with_a_reset() {
    let listener = listen();
    let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let stream = ClientStream::Plain(listener.accept().await.unwrap().0);
    stream.reset_on_drop();
    drop(stream);
    assert_eq!(client.peek(&mut [0]).unwrap_err().kind(), io::ErrorKind::ConnectionReset);
}
