//! Serves a relayed connection's reads from a follower's own tree.
//!
//! Each response of the leader has a committed zxid, and follows all of the connection's watch
//! events up to that zxid. For [`FOLLOWER_LEASE_MS`] after such a request was sent, the follower
//! responds to reads of nodes that have not changed since that zxid, as the leader would have then.
//! So a session sees its own writes, nothing uncommitted, no earlier state than before, and no
//! change before its event. Every other request goes to the leader, which renews the lease.
//!
//! The tree must reflect the follower's whole log, committed or not. An in-sync replica has every
//! acknowledged write there, so these reads miss none.

use std::time::Duration;

use bytes::BytesMut;

use crate::acl::Identities;
use crate::log::{FOLLOWER_LEASE_MS, Replay};
use crate::server::{Client, node_response};
use crate::wire::{
    Acl, EVENT_XID, ErrorCode, Opcode, Request, RequestHeader, ResponseHeader, frame_length,
};

/// No further read is served once the responses have this size, and none with a larger response.
/// The leader has the flow control for more.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// What a follower knows about one connection that it relays. Times count from any fixed instant.
pub struct FollowerReads {
    /// Without the super user's privilege: the leader decides about every read that is denied here.
    identities: Identities,
    /// Whether the first frame, which has no header, has passed in each direction.
    has_sent_handshake: bool,
    has_session: bool,
    /// The latest zxid that the leader has sent.
    zxid: i64,
    lease_until: Duration,
}

impl FollowerReads {
    /// Starts before the connection's first frame.
    pub fn new(client: &Client) -> Self {
        Self {
            identities: Identities::new(client.address.ip(), client.subject.clone()),
            has_sent_handshake: false,
            has_session: false,
            zxid: 0,
            lease_until: Duration::ZERO,
        }
    }

    /// Notes whole frames that are forwarded to the leader.
    pub fn note_requests(&mut self, requests: &[u8]) {
        let is_first = !std::mem::replace(&mut self.has_sent_handshake, true);
        for frame in frames(requests).skip(usize::from(is_first)) {
            if let Ok((header, body)) = RequestHeader::decode(frame)
                && header.opcode == Opcode::Auth as i32
                && let Ok(Request::Auth { scheme, credential }) =
                    Request::decode(header.opcode, body)
            {
                // The leader closes the connection if this fails.
                let _ = self.identities.add(scheme, credential, None);
            }
        }
    }

    /// Notes whole frames from the leader. `sent_at` is when the latest request that they complete
    /// was forwarded, or earlier.
    pub fn note_responses(&mut self, responses: &[u8], sent_at: Option<Duration>) {
        let mut ends_with_state = false;
        for frame in frames(responses) {
            if std::mem::replace(&mut self.has_session, true)
                && let Ok((header, _)) = ResponseHeader::decode(frame)
            {
                self.zxid = self.zxid.max(header.zxid);
                if header.xid != EVENT_XID {
                    ends_with_state = header.zxid > 0;
                }
            }
        }
        if let Some(sent_at) = sent_at.filter(|_| ends_with_state) {
            self.lease_until = sent_at + Duration::from_millis(FOLLOWER_LEASE_MS);
        }
    }

    /// Returns whether [`Self::serve`] may respond to the first of these frames. `now` must be read
    /// after they have arrived.
    pub fn may_serve(&self, requests: &[u8], now: Duration) -> bool {
        now < self.lease_until && frames(requests).next().and_then(decode_read).is_some()
    }

    /// Responds to the reads at the start of `requests`, and returns their number and size.
    ///
    /// All earlier requests must have their responses, and [`Self::may_serve`] must hold. `replay`
    /// must end in the leader's epoch, with all that the log had when the requests arrived.
    pub fn serve(&self, replay: &Replay, requests: &[u8], out: &mut BytesMut) -> (u64, usize) {
        let (mut count, mut bytes) = (0, 0);
        for frame in frames(requests) {
            if out.len() >= MAX_RESPONSE_BYTES || self.respond(replay, frame, out).is_none() {
                break;
            }
            (count, bytes) = (count + 1, bytes + 4 + frame.len());
        }
        (count, bytes)
    }

    fn respond(&self, replay: &Replay, frame: &[u8], out: &mut BytesMut) -> Option<()> {
        let (xid, path, request) = decode_read(frame)?;
        let tree = replay.tree_if_unchanged(path, self.zxid)?;
        let Some(node) = tree.node(path) else {
            ResponseHeader { xid, zxid: self.zxid, error: Some(ErrorCode::NoNode) }.encode(out);
            return Some(());
        };
        node.acl.require(&self.identities, Acl::READ).ok()?;
        let mut budget_bytes = MAX_RESPONSE_BYTES;
        node_response(tree, node, &request, &mut budget_bytes).ok()?.encode(xid, self.zxid, out);
        Some(())
    }
}

/// Returns the xid, the path and the request, if it reads one node and sets no watch.
fn decode_read(frame: &[u8]) -> Option<(i32, &str, Request<'_>)> {
    use Opcode::{Exists, GetChildren, GetChildren2, GetData};
    let (RequestHeader { xid, opcode }, body) = RequestHeader::decode(frame).ok()?;
    if !matches!(Opcode::from_code(opcode)?, Exists | GetData | GetChildren | GetChildren2) {
        return None;
    }
    let request = Request::decode(opcode, body).ok()?;
    match request {
        Request::Exists { path, watch: false }
        | Request::GetData { path, watch: false }
        | Request::GetChildren { path, watch: false }
        | Request::GetChildren2 { path, watch: false }
            if !path.contains('\0') =>
        {
            Some((xid, path, request))
        }
        _ => None,
    }
}

/// Returns the bodies of the whole frames at the start of `bytes`.
fn frames(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = frame_length(bytes, usize::MAX).ok()??;
        let (frame, rest) = bytes.get(4..)?.split_at_checked(length)?;
        bytes = rest;
        Some(frame)
    })
}
