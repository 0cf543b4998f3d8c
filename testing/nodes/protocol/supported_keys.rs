//! Every key that the configuration reference lists as supported accepts a plausible value.

use std::fs;
use std::path::Path;
use std::process::Command;

use milena_cluster::configs::{
    self, ConfigDeclaration, ConfigEffect, ConfigType, ConfigUpdateMode,
};
use milena_harness::command::stdout_of;
use milena_harness::process::broker::{Broker, CLIENT_METRICS, GROUP, TOPIC, alter_request};
use milena_runtime::config::Config;
use milena_seeds::quick_or_long;

const LOGIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     username=\"node\" password=\"changeit\" user_node=\"changeit\";";

/// The values for the keys of topics, groups and subscriptions that take text.
const TEXTS: [(&str, &str); 10] = [
    ("cleanup.policy", "compact"),
    ("confluent.schema.validation.context.name", "orders"),
    ("errors.deadletterqueue.topic.name", "dlq.t"),
    ("follower.replication.throttled.replicas", "0:1"),
    ("leader.replication.throttled.replicas", "0:1"),
    ("match", "client_id=orders.*"),
    ("metrics", "org.apache.kafka.producer."),
    ("milena.queue.groups", "workers"),
    ("milena.schedule.target", "dlq.t"),
    ("share.auto.offset.reset", "by_duration:PT1H"),
];

fn is_supported(key: &ConfigDeclaration) -> bool {
    key.scope != ConfigUpdateMode::Internal && key.effect == ConfigEffect::Acts
}

/// A key must accept each of its choices, a number other than its default, or its text. Returns
/// these cases, each with the values of which one must be accepted.
fn cases_of(key: &ConfigDeclaration) -> Vec<Vec<String>> {
    let each = |values: &[&str]| values.iter().map(|it| vec![(*it).to_owned()]).collect();
    let any = |values: [&str; 2]| vec![values.map(str::to_owned).to_vec()];
    if let Some(choices) = key.valid_values().strip_prefix("one of ") {
        return each(&Vec::from_iter(choices.split(", ")));
    }
    let default = key.default_value().and_then(|text| text.parse::<u64>().ok());
    match key.kind {
        ConfigType::Boolean => each(&["true", "false"]),
        ConfigType::Double => any(["0.75", "1.5"]),
        ConfigType::Short | ConfigType::Int | ConfigType::Long => match default {
            Some(it @ 1..) => any([&(it + 1).to_string(), &(it - 1).to_string()]),
            _ => any(["1", "268435456"]),
        },
        ConfigType::String | ConfigType::List | ConfigType::Class | ConfigType::Password => {
            let text = TEXTS.iter().find(|(name, _)| *name == key.name);
            each(&[text.unwrap_or_else(|| panic!("add a value for {}", key.name)).1])
        }
    }
}

fn assert_accepts_any(
    key: &str,
    values: &[String],
    mut set: impl FnMut(&str) -> Result<(), String>,
) {
    let errors: Vec<String> = values.iter().map_while(|value| set(value).err()).collect();
    assert!(errors.len() < values.len(), "{key} rejects {values:?}: {errors:?}");
}

/// Each load opens all keystores, so the cases of different keys are first tried together.
fn assert_loaded(cases: &[(&str, &Vec<String>)], load: &dyn Fn(&str) -> Result<(), String>) {
    if let [(key, values)] = cases {
        return assert_accepts_any(key, values, |value| load(&format!("{key}={value}")));
    }
    let lines = cases.iter().map(|(key, values)| format!("{key}={}\n", values[0]));
    let Err(error) = load(&String::from_iter(lines)) else { return };
    // Setting aside a key that the error names takes fewer loads than a bisection.
    let mut cases = cases.to_vec();
    let named = cases.iter().position(|(key, _)| error.contains(key));
    let middle = named.map_or(cases.len() / 2, |_| 1);
    cases.swap(0, named.unwrap_or(0));
    let (first, others) = cases.split_at(middle);
    assert_loaded(first, load);
    assert_loaded(others, load);
}

