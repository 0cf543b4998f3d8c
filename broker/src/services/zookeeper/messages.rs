//! The inputs and outputs that RelayZooKeeper requests and responses carry.

use bytes::{Bytes, BytesMut};
use milena_zookeeper::wire::{DecodeError, Reader, Writer};
use milena_zookeeper::{Client, Output, ServerCounters};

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

pub fn write_input(connection: u64, input: &ClientInput, out: &mut BytesMut) {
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

pub fn read_inputs(bytes: &Bytes) -> Result<Vec<(u64, ClientInput)>, DecodeError> {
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
pub fn write_counters(counters: &ServerCounters, out: &mut BytesMut) {
    let ServerCounters { zxid, nodes, ephemeral_nodes, tree_bytes, sessions, watches, .. } =
        *counters;
    let mut writer = Writer::new(out);
    writer.long(zxid);
    for count in [nodes, ephemeral_nodes, tree_bytes, sessions, watches, counters.commit_wait_ms] {
        writer.long(count.cast_signed());
    }
}

pub fn write_output(output: &Output, out: &mut BytesMut) {
    let mut writer = Writer::new(out);
    writer.long(output.connection.cast_signed()).buffer(Some(&output.frames));
    writer.length(output.completed_bytes).bool(output.is_last);
}

pub fn read_outputs(bytes: &Bytes) -> Result<(ServerCounters, Vec<Output>), DecodeError> {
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
