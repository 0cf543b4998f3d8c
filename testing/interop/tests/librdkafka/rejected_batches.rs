//! An idempotent producer with several batches in flight, one of which is rejected.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use milena_harness::process::broker::list;
use milena_harness::strict_topic::{
    LEADER, OTHER, STRICT, cluster_with_one_live_replica, require_min_insync,
};
use milena_protocol::api::ApiKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const TIMEOUT: Duration = Duration::from_secs(60);

/// If librdkafka started a new epoch, it would duplicate another partition's record whose response
/// it has not received.
#[test]
fn librdkafka_writes_no_record_twice_after_a_rejection() {
    let (mut cluster, mut admin) = cluster_with_one_live_replica();
    let relay = Relay::to(&cluster.node(LEADER).address());
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", &relay.address)
        .set("enable.idempotence", "true")
        .set("linger.ms", "0")
        .create()
        .unwrap();
    let send = |topic| {
        let record = BaseRecord::<(), str>::to(topic).partition(0).payload("value");
        producer.send(record).map_err(|(error, _)| error).unwrap();
    };
    send(STRICT);
    send(OTHER);
    producer.flush(TIMEOUT).unwrap();

    relay.takes_next_produce.store(true, Ordering::SeqCst);
    send(STRICT);
    let (mut link, rejected) = relay.taken.recv_timeout(TIMEOUT).unwrap();
    send(STRICT);
    let following = link.requests_until_produce();
    send(OTHER);
    let pending = link.requests_until_produce();

    require_min_insync(&mut admin, "2", ErrorCode::NOT_ENOUGH_REPLICAS);
    link.pass_on(&rejected).unwrap();
    require_min_insync(&mut admin, "1", ErrorCode::NONE);
    following.iter().for_each(|request| link.pass_on(request).unwrap());
    pending.iter().for_each(|request| drop(link.ask_broker(request).unwrap()));
    link.client.shutdown(Shutdown::Write).unwrap();

    producer.flush(TIMEOUT).unwrap();
    assert_eq!(list(&mut admin, OTHER, -1, 7).offset, Offset(2));
}

/// Forwards requests to a broker one by one. The test can take over a connection.
struct Relay {
    address: String,
    takes_next_produce: Arc<AtomicBool>,
    /// The connection, and the produce request that was not forwarded.
    taken: Receiver<(RelayedConnection, Vec<u8>)>,
}

impl Relay {
    fn to(broker: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let takes_next_produce = Arc::new(AtomicBool::new(false));
        let (hand_over, taken) = mpsc::channel();
        let (broker, is_wanted) = (broker.to_owned(), Arc::clone(&takes_next_produce));
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(broker) = TcpStream::connect(&broker) else { return };
                let (is_wanted, hand_over) = (Arc::clone(&is_wanted), hand_over.clone());
                let link = RelayedConnection { client, broker };
                std::thread::spawn(move || link.run(&is_wanted, &hand_over));
            }
        });
        Self { address, takes_next_produce, taken }
    }
}

struct RelayedConnection {
    client: TcpStream,
    broker: TcpStream,
}

impl RelayedConnection {
    fn run(
        mut self,
        is_wanted: &AtomicBool,
        hand_over: &Sender<(Self, Vec<u8>)>,
    ) -> io::Result<()> {
        loop {
            let request = read_frame(&mut self.client)?;
            if is_produce(&request) && is_wanted.swap(false, Ordering::SeqCst) {
                return hand_over.send((self, request)).map_err(io::Error::other);
            }
            self.pass_on(&request)?;
        }
    }

    /// Reads the client's next requests, up to and including a produce request.
    fn requests_until_produce(&mut self) -> Vec<Vec<u8>> {
        self.client.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut requests: Vec<Vec<u8>> = Vec::new();
        while !requests.last().is_some_and(|request| is_produce(request)) {
            requests.push(read_frame(&mut self.client).unwrap());
        }
        requests
    }

    fn ask_broker(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.broker.write_all(request)?;
        read_frame(&mut self.broker)
    }

    /// Forwards the broker's response to the client, replacing the broker's port with the relay's.
    fn pass_on(&mut self, request: &[u8]) -> io::Result<()> {
        let endpoint = |port: u16| [&b"127.0.0.1"[..], &i32::from(port).to_be_bytes()].concat();
        let broker = endpoint(self.broker.peer_addr()?.port());
        let relay = endpoint(self.client.local_addr()?.port());
        let mut response = self.ask_broker(request)?;
        if let Some(at) = response.windows(broker.len()).position(|bytes| bytes == broker) {
            response[at..at + relay.len()].copy_from_slice(&relay);
        }
        self.client.write_all(&response)
    }
}

/// Reads a frame, including its length prefix.
fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    stream.read_exact(&mut frame[4..])?;
    Ok(frame)
}

fn is_produce(request: &[u8]) -> bool {
    request[4..6] == (ApiKey::Produce as i16).to_be_bytes()
}
