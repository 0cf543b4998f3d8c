//! The ZooKeeper service behind its wire protocol: its log and snapshots, and the messages between
//! the node of a client and the leader.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use milena_broker::parsers::{
    ClientInput, read_inputs, read_outputs, write_counters, write_input, write_output,
};
use milena_zookeeper::wire::ConnectResponse;
use milena_zookeeper::{
    Client, FollowerReads, Now, Output, Recovered, Replay, Server, ServerCounters, ServerSettings,
};

use crate::parser::{Harness, Outcome, unchanged};
use crate::zookeeper::{conversations, settings};

/// Enough for a conversation and a snapshot.
const MAX_ROUNDS: usize = 8;

fn client() -> Client {
    Client { address: ([127, 0, 0, 1], 1).into(), subject: Some("CN=a".to_owned()) }
}

/// Serves a conversation. Returns the log as one record, and the responses.
fn serve(conversation: &[u8]) -> (Vec<u8>, Vec<Output>) {
    let (now, mut record) = (Now::default(), Vec::new());
    let settings = ServerSettings { snapshot_threshold_bytes: 1, ..settings() };
    let mut server = Server::new(Recovered::default(), 1, settings, now);
    server.open(1, client(), [0; 16]);
    server.receive(1, Bytes::copy_from_slice(conversation), now);
    for _ in 0..MAX_ROUNDS {
        let Some(round) = server.take_round(now) else { break };
        for part in round.records {
            // Each record starts with the version of the format.
            record.extend_from_slice(&part[usize::from(!record.is_empty())..]);
        }
        server.commit_round(now);
    }
    (record, std::iter::from_fn(|| server.next_output()).collect())
}

pub fn log() -> Harness {
    let conversations = conversations();
    let seeds = conversations.iter().map(|it| serve(&it.bytes).0);
    Harness::of_bytes(seeds, read_log)
}

/// The backup of a tree must yield the same backup again.
fn read_log(record: &[u8]) -> Outcome {
    let mut replay = Replay::default();
    let backup = replay.apply(0, record).and_then(|()| replay.backup(1));
    let Ok(backup) = backup else { return Ok(false) };
    let (mut restored, mut end) = (Replay::default(), 0);
    for record in &backup.records {
        restored.apply(end, record).map_err(|why| format!("cannot read its backup: {why}"))?;
        end += 1;
    }
    // A log may give children to an ephemeral node, which the backup omits.
    match restored.backup(end) {
        Ok(again) => unchanged(&backup.records, Some(&again.records)),
        Err(_) => Ok(false),
    }
}

/// Input 0 goes to the leader, and input 1 comes from it.
pub fn relay() -> Harness {
    let conversation = Bytes::from(conversations().remove(3).bytes);
    let (mut inputs, mut outputs) = (BytesMut::new(), BytesMut::new());
    let frames = ClientInput::Frames(conversation.clone());
    for input in [ClientInput::Open(client()), frames, ClientInput::Sent(9), ClientInput::Close] {
        write_input(1, &input, &mut inputs);
    }
    write_counters(&ServerCounters::default(), &mut outputs);
    for output in serve(&conversation).1 {
        write_output(&output, &mut outputs);
    }
    Harness::indexed([(0, inputs), (1, outputs)], move |index, bytes| {
        let (bytes, mut follower) = (Bytes::copy_from_slice(bytes), FollowerReads::new(&client()));
        if index == 0 {
            let Ok(inputs) = read_inputs(&bytes) else { return Ok(false) };
            for (_, input) in inputs {
                if let ClientInput::Frames(frames) = input {
                    let _ = follower.may_serve(&frames, Duration::ZERO);
                    follower.note_requests(&frames);
                }
            }
            return Ok(true);
        }
        let Ok((_, outputs)) = read_outputs(&bytes) else { return Ok(false) };
        follower.note_requests(&conversation);
        for output in outputs {
            let _ = ConnectResponse::decode(output.frames.get(4..).unwrap_or_default());
            follower.note_responses(&output.frames, Some(Duration::ZERO));
        }
        Ok(true)
    })
}
