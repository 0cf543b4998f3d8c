//! ACL operations, resource types, pattern types and permissions, with their codes in Kafka's
//! messages and records.
//!
//! Filters also use the code 1 for *any*, and the pattern type 2 for *every pattern that matches
//! the name*. Neither is valid in an ACL.

use std::fmt;

/// The filter code that matches any value.
pub const ANY: i8 = 1;
/// The filter pattern type that selects every pattern matching the name.
pub const MATCH: i8 = 2;
/// The only name of the resource type [`AclResourceType::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// The literal pattern that matches every resource of its type.
pub const WILDCARD: &str = "*";
/// The principal that matches every user.
pub const EVERY_USER: &str = "User:*";

macro_rules! codes {
    ($(#[$of:meta])* $name:ident {
        $($(#[$about:meta])* $variant:ident = $code:literal $text:literal,)*
    }) => {
        $(#[$of])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($(#[$about])* $variant = $code,)*
        }

        impl $name {
            /// All values, in the order of their codes.
            pub const ALL: &'static [Self] = &[$(Self::$variant),*];

            /// Returns the code used in messages and records.
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// Returns the value with this code.
            pub const fn from_code(code: i8) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }

            /// Returns the name that Kafka's tools print.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)*
                }
            }

            /// Parses a name, ignoring case, `-` and `_`, so `DescribeConfigs` and
            /// `describe-configs` are accepted too.
            pub fn from_name(name: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|it| is_same_word(it.name(), name))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.name())
            }
        }
    };
}

fn is_same_word(one: &str, other: &str) -> bool {
    let letters = |word: &str| {
        let letters = word.bytes().filter(|byte| !b"-_".contains(byte));
        letters.map(|byte| byte.to_ascii_lowercase()).collect::<Vec<u8>>()
    };
    letters(one) == letters(other)
}

codes! {
    /// An operation that requires authorization.
    AclOperation {
        /// Every operation.
        All = 2 "ALL",
        /// Reads records, commits offsets, joins a group.
        Read = 3 "READ",
        /// Writes records.
        Write = 4 "WRITE",
        /// Creates a resource.
        Create = 5 "CREATE",
        /// Deletes a resource, or records of it.
        Delete = 6 "DELETE",
        /// Changes a resource.
        Alter = 7 "ALTER",
        /// Views a resource and its state.
        Describe = 8 "DESCRIBE",
        /// Performs inter-node operations.
        ClusterAction = 9 "CLUSTER_ACTION",
        /// Reads configurations.
        DescribeConfigs = 10 "DESCRIBE_CONFIGS",
        /// Changes configurations.
        AlterConfigs = 11 "ALTER_CONFIGS",
        /// Writes with an idempotent producer.
        IdempotentWrite = 12 "IDEMPOTENT_WRITE",
        /// Creates delegation tokens for a user.
        CreateTokens = 13 "CREATE_TOKENS",
        /// Views a user's delegation tokens.
        DescribeTokens = 14 "DESCRIBE_TOKENS",
        /// Prepares a transaction that an external coordinator completes.
        TwoPhaseCommit = 15 "TWO_PHASE_COMMIT",
    }
}

codes! {
    /// A type of resource.
    AclResourceType {
        Topic = 2 "TOPIC",
        Group = 3 "GROUP",
        /// The whole cluster, whose name is always [`CLUSTER_NAME`].
        Cluster = 4 "CLUSTER",
        /// A transactional id.
        TransactionalId = 5 "TRANSACTIONAL_ID",
        /// A delegation token.
        DelegationToken = 6 "DELEGATION_TOKEN",
        /// A user, named as a principal: `User:alice`.
        User = 7 "USER",
    }
}

codes! {
    /// How the name in an access control entry is compared with the name of a resource.
    AclPatternType {
        /// The names are equal, or the one in the entry is `*`.
        Literal = 3 "LITERAL",
        /// The resource name starts with the name in the entry.
        Prefixed = 4 "PREFIXED",
    }
}

codes! {
    /// Whether an ACL allows or denies access.
    AclPermission {
        /// Denies access. Takes precedence over entries that allow it.
        Deny = 2 "DENY",
        /// Allows access.
        Allow = 3 "ALLOW",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_understood_as_kafka_writes_them() {
        for name in ["DESCRIBE_CONFIGS", "DescribeConfigs", "describe-configs"] {
            assert_eq!(AclOperation::from_name(name), Some(AclOperation::DescribeConfigs));
        }
        assert_eq!(AclOperation::from_name("any"), None);
        for operation in AclOperation::ALL {
            assert_eq!(AclOperation::from_name(operation.name()), Some(*operation));
            assert_eq!(AclOperation::from_code(operation.code()), Some(*operation));
        }
        assert_eq!(AclResourceType::from_code(ANY), None);
    }
}