/// Writes the files that the settings of the node name, and returns those settings.
fn prepare_node(directory: &Path) -> String {
    fs::write(directory.join("ca.cnf"), "[ca]\ndefault_ca=own\n[own]\ndatabase=index\n").unwrap();
    fs::write(directory.join("index"), "").unwrap();
    for line in [
        "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ca.key -out ca.pem \
         -subj /CN=localhost",
        "ca -config ca.cnf -cert ca.pem -keyfile ca.key -md sha256 -gencrl -crldays 2 -out crl.pem",
        "pkcs12 -export -inkey ca.key -in ca.pem -passout pass:changeit -iter 1 -out node.p12",
        "pkcs12 -export -nokeys -in ca.pem -passout pass:changeit -iter 1 -out ca.p12",
    ] {
        stdout_of(Command::new("openssl").args(line.split(' ')).current_dir(directory));
    }
    let inline = |name: &str| fs::read_to_string(directory.join(name)).unwrap().replace('\n', " ");
    include_str!("supported_keys.properties")
        .replace("$LOGIN", LOGIN)
        .replace("$KEY", &inline("ca.key"))
        .replace("$CA", &inline("ca.pem"))
        .replace("$DIR", directory.to_str().unwrap())
}

/// The node has TLS, SASL and every service, because a key is read only where it is needed.
#[test]
fn every_key_of_a_node_is_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let text = prepare_node(directory.path());
    let (common, alternatives) = text.split_once("\n\n").unwrap();
    let load = |more: &str| {
        let lines = common.lines().chain(more.lines()).filter(|line| !line.starts_with('#'));
        Config::from_settings(&Vec::from_iter(lines)).map(drop).map_err(|error| error.to_string())
    };
    alternatives.split("\n\n").for_each(|more| load(more).unwrap());
    let keys = configs::of_brokers().iter().filter(|key| is_supported(key));
    let keys = keys.filter(|key| !text.contains(&format!("\n{}=", key.name)));
    let keys = Vec::from_iter(keys.map(|key| (key.name, cases_of(key))));
    for round in 0..keys.iter().map(|it| it.1.len()).max().unwrap() {
        let cases = keys.iter().filter_map(|(key, cases)| Some((*key, cases.get(round)?)));
        let together = Vec::from_iter(cases);
        together.chunks(quick_or_long(32, 1)).for_each(|cases| assert_loaded(cases, &load));
    }
}

#[test]
fn every_key_of_a_topic_a_group_and_a_subscription_is_accepted() {
    let bucket = tempfile::tempdir().unwrap();
    let mut broker = Broker::start(&[
        &format!("milena.tier.url=file://{}", bucket.path().display()),
        "milena.tier.new.topics=false",
        "milena.schema.registry.listeners=http://127.0.0.1:0",
    ]);
    for topic in ["t", "dlq.t"] {
        assert!(broker.create(topic, &[]).is_none());
    }
    for (kind, keys) in [
        (TOPIC, configs::of_topics()),
        (GROUP, configs::of_groups()),
        (CLIENT_METRICS, configs::of_client_metrics()),
    ] {
        for key in keys.iter().filter(|key| is_supported(key)) {
            let mut set = |value: &str| {
                let mut settings = vec![(key.name, value)];
                if key.name == "milena.schedule.target" {
                    settings.push(("milena.schedule.max.ms", "60000"));
                }
                let mut request = alter_request(kind, "t", &settings);
                request.validate_only = true;
                let response = broker.connection.ask(&request, 1).responses.remove(0);
                if response.error_code.is_none() { Ok(()) } else { Err(format!("{response:?}")) }
            };
            cases_of(key).iter().for_each(|values| assert_accepts_any(key.name, values, &mut set));
        }
    }
}
