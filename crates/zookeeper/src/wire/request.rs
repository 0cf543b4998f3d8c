//! Requests: an xid, an opcode and a body.

use bytes::BytesMut;

use super::opcode::Opcode;
use super::primitives::{DecodeError, Reader, Writer};
use super::types::{Acl, CreateMode, Stat, WatchKind};

/// What precedes the body of every request after the first frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// Chosen by the client, and repeated in the response.
    pub xid: i32,
    /// The code of an [`Opcode`].
    pub opcode: i32,
}

impl RequestHeader {
    /// Splits a frame into its header and the request's body.
    pub fn decode(frame: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let mut reader = Reader::new(frame);
        Ok((Self { xid: reader.int()?, opcode: reader.int()? }, reader.rest()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Create<'a> {
    /// `Create`, `Create2`, `CreateContainer` or `CreateTtl`. All but the first return a stat.
    pub opcode: Opcode,
    /// The path, or its prefix for a sequential node.
    pub path: &'a str,
    /// The data. Null and empty are distinct.
    pub data: Option<&'a [u8]>,
    pub acl: Vec<Acl<'a>>,
    /// The value of a [`CreateMode`].
    pub flags: i32,
    /// The time to live. Only `CreateTtl` transmits it.
    pub ttl_ms: i64,
}

impl<'a> Create<'a> {
    /// Returns a request with an open ACL, whose response has a stat. A TTL mode needs `ttl_ms`.
    pub fn new(path: &'a str, data: &'a [u8], mode: CreateMode) -> Self {
        let opcode = match mode {
            CreateMode::Container => Opcode::CreateContainer,
            CreateMode::Ttl | CreateMode::TtlSequential => Opcode::CreateTtl,
            _ => Opcode::Create2,
        };
        Self { opcode, path, data: Some(data), acl: vec![Acl::OPEN], flags: mode as i32, ttl_ms: 0 }
    }

    /// Inside a multi, ZooKeeper derives the opcode from the flags. Flags that fit no opcode make
    /// the whole request malformed.
    fn into_multi_operation(self) -> Result<Self, DecodeError> {
        use CreateMode::{Container, Ttl, TtlSequential};
        let opcode = match (CreateMode::from_flags(self.flags), self.opcode) {
            (None | Some(Ttl | TtlSequential), Opcode::CreateTtl) => return Ok(self),
            (None | Some(Ttl | TtlSequential), _) => return Err(DecodeError::Invalid("mode")),
            (Some(Container), _) => Opcode::CreateContainer,
            (Some(_), Opcode::CreateTtl) => Opcode::Create,
            (Some(_), opcode) => opcode,
        };
        Ok(Self { opcode, ttl_ms: 0, ..self })
    }
}

/// The watches that a client restores after it has reconnected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetWatches<'a> {
    /// The last zxid that the client saw. One-shot watches on later changes fire at once.
    pub relative_zxid: i64,
    /// Data watches on nodes that existed.
    pub data: Vec<&'a str>,
    /// Data watches on nodes that did not exist.
    pub exist: Vec<&'a str>,
    pub children: Vec<&'a str>,
    pub persistent: Vec<&'a str>,
    pub recursive: Vec<&'a str>,
}

/// The body of a request. Variants and fields have ZooKeeper's names. A `version` is the expected
/// one, or [`ANY_VERSION`](super::types::ANY_VERSION).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    Create(Create<'a>),
    Delete {
        path: &'a str,
        version: i32,
    },
    Exists {
        path: &'a str,
        watch: bool,
    },
    GetData {
        path: &'a str,
        watch: bool,
    },
    SetData {
        path: &'a str,
        data: Option<&'a [u8]>,
        version: i32,
    },
    GetAcl {
        path: &'a str,
    },
    SetAcl {
        path: &'a str,
        acl: Vec<Acl<'a>>,
        version: i32,
    },
    GetChildren {
        path: &'a str,
        watch: bool,
    },
    /// Like `GetChildren`, and also returns the node's stat.
    GetChildren2 {
        path: &'a str,
        watch: bool,
    },
    Sync {
        path: &'a str,
    },
    Ping,
    /// Valid only inside `Multi`.
    Check {
        path: &'a str,
        version: i32,
    },
    /// `Create`, `Delete`, `SetData` and `Check` requests that succeed or fail together.
    Multi(Vec<Request<'a>>),
    /// `GetData` and `GetChildren` requests that read the same state.
    MultiRead(Vec<Request<'a>>),
    /// Its fields are not decoded.
    Reconfig,
    CheckWatches {
        path: &'a str,
        kind: WatchKind,
    },
    RemoveWatches {
        path: &'a str,
        kind: WatchKind,
    },
    AddWatch {
        path: &'a str,
        recursive: bool,
    },
    /// Encoded as `SetWatches2` if it has persistent or recursive watches.
    SetWatches(SetWatches<'a>),
    Auth {
        scheme: &'a str,
        credential: &'a [u8],
    },
    Sasl {
        token: &'a [u8],
    },
    GetEphemerals {
        prefix: &'a str,
    },
    GetAllChildrenNumber {
        path: &'a str,
    },
    WhoAmI,
    CloseSession,
    /// Creates or overwrites a persistent node with its stat from another cluster, and moves this
    /// cluster's zxid above that stat's. Only Milena serves it, and only to the super user.
    Import {
        path: &'a str,
        data: Option<&'a [u8]>,
        acl: Vec<Acl<'a>>,
        stat: Stat,
    },
}

impl<'a> Request<'a> {
    /// Returns the opcode with which the request is sent, and its response is decoded.
    pub fn opcode(&self) -> Opcode {
        match self {
            Self::Create(create) => create.opcode,
            Self::Delete { .. } => Opcode::Delete,
            Self::Exists { .. } => Opcode::Exists,
            Self::GetData { .. } => Opcode::GetData,
            Self::SetData { .. } => Opcode::SetData,
            Self::GetAcl { .. } => Opcode::GetAcl,
            Self::SetAcl { .. } => Opcode::SetAcl,
            Self::GetChildren { .. } => Opcode::GetChildren,
            Self::GetChildren2 { .. } => Opcode::GetChildren2,
            Self::Sync { .. } => Opcode::Sync,
            Self::Ping => Opcode::Ping,
            Self::Check { .. } => Opcode::Check,
            Self::Multi(_) => Opcode::Multi,
            Self::MultiRead(_) => Opcode::MultiRead,
            Self::Reconfig => Opcode::Reconfig,
            Self::CheckWatches { .. } => Opcode::CheckWatches,
            Self::RemoveWatches { .. } => Opcode::RemoveWatches,
            Self::AddWatch { .. } => Opcode::AddWatch,
            Self::SetWatches(set) if set.persistent.is_empty() && set.recursive.is_empty() => {
                Opcode::SetWatches
            }
            Self::SetWatches(_) => Opcode::SetWatches2,
            Self::Auth { .. } => Opcode::Auth,
            Self::Sasl { .. } => Opcode::Sasl,
            Self::GetEphemerals { .. } => Opcode::GetEphemerals,
            Self::GetAllChildrenNumber { .. } => Opcode::GetAllChildrenNumber,
            Self::WhoAmI => Opcode::WhoAmI,
            Self::CloseSession => Opcode::CloseSession,
            Self::Import { .. } => Opcode::Import,
        }
    }

    pub fn encode(&self, xid: i32, out: &mut BytesMut) {
        Writer::frame(out, |writer| self.write(writer.int(xid).int(self.opcode() as i32)));
    }

    /// Decodes what follows the header. Bytes after the last field are ignored.
    ///
    /// # Errors
    /// [`DecodeError::UnknownOpcode`] if `opcode` is not a request's, and another error if the body
    /// is malformed.
    pub fn decode(opcode: i32, body: &'a [u8]) -> Result<Self, DecodeError> {
        match Opcode::from_code(opcode) {
            None | Some(Opcode::Check) => Err(DecodeError::UnknownOpcode(opcode)),
            Some(opcode) => Self::read(opcode, &mut Reader::new(body)),
        }
    }

    fn read(opcode: Opcode, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match opcode {
            Opcode::Create | Opcode::Create2 | Opcode::CreateContainer | Opcode::CreateTtl => {
                Self::Create(Create {
                    opcode,
                    path: reader.string()?,
                    data: reader.buffer()?,
                    acl: reader.list(Acl::read)?,
                    flags: reader.int()?,
                    ttl_ms: if opcode == Opcode::CreateTtl { reader.long()? } else { 0 },
                })
            }
            Opcode::Delete => Self::Delete { path: reader.string()?, version: reader.int()? },
            Opcode::Exists => Self::Exists { path: reader.string()?, watch: reader.bool()? },
            Opcode::GetData => Self::GetData { path: reader.string()?, watch: reader.bool()? },
            Opcode::SetData => Self::SetData {
                path: reader.string()?,
                data: reader.buffer()?,
                version: reader.int()?,
            },
            Opcode::GetAcl => Self::GetAcl { path: reader.string()? },
            Opcode::SetAcl => Self::SetAcl {
                path: reader.string()?,
                acl: reader.list(Acl::read)?,
                version: reader.int()?,
            },
            Opcode::GetChildren => {
                Self::GetChildren { path: reader.string()?, watch: reader.bool()? }
            }
            Opcode::GetChildren2 => {
                Self::GetChildren2 { path: reader.string()?, watch: reader.bool()? }
            }
            Opcode::Sync => Self::Sync { path: reader.string()? },
            Opcode::Ping => Self::Ping,
            Opcode::Check => Self::Check { path: reader.string()?, version: reader.int()? },
            Opcode::Multi => Self::Multi(Self::read_operations(reader, &MULTI_OPCODES)?),
            Opcode::MultiRead => {
                let allowed = [Opcode::GetData, Opcode::GetChildren];
                Self::MultiRead(Self::read_operations(reader, &allowed)?)
            }
            Opcode::Reconfig => Self::Reconfig,
            Opcode::CheckWatches => {
                Self::CheckWatches { path: reader.string()?, kind: WatchKind::read(reader)? }
            }
            Opcode::RemoveWatches => {
                Self::RemoveWatches { path: reader.string()?, kind: WatchKind::read(reader)? }
            }
            Opcode::AddWatch => match (reader.string()?, reader.int()?) {
                (path, mode @ 0..=1) => Self::AddWatch { path, recursive: mode == 1 },
                _ => return Err(DecodeError::Invalid("watch mode")),
            },
            Opcode::SetWatches | Opcode::SetWatches2 => {
                let mut set = SetWatches {
                    relative_zxid: reader.long()?,
                    data: reader.list(Reader::string)?,
                    exist: reader.list(Reader::string)?,
                    children: reader.list(Reader::string)?,
                    ..SetWatches::default()
                };
                if opcode == Opcode::SetWatches2 {
                    set.persistent = reader.list(Reader::string)?;
                    set.recursive = reader.list(Reader::string)?;
                }
                Self::SetWatches(set)
            }
            Opcode::Auth => {
                let _auth_type = reader.int()?;
                let scheme = reader.string()?;
                Self::Auth { scheme, credential: reader.buffer()?.unwrap_or_default() }
            }
            Opcode::Sasl => Self::Sasl { token: reader.buffer()?.unwrap_or_default() },
            Opcode::GetEphemerals => Self::GetEphemerals { prefix: reader.string()? },
            Opcode::GetAllChildrenNumber => Self::GetAllChildrenNumber { path: reader.string()? },
            Opcode::WhoAmI => Self::WhoAmI,
            Opcode::CloseSession => Self::CloseSession,
            Opcode::Import => Self::Import {
                path: reader.string()?,
                data: reader.buffer()?,
                acl: reader.list(Acl::read)?,
                stat: Stat::read(reader)?,
            },
        })
    }

    fn read_operations(
        reader: &mut Reader<'a>,
        allowed: &[Opcode],
    ) -> Result<Vec<Self>, DecodeError> {
        let mut operations = Vec::new();
        loop {
            let (opcode, is_end, _error) = (reader.int()?, reader.bool()?, reader.int()?);
            if is_end {
                return Ok(operations);
            }
            let opcode = Opcode::from_code(opcode).filter(|opcode| allowed.contains(opcode));
            let opcode = opcode.ok_or(DecodeError::Invalid("operation in a multi"))?;
            operations.push(match Self::read(opcode, reader)? {
                Self::Create(create) => Self::Create(create.into_multi_operation()?),
                operation => operation,
            });
        }
    }

    fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Self::Create(create) => {
                Acl::write_list(&create.acl, writer.string(create.path).buffer(create.data));
                writer.int(create.flags);
                if create.opcode == Opcode::CreateTtl {
                    writer.long(create.ttl_ms);
                }
            }
            Self::Delete { path, version } | Self::Check { path, version } => {
                writer.string(path).int(*version);
            }
            Self::Exists { path, watch }
            | Self::GetData { path, watch }
            | Self::GetChildren { path, watch }
            | Self::GetChildren2 { path, watch } => {
                writer.string(path).bool(*watch);
            }
            Self::SetData { path, data, version } => {
                writer.string(path).buffer(*data).int(*version);
            }
            Self::GetAcl { path }
            | Self::Sync { path }
            | Self::GetEphemerals { prefix: path }
            | Self::GetAllChildrenNumber { path } => {
                writer.string(path);
            }
            Self::SetAcl { path, acl, version } => {
                Acl::write_list(acl, writer.string(path));
                writer.int(*version);
            }
            Self::Multi(operations) | Self::MultiRead(operations) => {
                for operation in operations {
                    operation.write(writer.int(operation.opcode() as i32).bool(false).int(-1));
                }
                writer.int(-1).bool(true).int(-1);
            }
            Self::Reconfig => {
                writer.buffer(None).buffer(None).buffer(None).long(-1);
            }
            Self::CheckWatches { path, kind } | Self::RemoveWatches { path, kind } => {
                writer.string(path).int(*kind as i32);
            }
            Self::AddWatch { path, recursive } => {
                writer.string(path).int(i32::from(*recursive));
            }
            Self::SetWatches(set) => {
                writer.long(set.relative_zxid);
                writer.strings(&set.data).strings(&set.exist).strings(&set.children);
                if self.opcode() == Opcode::SetWatches2 {
                    writer.strings(&set.persistent).strings(&set.recursive);
                }
            }
            Self::Auth { scheme, credential } => {
                writer.int(0).string(scheme).buffer(Some(credential));
            }
            Self::Sasl { token } => {
                writer.buffer(Some(token));
            }
            Self::Import { path, data, acl, stat } => {
                Acl::write_list(acl, writer.string(path).buffer(*data));
                stat.write(writer);
            }
            Self::Ping | Self::WhoAmI | Self::CloseSession => {}
        }
    }
}

const MULTI_OPCODES: [Opcode; 7] = [
    Opcode::Create,
    Opcode::Create2,
    Opcode::CreateContainer,
    Opcode::CreateTtl,
    Opcode::Delete,
    Opcode::SetData,
    Opcode::Check,
];
