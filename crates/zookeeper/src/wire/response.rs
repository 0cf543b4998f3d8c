//! Responses: an xid, a zxid, an error code, and a body if that code is 0.

use bytes::BytesMut;

use super::error_code::ErrorCode;
use super::opcode::Opcode;
use super::primitives::{DecodeError, Reader, Writer};
use super::types::{Acl, Stat};

/// What precedes the body of every response and watch event after the first frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseHeader {
    /// The request's xid, or [`EVENT_XID`](super::types::EVENT_XID).
    pub xid: i32,
    /// The zxid of the state that the response reflects. Not positive if it reflects none.
    pub zxid: i64,
    /// If present, no body follows.
    pub error: Option<ErrorCode>,
}

impl ResponseHeader {
    /// Splits a frame into its header and the response's body.
    pub fn decode(frame: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut reader = Reader::new(frame);
        let (xid, zxid) = (reader.int()?, reader.long()?);
        Ok((Self { xid, zxid, error: ErrorCode::from_code(reader.int()?) }, reader.rest()))
    }

    /// Appends a response without a body as a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        Writer::frame(out, |writer| {
            writer.int(self.xid).long(self.zxid).int(self.error.map_or(0, ErrorCode::code));
        });
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response<'a> {
    /// For every request that is not named below.
    Empty,
    /// For `Create` and `Sync`.
    Path(&'a str),
    /// For `Create2`, `CreateContainer` and `CreateTtl`: the new node's path and stat.
    Created(&'a str, Stat),
    /// For `Exists`, `SetData` and `SetAcl`.
    Stat(Stat),
    /// For `GetData` and `Reconfig`.
    Data(Option<&'a [u8]>, Stat),
    /// For `GetAcl`.
    Acl(Vec<Acl<'a>>, Stat),
    /// Names for `GetChildren`, and paths for `GetEphemerals`.
    Names(Vec<&'a str>),
    /// For `GetChildren2`.
    Children(Vec<&'a str>, Stat),
    /// The count for `GetAllChildrenNumber`, and 0 for `AddWatch`.
    Number(i32),
    /// For `Sasl`.
    Token(&'a [u8]),
    /// For `WhoAmI`: pairs of a scheme and a user.
    Identities(Vec<(&'a str, &'a str)>),
    /// For `Multi` and `MultiRead`: one result per operation. A failed multi has no error in its
    /// header.
    Multi(Vec<MultiResult<'a>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MultiResult<'a> {
    /// It succeeded. Every create with a stat reports `Opcode::Create2`.
    Done(Opcode, Response<'a>),
    /// It would have succeeded, but a later operation failed.
    RolledBack,
    /// It failed, or follows one that failed ([`ErrorCode::RuntimeInconsistency`]).
    Failed(ErrorCode),
}

impl<'a> Response<'a> {
    /// Appends the response as a frame, with a header that has no error.
    pub fn encode(&self, xid: i32, zxid: i64, out: &mut BytesMut) {
        Writer::frame(out, |writer| self.write(writer.int(xid).long(zxid).int(0)));
    }

    /// Decodes what follows a header without an error. `opcode` is that of the request.
    pub fn decode(opcode: Opcode, body: &'a [u8]) -> Result<Self, DecodeError> {
        Self::read(opcode, &mut Reader::new(body))
    }

    fn read(opcode: Opcode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match opcode {
            Opcode::Create | Opcode::Sync => Self::Path(reader.string()?),
            Opcode::Create2 | Opcode::CreateContainer | Opcode::CreateTtl => {
                Self::Created(reader.string()?, Stat::read(reader)?)
            }
            Opcode::Exists | Opcode::SetData | Opcode::SetAcl => Self::Stat(Stat::read(reader)?),
            Opcode::GetData | Opcode::Reconfig => Self::Data(reader.buffer()?, Stat::read(reader)?),
            Opcode::GetAcl => Self::Acl(reader.list(Acl::read)?, Stat::read(reader)?),
            Opcode::GetChildren | Opcode::GetEphemerals => {
                Self::Names(reader.list(Reader::string)?)
            }
            Opcode::GetChildren2 => {
                Self::Children(reader.list(Reader::string)?, Stat::read(reader)?)
            }
            Opcode::GetAllChildrenNumber | Opcode::AddWatch => Self::Number(reader.int()?),
            Opcode::Sasl => Self::Token(reader.buffer()?.unwrap_or_default()),
            Opcode::WhoAmI => {
                Self::Identities(reader.list(|reader| Ok((reader.string()?, reader.string()?)))?)
            }
            Opcode::Multi | Opcode::MultiRead => Self::Multi(Self::read_results(reader)?),
            Opcode::Delete
            | Opcode::Ping
            | Opcode::Check
            | Opcode::CheckWatches
            | Opcode::RemoveWatches
            | Opcode::Auth
            | Opcode::SetWatches
            | Opcode::SetWatches2
            | Opcode::Import
            | Opcode::CloseSession => Self::Empty,
        })
    }

    fn read_results(reader: &mut Reader<'a>) -> Result<Vec<MultiResult<'a>>, DecodeError> {
        let mut results = Vec::new();
        loop {
            let (opcode, is_end, _error) = (reader.int()?, reader.bool()?, reader.int()?);
            if is_end {
                return Ok(results);
            }
            results.push(match Opcode::from_code(opcode) {
                None if opcode == -1 => ErrorCode::from_code(reader.int()?)
                    .map_or(MultiResult::RolledBack, MultiResult::Failed),
                None | Some(Opcode::Multi | Opcode::MultiRead) => {
                    return Err(DecodeError::Invalid("result in a multi"));
                }
                Some(opcode) => MultiResult::Done(opcode, Self::read(opcode, reader)?),
            });
        }
    }

    fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Self::Empty => {}
            Self::Path(path) => {
                writer.string(path);
            }
            Self::Created(path, stat) => stat.write(writer.string(path)),
            Self::Stat(stat) => stat.write(writer),
            Self::Data(data, stat) => stat.write(writer.buffer(*data)),
            Self::Acl(acl, stat) => {
                Acl::write_list(acl, writer);
                stat.write(writer);
            }
            Self::Names(names) => {
                writer.strings(names);
            }
            Self::Children(names, stat) => stat.write(writer.strings(names)),
            Self::Number(number) => {
                writer.int(*number);
            }
            Self::Token(token) => {
                writer.buffer(Some(token));
            }
            Self::Identities(identities) => {
                writer.length(identities.len());
                for (scheme, user) in identities {
                    writer.string(scheme).string(user);
                }
            }
            Self::Multi(results) => {
                results.iter().for_each(|result| result.write(writer));
                writer.int(-1).bool(true).int(-1);
            }
        }
    }
}

impl MultiResult<'_> {
    fn write(&self, writer: &mut Writer<'_>) {
        let code = match self {
            Self::Done(opcode, response) => {
                return response.write(writer.int(*opcode as i32).bool(false).int(0));
            }
            Self::RolledBack => 0,
            Self::Failed(error) => error.code(),
        };
        writer.int(-1).bool(false).int(code).int(code);
    }
}
