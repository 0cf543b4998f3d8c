//! A node with less address space than a whole segment for each partition.

use std::process::Command;

use milena_harness::milena;
use milena_harness::process::Process;
use milena_harness::process::broker::{batch, create, produce_request, until};
use milena_protocol::ids::PartitionIndex;

const PARTITIONS: i32 = 100;
/// `RLIMIT_AS`: 64 GiB, which leaves room for the threads of a large machine.
const LIMIT_KIB: u64 = 64 << 20;

#[test]
fn lightly_written_partitions_fit_into_a_small_address_space() {
    let directory = tempfile::tempdir().unwrap();
    let mut limited = Command::new("sh");
    limited.args(["-c", &format!("ulimit -v {LIMIT_KIB} && exec \"$0\" \"$@\""), milena()]);
    let process = Process::launch(limited, directory.path(), &[]);
    let connection = &mut process.connect();
    assert!(create(connection, "t", PARTITIONS, &[]).is_none());
    let mut request = produce_request("t", batch(&[1]), -1);
    let data = &mut request.topic_data[0].partition_data;
    data.resize(PARTITIONS as usize, data[0].clone());
    (0..).zip(data).for_each(|(index, data)| data.index = PartitionIndex(index));
    until("one request writes to every partition", || {
        let response = connection.ask(&request, 12);
        response.responses[0].partition_responses.iter().all(|it| it.error_code.is_none())
    });
}
