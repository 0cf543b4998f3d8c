//! ZooKeeper's protocol: the bytes of a connection, run through the frame parser and the server.

use bytes::{Bytes, BytesMut};
use milena_zookeeper::wire::{
    Acl, ConnectRequest, Create, CreateMode, MAX_FRAME_BYTES, Opcode, Request, RequestHeader,
    Response, ResponseHeader, SetWatches, Stat, WatchEvent, WatchKind, split_frame,
};
use milena_zookeeper::{Client, Now, Recovered, Replay, Server, ServerSettings, digest_id};

use crate::input::FuzzInput;

/// Returns valid conversations: a connect request, then one or several requests.
pub fn conversations() -> Vec<FuzzInput> {
    let path = "/a";
    let create =
        |path, mode| Request::Create(Create { ttl_ms: 9, ..Create::new(path, b"x", mode) });
    let acl = vec![Acl { permissions: Acl::READ, scheme: "ip", id: "10.0.0.0/8" }, Acl::OPEN];
    let requests = [
        Request::Multi(vec![
            create("/a/", CreateMode::EphemeralSequential),
            create("/a/t", CreateMode::Ttl),
            Request::SetData { path, data: None, version: 0 },
            Request::Check { path, version: 1 },
            Request::Delete { path: "/a/t", version: -1 },
        ]),
        Request::SetAcl { path, acl: acl.clone(), version: -1 },
        Request::GetAcl { path },
        Request::GetChildren2 { path, watch: true },
        Request::MultiRead(vec![Request::GetData { path, watch: false }]),
        Request::SetWatches(SetWatches {
            data: vec![path],
            recursive: vec!["/"],
            ..Default::default()
        }),
        Request::RemoveWatches { path: "/", kind: WatchKind::Any },
        Request::GetAllChildrenNumber { path },
        Request::GetEphemerals { prefix: "/" },
        Request::Import { path: "/a/i", data: None, acl, stat: Stat::default() },
        Request::WhoAmI,
        Request::CloseSession,
    ];
    let mut opening = BytesMut::new();
    ConnectRequest {
        last_zxid_seen: 0,
        timeout_ms: 1,
        session_id: 0,
        password: &[],
        read_only: None,
    }
    .encode(&mut opening);
    Request::Auth { scheme: "digest", credential: b"s:s" }.encode(1, &mut opening);
    Request::AddWatch { path: "/", recursive: true }.encode(2, &mut opening);
    create(path, CreateMode::Container).encode(3, &mut opening);
    let conversation = |requests: &[Request<'_>]| {
        let mut bytes = opening.clone();
        requests.iter().for_each(|request| request.encode(4, &mut bytes));
        FuzzInput { message_index: 0, bytes: bytes.to_vec() }
    };
    requests.chunks(1).chain([&requests[..]]).map(conversation).collect()
}

/// Decodes every frame as a server and as a client would. Returns whether all are valid requests.
pub fn decode(bytes: &[u8]) -> bool {
    let mut rest = BytesMut::from(bytes);
    let Ok(Some(first)) = split_frame(&mut rest, MAX_FRAME_BYTES) else { return false };
    let mut is_valid = ConnectRequest::decode(&first).is_ok();
    while let Ok(Some(frame)) = split_frame(&mut rest, MAX_FRAME_BYTES) {
        let Ok((header, body)) = RequestHeader::decode(&frame) else { return false };
        is_valid &= Request::decode(header.opcode, body).is_ok();
        let _ = Opcode::from_code(header.opcode).map(|opcode| Response::decode(opcode, body));
        let _ = WatchEvent::decode(body);
    }
    is_valid && rest.is_empty()
}

/// Serves the conversation.
///
/// # Errors
/// When the server sends a malformed frame, or writes a log that does not yield its tree.
pub fn serve(bytes: &[u8]) -> Result<(), String> {
    let now = Now::default();
    let mut server = Server::new(Recovered::default(), 0, settings(), now);
    server.open(1, Client { address: ([127, 0, 0, 1], 1).into(), subject: None }, [0; 16]);
    server.receive(1, Bytes::copy_from_slice(bytes), now);
    let (mut replay, mut offset) = (Replay::default(), 0);
    while let Some(round) = server.take_round(now) {
        for record in round.records {
            replay.apply(offset, &record).map_err(|error| error.to_string())?;
            offset += 1;
        }
        server.commit_round(now);
    }
    let recovered = replay.finish(offset).map_err(|error| error.to_string())?;
    let (own, replayed) =
        (server.counters(), Server::new(recovered, 1, settings(), now).counters());
    if (own.nodes, own.tree_bytes, own.sessions)
        != (replayed.nodes, replayed.tree_bytes, replayed.sessions)
    {
        return Err(format!("{own:?} is replayed as {replayed:?}"));
    }
    let mut sent = BytesMut::new();
    std::iter::from_fn(|| server.next_output()).for_each(|it| sent.extend_from_slice(&it.frames));
    while let Ok(Some(frame)) = split_frame(&mut sent, usize::MAX) {
        ResponseHeader::decode(&frame).map_err(|error| error.to_string())?;
    }
    if sent.is_empty() { Ok(()) } else { Err("the output ends inside a frame".to_owned()) }
}

/// Returns the settings of the server, whose superuser the conversations authenticate as.
pub fn settings() -> ServerSettings {
    ServerSettings {
        min_session_timeout_ms: 4000,
        max_session_timeout_ms: 40_000,
        super_digest: Some(digest_id(b"s:s")),
        container_check_interval_ms: 1000,
        max_tree_bytes: 1 << 20,
        max_watch_bytes: 1 << 20,
        max_backlog_bytes: 256 << 20,
        snapshot_threshold_bytes: 1 << 20,
    }
}
