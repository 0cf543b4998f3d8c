//! One node of the tree.

use std::sync::Arc;

use crate::acl::StoredAcl;
use crate::wire::Stat;

/// When the server deletes a node by itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lifetime {
    #[default]
    Persistent,
    Ephemeral {
        session: i64,
    },
    Container,
    Ttl {
        millis: i64,
    },
}

/// The part of a node that its children's creations and deletions change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChildCounters {
    /// The number of children ever created, which is the next sequence number. It wraps.
    pub created: i32,
    /// The number of children now. It is not stored, but counted during a replay.
    pub count: i32,
    pub pzxid: i64,
}

/// A node. A clone shares its data and ACL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub data: Option<Arc<[u8]>>,
    pub acl: StoredAcl,
    pub lifetime: Lifetime,
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub aversion: i32,
    pub children: ChildCounters,
}

impl Node {
    pub fn stat(&self) -> Stat {
        let ChildCounters { created, count, pzxid } = self.children;
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            // Creations plus deletions.
            cversion: created.wrapping_mul(2).wrapping_sub(count),
            aversion: self.aversion,
            ephemeral_owner: self.owner().unwrap_or(0),
            data_length: self.data.as_ref().map_or(0, |data| data.len() as i32),
            num_children: count,
            pzxid,
        }
    }

    pub fn owner(&self) -> Option<i64> {
        match self.lifetime {
            Lifetime::Ephemeral { session } => Some(session),
            _ => None,
        }
    }

    pub fn is_expired(&self, wall_ms: i64) -> bool {
        self.children.count == 0
            && match self.lifetime {
                Lifetime::Container => self.children.created != 0,
                Lifetime::Ttl { millis } => wall_ms.saturating_sub(self.mtime) > millis,
                Lifetime::Persistent | Lifetime::Ephemeral { .. } => false,
            }
    }

    /// Returns the size of its data and ACL.
    pub fn payload_bytes(&self) -> usize {
        self.data.as_deref().map_or(0, <[u8]>::len) + self.acl.as_bytes().map_or(0, <[u8]>::len)
    }
}
