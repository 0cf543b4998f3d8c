//! An ACL, stored in a single allocation because memory accesses dominate the cost of authorizing
//! against many ACLs:
//!
//! | Bytes | Content |
//! | --- | --- |
//! | 16 | id |
//! | 4 | codes of the resource type, pattern type, operation and permission type |
//! | 4, 4 | lengths of the resource name and the principal, little-endian |
//! | remainder | resource name, principal and host |

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use milena_protocol::acl::{AclOperation, AclPatternType, AclPermission, AclResourceType};
use milena_protocol::ids::Uuid;
use milena_protocol::metadata_record::AccessControlEntryRecord;

use super::host::{AclHost, read_network};

const ID_BYTES: usize = 16;
const CODE_BYTES: usize = 4;
const LENGTH_BYTES: usize = 4;
const HEAD_BYTES: usize = ID_BYTES + CODE_BYTES + 2 * LENGTH_BYTES;

/// An access control entry. Unknown codes, which a newer Apache Kafka may have written, are
/// preserved and grant nothing. Clones share the allocation.
#[derive(Clone, PartialEq, Eq)]
pub struct Acl(Arc<[u8]>);

impl Acl {
    pub fn id(&self) -> Uuid {
        self.0.first_chunk().map_or(Uuid::ZERO, |id| Uuid(*id))
    }

    pub fn resource_type(&self) -> i8 {
        self.code(0)
    }

    /// Returns the resource name, or the name prefix for a prefixed pattern.
    pub fn resource_name(&self) -> &str {
        text(self.name_bytes())
    }

    pub fn pattern_type(&self) -> i8 {
        self.code(1)
    }

    /// The principal, such as `User:alice`.
    pub fn principal(&self) -> &str {
        text(self.principal_bytes())
    }

    /// Returns the host: `*`, a client IP address or a network.
    pub fn host(&self) -> &str {
        text(self.texts().2)
    }

    /// Returns whether the host is in CIDR notation (KIP-1276).
    pub fn is_for_network(&self) -> bool {
        self.host().contains('/')
    }

    /// Returns whether the host is non-empty and, if in CIDR notation, a valid network.
    pub fn has_valid_host(&self) -> bool {
        !self.host().is_empty() && (!self.is_for_network() || read_network(self.host()).is_some())
    }

    pub fn operation(&self) -> i8 {
        self.code(2)
    }

    pub fn permission_type(&self) -> i8 {
        self.code(3)
    }

    pub fn is_prefixed(&self) -> bool {
        self.pattern_type() == AclPatternType::Prefixed.code()
    }

    pub fn denies(&self) -> bool {
        self.permission_type() == AclPermission::Deny.code()
    }

    pub fn allows(&self) -> bool {
        self.permission_type() == AclPermission::Allow.code()
    }

    pub fn to_record(&self) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: self.id(),
            resource_type: self.resource_type(),
            resource_name: self.resource_name().into(),
            pattern_type: self.pattern_type(),
            principal: self.principal().into(),
            host: self.host().into(),
            operation: self.operation(),
            permission_type: self.permission_type(),
        }
    }

    pub fn equals_ignoring_id(&self, other: &Self) -> bool {
        self.0.get(ID_BYTES..) == other.0.get(ID_BYTES..)
    }

    pub(super) fn name_bytes(&self) -> &[u8] {
        self.texts().0
    }

    pub(super) fn principal_bytes(&self) -> &[u8] {
        self.texts().1
    }

    pub(super) fn applies_to_host(&self, host: AclHost) -> bool {
        AclHost::read(self.host()).includes(host)
    }

    fn code(&self, index: usize) -> i8 {
        self.0.get(ID_BYTES + index).map_or(0, |code| code.cast_signed())
    }

    /// The resource's name, the principal and the host.
    fn texts(&self) -> (&[u8], &[u8], &[u8]) {
        let (head, texts) = self.0.split_at(HEAD_BYTES);
        let length = |from: usize| {
            let bytes = head.get(from..).and_then(|rest| rest.first_chunk());
            bytes.map_or(0, |bytes| u32::from_le_bytes(*bytes) as usize)
        };
        let (name, rest) = texts.split_at(length(ID_BYTES + CODE_BYTES));
        let (principal, host) = rest.split_at(length(ID_BYTES + CODE_BYTES + LENGTH_BYTES));
        (name, principal, host)
    }
}

fn text(bytes: &[u8]) -> &str {
    // The bytes were copied from strings, so they are valid UTF-8.
    std::str::from_utf8(bytes).unwrap_or_default()
}

impl From<&AccessControlEntryRecord> for Acl {
    fn from(record: &AccessControlEntryRecord) -> Self {
        let AccessControlEntryRecord { id, resource_name, principal, host, .. } = record;
        let codes =
            [record.resource_type, record.pattern_type, record.operation, record.permission_type];
        let length = |text: &str| (text.len() as u32).to_le_bytes();
        let pieces: [&[u8]; 7] = [
            &id.0,
            &codes.map(i8::cast_unsigned),
            &length(resource_name),
            &length(principal),
            resource_name.as_bytes(),
            principal.as_bytes(),
            host.as_bytes(),
        ];
        Self(pieces.concat().into())
    }
}

impl fmt::Debug for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {self}", self.id())
    }
}

impl fmt::Display for Acl {
    /// Formats the ACL as one line for logs: `DENY User:bob READ on TOPIC:PREFIXED:pay from *`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = |name: Option<&'static str>, code: i8| {
            name.map_or_else(|| Cow::Owned(code.to_string()), Cow::Borrowed)
        };
        let permission = AclPermission::from_code(self.permission_type()).map(AclPermission::name);
        let operation = AclOperation::from_code(self.operation()).map(AclOperation::name);
        let resource = AclResourceType::from_code(self.resource_type()).map(AclResourceType::name);
        let pattern = AclPatternType::from_code(self.pattern_type()).map(AclPatternType::name);
        write!(
            f,
            "{} {} {} on {}:{}:{} from {}",
            named(permission, self.permission_type()),
            self.principal(),
            named(operation, self.operation()),
            named(resource, self.resource_type()),
            named(pattern, self.pattern_type()),
            self.resource_name(),
            self.host()
        )
    }
}
