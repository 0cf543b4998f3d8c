//! Rules that involve several keys, as Apache Kafka checks them at start and at runtime.

use super::broker_keys as keys;
use super::declaration::ConfigDeclaration;
use super::resolve::ConfigResolver;
use super::table;
use crate::authorization::StandardAuthorizer;
use crate::metadata::image::INTERNAL_TOPICS;
use crate::metadata::topic_names::{METADATA_TOPIC, check_name};

/// Lower bound on the deduplication buffer of each cleaner thread.
const MIN_DEDUPE_BUFFER_BYTES: u64 = 1 << 20;

/// The only authorizer of Apache Kafka 4. Its rules are built in.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenRule {
    pub keys: Vec<&'static str>,
    pub why: String,
}

/// A set of keys and a function that checks them and describes any violation.
type ConfigRule =
    (&'static [&'static ConfigDeclaration], fn(&ConfigResolver<'_>) -> Option<String>);

const RULES: &[ConfigRule] = &[
    (&[keys::NODE_ID.declaration, keys::BROKER_ID.declaration], |it| {
        let (node, broker) = (it.broker(keys::NODE_ID), it.broker(keys::BROKER_ID));
        let differ = broker >= 0 && node.is_some_and(|node| node != broker);
        differ.then(|| "node.id and broker.id must be the same; set only node.id".to_owned())
    }),
    (
        &[
            keys::LOG_RETENTION_MS.declaration,
            keys::LOG_RETENTION_MINUTES.declaration,
            keys::LOG_RETENTION_HOURS.declaration,
        ],
        |it| {
            let why = "log.retention.ms must be unlimited (-1) or at least 1; 0 would delete every \
                record immediately";
            (it.broker(keys::LOG_RETENTION_MS) == 0).then(|| why.to_owned())
        },
    ),
    (
        &[
            keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS.declaration,
            keys::LOG_CLEANER_MAX_COMPACTION_LAG_MS.declaration,
        ],
        |it| {
            at_most(
                it,
                keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS.declaration,
                keys::LOG_CLEANER_MAX_COMPACTION_LAG_MS.declaration,
            )
        },
    ),
    (
        &[keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE.declaration, keys::LOG_CLEANER_THREADS.declaration],
        |it| {
            let threads = it.broker(keys::LOG_CLEANER_THREADS).max(1) as u64;
            let bytes = it.broker(keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE);
            (bytes / threads <= MIN_DEDUPE_BUFFER_BYTES).then(|| {
                format!(
                    "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread: more \
                     than {} for {threads}",
                    MIN_DEDUPE_BUFFER_BYTES * threads
                )
            })
        },
    ),
    (
        &[keys::REPLICA_FETCH_WAIT_MAX_MS.declaration, keys::REPLICA_SOCKET_TIMEOUT_MS.declaration],
        |it| {
            let timeout = keys::REPLICA_SOCKET_TIMEOUT_MS.declaration;
            at_most(it, keys::REPLICA_FETCH_WAIT_MAX_MS.declaration, timeout)
        },
    ),
    (
        &[keys::REPLICA_FETCH_WAIT_MAX_MS.declaration, keys::REPLICA_LAG_TIME_MAX_MS.declaration],
        |it| {
            let lag = keys::REPLICA_LAG_TIME_MAX_MS.declaration;
            at_most(it, keys::REPLICA_FETCH_WAIT_MAX_MS.declaration, lag)
        },
    ),
    (
        &[keys::QUEUED_MAX_REQUEST_BYTES.declaration, keys::SOCKET_REQUEST_MAX_BYTES.declaration],
        |it| {
            let queued = keys::QUEUED_MAX_REQUEST_BYTES.declaration;
            let budget = number(it, queued).filter(|bytes| *bytes > 0)?;
            let request = keys::SOCKET_REQUEST_MAX_BYTES.declaration;
            let lowered = it.static_values.lowered_default(request.name);
            let does_default_fit = it.broker_override(request).is_none()
                && lowered.is_some_and(|text| text.parse::<i64>().is_ok_and(|max| max <= budget));
            if does_default_fit { None } else { at_most(it, request, queued) }
        },
    ),
    (&[keys::AUTHORIZER_CLASS_NAME.declaration], |it| {
        let class = it.broker(keys::AUTHORIZER_CLASS_NAME)?;
        (class != STANDARD_AUTHORIZER).then(|| {
            format!(
                "Java classes cannot be loaded, so {class} would not check any permissions; set \
                 authorizer.class.name={STANDARD_AUTHORIZER}, or remove the key to disable \
                 authorization"
            )
        })
    }),
    (&[keys::MILENA_AUDIT_TOPIC.declaration], |it| {
        unusable_topic(&it.broker(keys::MILENA_AUDIT_TOPIC)?)
    }),
    (&[keys::MILENA_CLIENT_METRICS_TOPIC.declaration], |it| {
        unusable_topic(&it.broker(keys::MILENA_CLIENT_METRICS_TOPIC)?)
    }),
    (&[keys::SUPER_USERS.declaration], |it| {
        let users = it.broker(keys::SUPER_USERS).unwrap_or_default();
        StandardAuthorizer::new(&users, false).err().map(|invalid| invalid.to_string())
    }),
    (&[keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS.declaration], |it| {
        let protocols = it.broker(keys::GROUP_COORDINATOR_REBALANCE_PROTOCOLS);
        let why = "Disabling the 'classic' protocol is not supported: add classic to \
                   group.coordinator.rebalance.protocols";
        (!protocols.iter().any(|protocol| protocol == "classic")).then(|| why.to_owned())
    }),
    (
        &[
            keys::MAX_CONNECTIONS_PER_IP.declaration,
            keys::MAX_CONNECTIONS_PER_IP_OVERRIDES.declaration,
        ],
        |it| {
            let locks_out = it.broker(keys::MAX_CONNECTIONS_PER_IP) == 0
                && it.broker(keys::MAX_CONNECTIONS_PER_IP_OVERRIDES).is_empty();
            let why = "max.connections.per.ip can be set to zero only if \
                       max.connections.per.ip.overrides is set; no client could connect";
            locks_out.then(|| why.to_owned())
        },
    ),
];

pub fn broken_rules(resolver: &ConfigResolver<'_>) -> Vec<BrokenRule> {
    let broken = |(keys, check): &ConfigRule| {
        let keys = keys.iter().map(|declaration| declaration.name).collect();
        Some(BrokenRule { keys, why: check(resolver)? })
    };
    let defaults = |key: &ConfigDeclaration| {
        let synonym = key.broker_synonym?;
        Some((synonym.name, number(resolver, synonym)?))
    };
    let mut all: Vec<BrokenRule> = RULES.iter().filter_map(broken).collect();
    all.extend(broken_group_rules(resolver, defaults));
    all
}

/// Returns the rules that a group's configuration violates: each value must be within the brokers'
/// limits, and the session timeout must exceed the heartbeat interval. `value` returns the name and
/// numeric value of a group key.
pub fn broken_group_rules(
    resolver: &ConfigResolver<'_>,
    value: impl Fn(&'static ConfigDeclaration) -> Option<(&'static str, i64)>,
) -> Vec<BrokenRule> {
    let mut broken = Vec::new();
    for declaration in table::of_groups() {
        let Some((kind, rest)) = declaration.name.split_once('.') else { continue };
        let Some((name, set)) = value(declaration) else { continue };
        let bound = |side: &str| {
            let rest = rest.strip_prefix("num.").unwrap_or(rest);
            let bound = table::broker(&format!("group.{kind}.{side}.{rest}"))?;
            Some((bound.name, number(resolver, bound)?))
        };
        broken.extend(broken_bound(name, set, bound("min"), bound("max")));
        if rest == "session.timeout.ms"
            && let Some(heartbeat) = table::group(&format!("{kind}.heartbeat.interval.ms"))
            && let Some((heartbeat, interval)) = value(heartbeat)
            && set <= interval
        {
            let why = format!("{name} must be greater than {heartbeat}, which is {interval}");
            broken.push(BrokenRule { keys: vec![name, heartbeat], why });
        }
    }
    broken
}

/// Checks a group's value against its inclusive bounds, each a broker key with its value.
fn broken_bound(
    name: &'static str,
    value: i64,
    min: Option<(&'static str, i64)>,
    max: Option<(&'static str, i64)>,
) -> Option<BrokenRule> {
    let (bound, side, limit) = match (min, max) {
        (Some((bound, limit)), _) if value < limit => (bound, "greater", limit),
        (_, Some((bound, limit))) if value > limit => (bound, "less", limit),
        _ => return None,
    };
    let valid = match min.zip(max) {
        Some(((_, min), (_, max))) => format!("in the range {min} to {max} inclusive"),
        None => format!("{side} than or equal to {limit}"),
    };
    let why = format!("{name} must be {valid}. The limit comes from {bound}");
    Some(BrokenRule { keys: vec![name, bound], why })
}

/// Describes a broken rule if the first key's value is above the second's.
fn at_most(
    resolver: &ConfigResolver<'_>,
    first: &'static ConfigDeclaration,
    second: &'static ConfigDeclaration,
) -> Option<String> {
    let (less, more) = (number(resolver, first)?, number(resolver, second)?);
    let (first, second) = (first.name, second.name);
    (less > more).then(|| format!("{first} must be at most {second}: {less} is more than {more}"))
}

/// The effective number of a broker key.
fn number(resolver: &ConfigResolver<'_>, declaration: &'static ConfigDeclaration) -> Option<i64> {
    let set = resolver.broker_override(declaration);
    set.or_else(|| declaration.default_value())?.parse().ok()
}

/// Why the node cannot write to a topic of this name; none if it can.
fn unusable_topic(topic: &str) -> Option<String> {
    let is_taken = INTERNAL_TOPICS.contains(&topic) || topic == METADATA_TOPIC;
    let taken = || format!("{topic} is reserved for another purpose; choose a dedicated topic");
    check_name(topic).err().or_else(|| is_taken.then(taken))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configs::StaticValues;
    use crate::metadata::image::MetadataImage;

    fn broken(set: &[(&str, &str)]) -> Vec<String> {
        let set = set.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let (static_values, image) = (set.collect::<StaticValues>(), MetadataImage::default());
        let node = milena_protocol::ids::NodeId(1);
        let rules =
            broken_rules(&ConfigResolver { node, static_values: &static_values, image: &image });
        rules.into_iter().map(|rule| rule.keys[0].to_owned()).collect()
    }

    #[test]
    fn a_short_session_is_rejected_with_kafkas_text() {
        let (static_values, image) = (StaticValues::default(), MetadataImage::default());
        let node = milena_protocol::ids::NodeId(1);
        let resolver = ConfigResolver { node, static_values: &static_values, image: &image };
        let rules = broken_group_rules(&resolver, |key| Some((key.name, 50_000)));
        let text = "streams.session.timeout.ms must be greater than streams.heartbeat.interval.ms";
        assert!(rules.iter().any(|rule| rule.why.starts_with(text)), "{rules:?}");
    }

    /// These combinations would delete all records, reject all clients, or make the ISR flap.
    #[test]
    fn conflicting_settings_are_found() {
        assert_eq!(broken(&[]), [""; 0]);
        let wait = "replica.fetch.wait.max.ms";
        let per_address = "max.connections.per.ip";
        let session = "group.consumer.session.timeout.ms";
        for (set, expected) in [
            (&[("log.retention.hours", "0")] as &[(&str, &str)], &["log.retention.ms"] as &[&str]),
            (&[("log.retention.hours", "0"), ("log.retention.ms", "5")], &[]),
            (&[("log.retention.ms", "-5")], &[]),
            (&[("node.id", "1"), ("broker.id", "2")], &["node.id"]),
            (&[("node.id", "2"), ("broker.id", "2")], &[]),
            (&[("log.cleaner.dedupe.buffer.size", "10")], &["log.cleaner.dedupe.buffer.size"]),
            (&[("log.cleaner.dedupe.buffer.size", "1048577")], &[]),
            (&[("log.cleaner.threads", "128")], &["log.cleaner.dedupe.buffer.size"]),
            (&[(wait, "40000")], &[wait, wait]),
            (&[(wait, "40000"), ("replica.socket.timeout.ms", "40000")], &[wait]),
            (&[("queued.max.request.bytes", "100")], &["queued.max.request.bytes"]),
            (&[("queued.max.request.bytes", "0")], &[]),
            (&[("authorizer.class.name", STANDARD_AUTHORIZER)], &[]),
            (&[("authorizer.class.name", "a.b.Authorizer")], &["authorizer.class.name"]),
            (&[("super.users", "User:admin; User:CN=b,O=c;")], &[]),
            (&[("super.users", "User:admin;bob")], &["super.users"]),
            (&[(per_address, "0")], &[per_address]),
            (&[(per_address, "0"), ("max.connections.per.ip.overrides", "10.0.0.1:5")], &[]),
            (&[(session, "1000")], &[session, session]),
            (
                &[("group.streams.num.standby.replicas", "3")],
                &["group.streams.num.standby.replicas"],
            ),
        ] {
            assert_eq!(broken(set), expected, "{set:?}");
        }
    }
}
