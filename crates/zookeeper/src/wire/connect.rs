//! The first frame in each direction, which opens or resumes a session. Neither has a header.

use bytes::BytesMut;

use super::primitives::{DecodeError, Reader, Writer};

pub const PASSWORD_BYTES: usize = 16;

/// A client's first frame.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ConnectRequest<'a> {
    /// The highest zxid that the client has seen. A server with a lower one closes the connection.
    pub last_zxid_seen: i64,
    /// The requested session timeout.
    pub timeout_ms: i32,
    /// The session to resume, or 0 for a new one.
    pub session_id: i64,
    /// That session's password; zeros or empty for a new one.
    pub password: &'a [u8],
    /// Whether the client accepts a read-only server. Old clients omit the field.
    pub read_only: Option<bool>,
}

impl<'a> ConnectRequest<'a> {
    pub fn encode(&self, out: &mut BytesMut) {
        Writer::frame(out, |writer| {
            writer.int(0).long(self.last_zxid_seen).int(self.timeout_ms).long(self.session_id);
            writer.buffer(Some(self.password));
            if let Some(read_only) = self.read_only {
                writer.bool(read_only);
            }
        });
    }

    /// Decodes the body of a frame.
    pub fn decode(frame: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(frame);
        let _protocol_version = reader.int()?;
        Ok(Self {
            last_zxid_seen: reader.long()?,
            timeout_ms: reader.int()?,
            session_id: reader.long()?,
            password: reader.buffer()?.unwrap_or_default(),
            read_only: reader.bool().ok(),
        })
    }
}

/// A server's first frame.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ConnectResponse {
    /// The negotiated session timeout, or 0 if the session has expired.
    pub timeout_ms: i32,
    /// The session, or 0 if it has expired.
    pub session_id: i64,
    /// What the client must present to resume the session.
    pub password: [u8; PASSWORD_BYTES],
    /// Whether the server is read-only. Omitted if the request omitted it.
    pub read_only: Option<bool>,
}

impl ConnectResponse {
    /// Returns whether the server reports the session as expired, or the password as wrong.
    pub fn is_expired(&self) -> bool {
        self.timeout_ms <= 0
    }

    pub fn encode(&self, out: &mut BytesMut) {
        Writer::frame(out, |writer| {
            writer.int(0).int(self.timeout_ms).long(self.session_id).buffer(Some(&self.password));
            if let Some(read_only) = self.read_only {
                writer.bool(read_only);
            }
        });
    }

    /// Decodes the body of a frame.
    ///
    /// # Errors
    /// When it is truncated, or the password has the wrong length.
    pub fn decode(frame: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(frame);
        let _protocol_version = reader.int()?;
        let (timeout_ms, session_id) = (reader.int()?, reader.long()?);
        let password = reader.buffer()?.unwrap_or_default();
        let password = password.try_into().map_err(|_| DecodeError::Invalid("password"))?;
        Ok(Self { timeout_ms, session_id, password, read_only: reader.bool().ok() })
    }
}
