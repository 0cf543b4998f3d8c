use bytes::BytesMut;

use super::connect::{ConnectRequest, ConnectResponse};
use super::error_code::ErrorCode;
use super::opcode::Opcode;
use super::primitives::{DecodeError, MAX_FRAME_BYTES, split_frame};
use super::request::{Create, Request, RequestHeader, SetWatches};
use super::response::{MultiResult, Response, ResponseHeader};
use super::types::{Acl, CreateMode, Stat, WatchKind};

#[test]
fn requests_round_trip_and_every_truncation_is_rejected() {
    let path = "/a";
    let requests = [
        Request::Create(Create { ttl_ms: 7, ..Create::new(path, b"x", CreateMode::Ttl) }),
        Request::SetData { path, data: None, version: 3 },
        Request::SetAcl { path, acl: vec![Acl::OPEN], version: -1 },
        Request::GetChildren2 { path, watch: true },
        Request::Multi(vec![
            Request::Check { path, version: 1 },
            Request::Delete { path, version: 2 },
        ]),
        Request::MultiRead(vec![Request::GetData { path, watch: false }]),
        Request::RemoveWatches { path, kind: WatchKind::Recursive },
        Request::AddWatch { path, recursive: true },
        Request::SetWatches(SetWatches { recursive: vec![path], ..SetWatches::default() }),
        Request::Auth { scheme: "digest", credential: b"a:b" },
        Request::CloseSession,
    ];
    for request in requests {
        let mut out = BytesMut::new();
        request.encode(9, &mut out);
        let frame = split_frame(&mut out, MAX_FRAME_BYTES).unwrap().unwrap();
        let (header, body) = RequestHeader::decode(&frame).unwrap();
        assert_eq!(Request::decode(header.opcode, body), Ok(request));
        for end in 0..body.len() {
            assert_eq!(Request::decode(header.opcode, &body[..end]), Err(DecodeError::Truncated));
        }
    }
}

#[test]
fn responses_round_trip() {
    let stat = Stat { czxid: 1, mzxid: 2, cversion: 3, pzxid: 4, ..Stat::default() };
    let results = vec![
        MultiResult::Done(Opcode::Create2, Response::Created("/a", stat)),
        MultiResult::RolledBack,
        MultiResult::Failed(ErrorCode::NoNode),
    ];
    for (opcode, response) in [
        (Opcode::GetData, Response::Data(None, stat)),
        (Opcode::GetAcl, Response::Acl(vec![Acl::OPEN], stat)),
        (Opcode::GetChildren2, Response::Children(vec!["a", "b"], stat)),
        (Opcode::WhoAmI, Response::Identities(vec![("ip", "127.0.0.1")])),
        (Opcode::Multi, Response::Multi(results)),
    ] {
        let mut out = BytesMut::new();
        response.encode(5, 6, &mut out);
        let (header, body) = ResponseHeader::decode(&out[4..]).unwrap();
        assert_eq!(header, ResponseHeader { xid: 5, zxid: 6, error: None });
        assert_eq!(Response::decode(opcode, body), Ok(response));
    }
}

#[test]
fn the_read_only_flag_is_optional() {
    for (read_only, length) in [(None, 36), (Some(false), 37)] {
        let request = ConnectRequest {
            last_zxid_seen: 1,
            timeout_ms: 2,
            session_id: 3,
            password: &[],
            read_only,
        };
        let mut out = BytesMut::new();
        request.encode(&mut out);
        assert!(ConnectRequest::decode(&out[4..]) == Ok(request));
        out.clear();
        ConnectResponse { timeout_ms: 2, session_id: 3, password: [4; 16], read_only }
            .encode(&mut out);
        assert_eq!(out.len() - 4, length);
    }
}

#[test]
fn an_oversized_frame_is_rejected_by_its_length() {
    let mut at_limit = BytesMut::from(&[0, 0x0f, 0xff, 0xff][..]);
    assert_eq!(split_frame(&mut at_limit, MAX_FRAME_BYTES), Ok(None));
    for prefix in [[0, 0x10, 0, 0], [0xff; 4]] {
        assert!(split_frame(&mut BytesMut::from(&prefix[..]), MAX_FRAME_BYTES).is_err());
    }
}
