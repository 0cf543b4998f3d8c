//! The stored format. A record's value is a version byte (0) and a sequence of entries. An entry is
//! a type byte and fields in the encoding of the wire protocol:
//!
//! | type | entry | fields |
//! | --- | --- | --- |
//! | 1 | node | path, data, ACL (null if open), lifetime byte and long, czxid, mzxid, ctime, mtime, version, aversion, children created, pzxid |
//! | 2 | child counters | path, children created, pzxid |
//! | 3 | node deleted | path |
//! | 4 | session | id, timeout, 16 bytes of password |
//! | 5 | session ended | id |
//! | 6 | epoch | leader epoch, list of skipped zxid ranges |
//! | 7 | zxid | the latest zxid; the last entry of every record |
//! | 8, 9 | snapshot start, snapshot end | |
//!
//! Entries hold resulting states, not operations. A snapshot is therefore just more entries, mixed
//! with those of later writes, and a replay may start anywhere before a complete snapshot.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::BytesMut;

use crate::acl::StoredAcl;
use crate::sessions::SessionTerms;
use crate::tree::{ChildCounters, Lifetime, Node};
use crate::wire::{DecodeError, Reader, Writer};

pub const FORMAT_VERSION: u8 = 0;

pub enum Entry<'a> {
    Node(&'a str, Cow<'a, Node>),
    ChildCounters(&'a str, ChildCounters),
    NodeDeleted(&'a str),
    Session(i64, SessionTerms),
    SessionEnded(i64),
    Epoch { leader_epoch: i32, gaps: Vec<(i64, i64)> },
    Zxid(i64),
    SnapshotStart,
    SnapshotEnd,
}

impl<'a> Entry<'a> {
    pub fn write(&self, out: &mut BytesMut) {
        let writer = &mut Writer::new(out);
        match self {
            Self::Node(path, node) => write_node(node, writer.raw(&[1]).string(path)),
            Self::ChildCounters(path, counters) => {
                writer.raw(&[2]).string(path).int(counters.created).long(counters.pzxid)
            }
            Self::NodeDeleted(path) => writer.raw(&[3]).string(path),
            Self::Session(id, terms) => {
                writer.raw(&[4]).long(*id).int(terms.timeout_ms).raw(&terms.password)
            }
            Self::SessionEnded(id) => writer.raw(&[5]).long(*id),
            Self::Epoch { leader_epoch, gaps } => {
                let writer = writer.raw(&[6]).int(*leader_epoch).length(gaps.len());
                gaps.iter().fold(writer, |writer, (last, next)| writer.long(*last).long(*next))
            }
            Self::Zxid(zxid) => writer.raw(&[7]).long(*zxid),
            Self::SnapshotStart => writer.raw(&[8]),
            Self::SnapshotEnd => writer.raw(&[9]),
        };
    }

    pub fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(match reader.array()? {
            [1] => Self::Node(reader.string()?, Cow::Owned(read_node(reader)?)),
            [2] => Self::ChildCounters(reader.string()?, read_counters(reader)?),
            [3] => Self::NodeDeleted(reader.string()?),
            [4] => Self::Session(
                reader.long()?,
                SessionTerms { timeout_ms: reader.int()?, password: reader.array()? },
            ),
            [5] => Self::SessionEnded(reader.long()?),
            [6] => Self::Epoch {
                leader_epoch: reader.int()?,
                gaps: reader.list(|reader| Ok((reader.long()?, reader.long()?)))?,
            },
            [7] => Self::Zxid(reader.long()?),
            [8] => Self::SnapshotStart,
            [9] => Self::SnapshotEnd,
            _ => return Err(DecodeError::Invalid("entry type")),
        })
    }
}

fn write_node<'w, 'o>(node: &Node, writer: &'w mut Writer<'o>) -> &'w mut Writer<'o> {
    let (lifetime, parameter) = match node.lifetime {
        Lifetime::Persistent => (0, 0),
        Lifetime::Ephemeral { session } => (1, session),
        Lifetime::Container => (2, 0),
        Lifetime::Ttl { millis } => (3, millis),
    };
    writer.buffer(node.data.as_deref()).buffer(node.acl.as_bytes());
    writer.raw(&[lifetime]).long(parameter);
    writer.long(node.czxid).long(node.mzxid).long(node.ctime).long(node.mtime);
    writer.int(node.version).int(node.aversion).int(node.children.created).long(node.children.pzxid)
}

fn read_node(reader: &mut Reader<'_>) -> Result<Node, DecodeError> {
    Ok(Node {
        data: reader.buffer()?.map(Arc::from),
        acl: StoredAcl::from_bytes(reader.buffer()?),
        lifetime: match (reader.array()?, reader.long()?) {
            ([0], _) => Lifetime::Persistent,
            ([1], session) => Lifetime::Ephemeral { session },
            ([2], _) => Lifetime::Container,
            ([3], millis) => Lifetime::Ttl { millis },
            _ => return Err(DecodeError::Invalid("node lifetime")),
        },
        czxid: reader.long()?,
        mzxid: reader.long()?,
        ctime: reader.long()?,
        mtime: reader.long()?,
        version: reader.int()?,
        aversion: reader.int()?,
        children: read_counters(reader)?,
    })
}

fn read_counters(reader: &mut Reader<'_>) -> Result<ChildCounters, DecodeError> {
    Ok(ChildCounters { created: reader.int()?, count: 0, pzxid: reader.long()? })
}
