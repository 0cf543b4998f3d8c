//! RelayZooKeeper (24001), version 0: how brokers relay ZooKeeper clients to the leader.
//!
//! A broker opens a link with two connections. On one it sends the input of all its clients,
//! without responses. On the other it polls for their output. If either fails, it closes all those
//! clients, so none continues after a gap. Only nodes use this API; ApiVersions does not list it.

use bytes::{Bytes, BytesMut};
use milena_protocol::api::{ApiKey, Request};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::message;
use milena_zookeeper::wire::{DecodeError, Reader, Writer};
use milena_zookeeper::{Client, Output, ServerCounters};

use crate::request::api_table::ZOOKEEPER_RELAY;

message! {
    /// Input for the leader, or a poll for output.
    pub struct RelayZooKeeperRequest: 0..=0, flexible none {
        /// A random id, chosen by the relaying broker.
        link: i64 [0..],
        /// Whether this poll opens the link.
        is_new: bool [0..],
        /// Encoded inputs, which get no response; empty in a poll.
        inputs: Bytes [0..],
    }

    /// The response to a poll.
    pub struct RelayZooKeeperResponse: 0..=0, flexible none {
        /// NOT_LEADER_OR_FOLLOWER if this broker does not serve the link.
        error_code: ErrorCode [0..],
        /// The encoded counters of the leader, followed by outputs.
        outputs: Bytes [0..],
    }
}

impl Request for RelayZooKeeperRequest {
    const KEY: ApiKey = ZOOKEEPER_RELAY.key;
    const NUMBER: i16 = ZOOKEEPER_RELAY.number;
    type Response = RelayZooKeeperResponse;
}

/// What happens on a client's connection.
#[derive(Debug, PartialEq, Eq)]
pub enum ClientInput {
    Open(Client),
    /// Whole request frames.
    Frames(Bytes),
    /// This many bytes were written to the socket.
    Sent(usize),
    Close,
}

pub(super) fn write_input(connection: u64, input: &ClientInput, out: &mut BytesMut) {
    let mut writer = Writer::new(out);
    let writer = writer.long(connection.cast_signed());
    match input {
        ClientInput::Open(Client { address, subject }) => {
            let subject = subject.as_deref().map(str::as_bytes);
            writer.raw(&[0]).string(&address.to_string()).buffer(subject)
        }
        ClientInput::Frames(frames) => writer.raw(&[1]).buffer(Some(frames)),
        ClientInput::Sent(bytes) => writer.raw(&[2]).length(*bytes),
        ClientInput::Close => writer.raw(&[3]),
    };
}

pub(super) fn read_inputs(bytes: &Bytes) -> Result<Vec<(u64, ClientInput)>, DecodeError> {
    let (mut reader, mut inputs) = (Reader::new(bytes), Vec::new());
    while !reader.rest().is_empty() {
        let connection = reader.long()?.cast_unsigned();
        let input = match reader.array()? {
            [0] => ClientInput::Open(Client {
                address: reader.string()?.parse().map_err(|_| DecodeError::Invalid("address"))?,
                subject: reader.buffer()?.map(|it| String::from_utf8_lossy(it).into_owned()),
            }),
            [1] => ClientInput::Frames(bytes.slice_ref(reader.buffer()?.unwrap_or_default())),
            [2] => ClientInput::Sent(reader.int()?.unsigned_abs() as usize),
            [3] => ClientInput::Close,
            _ => return Err(DecodeError::Invalid("input type")),
        };
        inputs.push((connection, input));
    }
    Ok(inputs)
}

/// Writes the counters that the four-letter words and the health check need.
pub(super) fn write_counters(counters: &ServerCounters, out: &mut BytesMut) {
    let ServerCounters { zxid, nodes, ephemeral_nodes, tree_bytes, sessions, watches, .. } =
        *counters;
    let mut writer = Writer::new(out);
    writer.long(zxid);
    for count in [nodes, ephemeral_nodes, tree_bytes, sessions, watches, counters.commit_wait_ms] {
        writer.long(count.cast_signed());
    }
}

pub(super) fn write_output(output: &Output, out: &mut BytesMut) {
    let mut writer = Writer::new(out);
    writer.long(output.connection.cast_signed()).buffer(Some(&output.frames));
    writer.length(output.completed_bytes).bool(output.is_last);
}

pub(super) fn read_outputs(bytes: &Bytes) -> Result<(ServerCounters, Vec<Output>), DecodeError> {
    let (mut reader, mut outputs) = (Reader::new(bytes), Vec::new());
    let counters = ServerCounters {
        zxid: reader.long()?,
        nodes: reader.long()?.cast_unsigned(),
        ephemeral_nodes: reader.long()?.cast_unsigned(),
        tree_bytes: reader.long()?.cast_unsigned(),
        sessions: reader.long()?.cast_unsigned(),
        watches: reader.long()?.cast_unsigned(),
        commit_wait_ms: reader.long()?.cast_unsigned(),
        ..ServerCounters::default()
    };
    while !reader.rest().is_empty() {
        outputs.push(Output {
            connection: reader.long()?.cast_unsigned(),
            frames: bytes.slice_ref(reader.buffer()?.unwrap_or_default()),
            completed_bytes: reader.int()?.unsigned_abs() as usize,
            is_last: reader.bool()?,
        });
    }
    Ok((counters, outputs))
}
