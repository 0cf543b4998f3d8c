//! The structures that several messages share.

use bytes::BytesMut;

use super::primitives::{DecodeError, Reader, Writer};

/// The xid of a watch event.
pub const EVENT_XID: i32 = -1;
/// The xid of a ping and its response.
pub const PING_XID: i32 = -2;
/// The xid of an auth request and its response.
pub const AUTH_XID: i32 = -4;
/// The expected version that matches every version.
pub const ANY_VERSION: i32 = -1;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stat {
    /// The zxid of its creation. For a lock node, this is the fencing token.
    pub czxid: i64,
    /// The zxid of the last change of its data.
    pub mzxid: i64,
    /// When it was created, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// When its data last changed, in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// The number of changes of its data.
    pub version: i32,
    /// The number of creations and deletions of its children.
    pub cversion: i32,
    /// The number of changes of its ACL.
    pub aversion: i32,
    /// The session that owns it, or 0 if it is not ephemeral.
    pub ephemeral_owner: i64,
    pub data_length: i32,
    pub num_children: i32,
    /// The zxid of the last creation or deletion of a child.
    pub pzxid: i64,
}

impl Stat {
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            czxid: reader.long()?,
            mzxid: reader.long()?,
            ctime: reader.long()?,
            mtime: reader.long()?,
            version: reader.int()?,
            cversion: reader.int()?,
            aversion: reader.int()?,
            ephemeral_owner: reader.long()?,
            data_length: reader.int()?,
            num_children: reader.int()?,
            pzxid: reader.long()?,
        })
    }

    pub(super) fn write(&self, writer: &mut Writer<'_>) {
        writer.long(self.czxid).long(self.mzxid).long(self.ctime).long(self.mtime);
        writer.int(self.version).int(self.cversion).int(self.aversion).long(self.ephemeral_owner);
        writer.int(self.data_length).int(self.num_children).long(self.pzxid);
    }
}

/// One entry of a node's access control list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl<'a> {
    /// The permission bits, such as [`Acl::READ`].
    pub permissions: i32,
    /// `world`, `auth`, `digest`, `ip` or `x509`.
    pub scheme: &'a str,
    /// Who has the permissions, in the scheme's syntax.
    pub id: &'a str,
}

impl<'a> Acl<'a> {
    /// Permits reading a node's data and listing its children.
    pub const READ: i32 = 1;
    /// Permits setting a node's data.
    pub const WRITE: i32 = 2;
    pub const CREATE: i32 = 4;
    pub const DELETE: i32 = 8;
    pub const ADMIN: i32 = 16;
    pub const ALL: i32 = 31;
    pub const OPEN: Acl<'static> = Acl { permissions: Self::ALL, scheme: "world", id: "anyone" };

    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { permissions: reader.int()?, scheme: reader.string()?, id: reader.string()? })
    }

    pub(crate) fn write_list(entries: &[Acl<'_>], writer: &mut Writer<'_>) {
        writer.length(entries.len());
        for entry in entries {
            writer.int(entry.permissions).string(entry.scheme).string(entry.id);
        }
    }
}

/// The kind of node that a create request makes, with its flags on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreateMode {
    /// Stays until it is deleted.
    Persistent = 0,
    /// Is deleted when its session ends.
    Ephemeral = 1,
    /// Persistent, with a ten-digit counter appended to its name.
    PersistentSequential = 2,
    /// Ephemeral, with a ten-digit counter appended to its name.
    EphemeralSequential = 3,
    /// Is deleted once it has had a child and has none. Outside of a multi, it needs the opcode
    /// `CreateContainer`.
    Container = 4,
    /// Is deleted when it has no children and has not changed for its TTL.
    Ttl = 5,
    /// A TTL node with a ten-digit counter appended to its name.
    TtlSequential = 6,
}

impl CreateMode {
    pub fn from_flags(flags: i32) -> Option<Self> {
        Some(match flags {
            0 => Self::Persistent,
            1 => Self::Ephemeral,
            2 => Self::PersistentSequential,
            3 => Self::EphemeralSequential,
            4 => Self::Container,
            5 => Self::Ttl,
            6 => Self::TtlSequential,
            _ => return None,
        })
    }

    /// Returns whether the server appends a counter to the name.
    pub fn is_sequential(self) -> bool {
        matches!(self, Self::PersistentSequential | Self::EphemeralSequential | Self::TtlSequential)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WatchKind {
    /// One-shot watches set by getChildren.
    Children = 1,
    /// One-shot watches set by getData or exists.
    Data = 2,
    Any = 3,
    /// Persistent watches that are not recursive.
    Persistent = 4,
    Recursive = 5,
}

impl WatchKind {
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match reader.int()? {
            1 => Self::Children,
            2 => Self::Data,
            3 => Self::Any,
            4 => Self::Persistent,
            5 => Self::Recursive,
            _ => return Err(DecodeError::Invalid("watch type")),
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventType {
    Created = 1,
    Deleted = 2,
    /// Its data was set, possibly to the same value.
    DataChanged = 3,
    /// A child was created or deleted.
    ChildrenChanged = 4,
}

/// The body of a response with [`EVENT_XID`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchEvent<'a> {
    pub event_type: EventType,
    pub path: &'a str,
}

impl<'a> WatchEvent<'a> {
    /// The only session state that a server reports.
    const SYNC_CONNECTED: i32 = 3;

    /// Appends the event as a frame. `zxid` is that of the change, or -1 if it is unknown.
    pub fn encode(&self, zxid: i64, out: &mut BytesMut) {
        Writer::frame(out, |writer| {
            writer.int(EVENT_XID).long(zxid).int(0);
            writer.int(self.event_type as i32).int(Self::SYNC_CONNECTED).string(self.path);
        });
    }

    /// Decodes what follows the response header.
    ///
    /// # Errors
    /// When the body is truncated or has an unknown event type.
    pub fn decode(body: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        let event_type = match reader.int()? {
            1 => EventType::Created,
            2 => EventType::Deleted,
            3 => EventType::DataChanged,
            4 => EventType::ChildrenChanged,
            _ => return Err(DecodeError::Invalid("event type")),
        };
        reader.int()?;
        Ok(Self { event_type, path: reader.string()? })
    }
}
