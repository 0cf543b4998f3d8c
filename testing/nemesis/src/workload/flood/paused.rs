//! Floods one leader with consumers that fetch from different old offsets, and read nothing. Their
//! sockets can keep pages of the log in the node's memory.

use std::time::Duration;

use milena_client::consumer::Isolation;
use milena_protocol::api::fetch::FetchPartition;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::record::BatchOptions;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;

use super::clients::{
    FLOODER, Pace, build_batch, connect, count, produce, require_success, run_alone,
};
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::history::flood::Tally;
use crate::operator::fetch_request;
use crate::retry::retry;
use crate::workload::contract::WorkloadContext;
use crate::workload::{crowd, topics};

const TOPIC: &str = "nemesis-old-records";
const PARTITION: PartitionIndex = PartitionIndex(0);
/// A page of the page cache can be 2 MiB, so about a tenth of them could fill a node.
const CONSUMERS: u32 = 1_400;
/// The log has twice the memory of a node.
const BATCHES: u32 = 2_048;
const BATCH_BYTES: usize = 256 << 10;
/// The batches between two consumers: more than a page, and coprime with their number.
const STRIDE: u32 = 9;
/// The defaults of Java's consumer.
const FETCH_BYTES: i32 = 1 << 20;
const RECEIVE_BUFFER_BYTES: u32 = 64 << 10;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes the log. Consumers do not read from followers, so it has none.
pub(super) fn prepare(context: &WorkloadContext) -> RunResult {
    crowd::raise_open_files()?;
    let topic = topics::describe(context, TOPIC, 1).replication_factor(1);
    topics::create(context, &topic)?;
    let batch = build_batch(BatchOptions::default(), &vec![7; BATCH_BYTES])?;
    let mut written = 0;
    retry("write the old records", || {
        run_alone(async {
            let admin = connect(&context.cluster, FLOODER).await?;
            while written < BATCHES {
                let code = produce(admin.client(), (TOPIC, PARTITION), batch.clone()).await?;
                require_success(code)?;
                written += 1;
            }
            Ok(())
        })
    })
}

/// Returns the consumers' sockets. Each must get the start of a response.
pub(super) async fn flood(
    cluster: &ClusterAccess,
    duration: Duration,
    tally: &mut Tally,
) -> RunResult<Vec<TcpStream>> {
    let leader = connect(cluster, FLOODER).await?.client().leader(TOPIC, PARTITION).await?;
    let address = leader.connection.address().parse()?;
    let (mut pace, mut streams) = (Pace::new(duration / CONSUMERS), Vec::new());
    for index in 0..CONSUMERS {
        pace.wait().await;
        let partitions = vec![FetchPartition {
            partition: PARTITION,
            fetch_offset: Offset((index * STRIDE % BATCHES).into()),
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        }];
        let request = fetch_request((TOPIC, Uuid::ZERO), partitions, Isolation::ReadUncommitted, 0);
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        let mut stream = socket.connect(address).await?;
        stream.write_all(&crowd::encode(&request)?).await?;
        let mut length = [0; 4];
        timeout(RESPONSE_TIMEOUT, stream.peek(&mut length)).await??;
        if (u32::from_be_bytes(length) as usize) < BATCH_BYTES {
            return Err(format!("consumer {index} gets no records").into());
        }
        count(tally, ErrorCode::NONE, 1);
        streams.push(stream);
    }
    Ok(streams)
}
