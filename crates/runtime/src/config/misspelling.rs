//! Tells a misspelt key, which stops the start, from a key of another program, which is ignored.
//!
//! Files and environments are full of the latter: keys of other distributions and releases, of
//! clients, and the variables that Kubernetes sets for each service.

use milena_base::spelling::{nearest, nearest_setting};
use milena_cluster::configs::{self, ConfigEffect};

/// The keys that decide which records are deleted.
const DELETING_PREFIXES: [&str; 2] = ["log.retention.", "log.cleanup."];

/// Returns the key that an unknown key is a misspelling of, if that one has an effect.
pub(super) fn meant_key(key: &str) -> Option<&'static str> {
    let key = key.to_lowercase().replace(['_', '-'], ".");
    let names = || configs::of_brokers().iter().map(|known| known.name);
    let is_deleting = |name: &str| DELETING_PREFIXES.iter().any(|it| name.starts_with(it));
    // A topic's name for the key, as in `retention.ms`.
    let of_broker = format!("log.{key}");
    if let Some(name) = names().find(|name| *name == of_broker && is_deleting(name)) {
        return Some(name);
    }
    // Also a unit that does not exist, as in `log.retention.days`.
    if key.starts_with("log.retention.") {
        return nearest_setting(&key, names()).or(Some("log.retention.ms"));
    }
    let name = nearest(&key, names()).filter(|name| differs_by_a_slip(&key, name))?;
    let has_effect = !matches!(configs::broker(name)?.effect, ConfigEffect::None(_));
    has_effect.then_some(name)
}

/// Whether the words that differ are themselves similar, unlike in `broker.url` and `broker.id`.
fn differs_by_a_slip(key: &str, name: &str) -> bool {
    let own_words = |one: &str, other: &str| -> String {
        one.split('.').filter(|word| other.split('.').all(|it| it != *word)).collect()
    };
    let (typed, meant) = (own_words(key, name), own_words(name, key));
    nearest(&typed, [meant.as_str()]).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_leads_to_the_key() {
        for (typed, meant) in [
            ("log.dris", "log.dirs"),
            ("LOG_DIRS", "log.dirs"),
            ("log.retention.hour", "log.retention.hours"),
            ("log.retention.days", "log.retention.ms"),
            ("retention.ms", "log.retention.ms"),
            ("cleanup.policy", "log.cleanup.policy"),
            ("min.in.sync.replicas", "min.insync.replicas"),
            ("min.insync.replica", "min.insync.replicas"),
            ("milena.tier.uri", "milena.tier.url"),
            ("broker.rak", "broker.rack"),
            ("controller.quorum.voter", "controller.quorum.voters"),
        ] {
            assert_eq!(meant_key(typed), Some(meant), "{typed}");
        }
    }

    #[test]
    fn keys_of_other_programs_are_no_slips() {
        let keys = "advertised.host.name advertised.port host.name port create.topics brokers \
            broker.url broker.list broker.host broker.ip node.ip client.id group.id log.level \
            max.request.size max.message.bytes bootstrap.servers security.protocol sasl.mechanism \
            confluent.license.topic.replication.factor confluent.support.metrics.enable \
            confluent.metrics.reporter.topic.replicas initial.controllers client.listener.name \
            volume.dir broker.port broker.service.host broker.port.9092.tcp headless.service.port \
            num.io.thread";
        for key in keys.split(' ') {
            assert_eq!(meant_key(key), None, "{key}");
        }
    }
}
