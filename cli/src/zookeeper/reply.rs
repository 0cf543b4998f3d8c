//! The response to one request, decoded on demand.

use bytes::BytesMut;
use milena_zookeeper::wire::{Opcode, Response, ResponseHeader, Stat};

use super::error::SessionError;

/// A response frame. Every method fails with the server's error, if there is one.
pub struct Reply {
    pub(super) opcode: Opcode,
    pub(super) frame: BytesMut,
}

impl Reply {
    pub fn decode(&self) -> Result<Response<'_>, SessionError> {
        let (header, body) = ResponseHeader::decode(&self.frame)?;
        match header.error {
            Some(code) => Err(SessionError::Rejected(code)),
            None => Ok(Response::decode(self.opcode, body)?),
        }
    }

    pub fn check(&self) -> Result<(), SessionError> {
        self.decode().map(drop)
    }

    pub fn stat(&self) -> Result<Stat, SessionError> {
        match self.decode()? {
            Response::Stat(stat) => Ok(stat),
            _ => Err(SessionError::Malformed),
        }
    }

    pub fn data(&self) -> Result<(Option<&[u8]>, Stat), SessionError> {
        match self.decode()? {
            Response::Data(data, stat) => Ok((data, stat)),
            _ => Err(SessionError::Malformed),
        }
    }

    /// Returns the names of children, sorted.
    pub fn children(&self) -> Result<Vec<&str>, SessionError> {
        let Response::Names(mut names) = self.decode()? else {
            return Err(SessionError::Malformed);
        };
        names.sort();
        Ok(names)
    }
}
