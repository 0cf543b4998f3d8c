//! The broker's configuration, the values of settings, and short texts such as durations and ids.

use milena_client::http_client::HttpUrl;
use milena_cluster::client_metrics::{ClientAttributes, ClientPatterns};
use milena_cluster::configs::{self, Secret};
use milena_cluster::metadata::snapshot;
use milena_cluster::pattern::{Alphabet, NamePattern, PatternError, StepBudget};
use milena_cluster::quorum::QuorumState;
use milena_cluster::replica::ThrottledPartitions;
use milena_coordinators::group::consumer::compile_expression;
use milena_coordinators::share::state::SharePartitionKey;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{NodeId, Uuid};
use milena_protocol::record::expected_offset::OffsetConflict;
use milena_reports::format::duration::{format_duration, parse_duration};
use milena_reports::format::setting::{parse_quota, parse_size, remove_unit, with_unit};
use milena_reports::format::timestamp;
use milena_runtime::config::{Config, ConfigSources, HostPort};
use milena_runtime::telemetry::levels::LoggerLevels;
use milena_runtime::telemetry::scrape::ExpositionFormat;
use milena_tier::store::StoreUrl;

use crate::parser::{Harness, Outcome, TextParser, unchanged};

/// One setting or environment variable per line. None of them names a file.
const CONFIGURATIONS: [&str; 3] = [
    "node.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=C\n\
     listeners=A://127.0.0.1:9092,C://[::1]:9093\nadvertised.listeners=A://localhost:9092\n\
     listener.security.protocol.map=A:PLAINTEXT,C:PLAINTEXT\ninter.broker.listener.name=A\n\
     controller.quorum.voters=1@[::1]:9093\nhttp.listeners=http://127.0.0.1:8080\n\
     milena.zookeeper.listeners=PLAINTEXT://127.0.0.1:2181\nsuper.users=User:a;User:b\n\
     max.connections.per.ip.overrides=127.0.0.1:5,[::1]:6\nlog.retention.hours=168",
    "KAFKA_CFG_NUM_PARTITIONS=3\nKAFKA_LOG_ROLL_MS=${env:SECRET}\nSECRET=60000\n\
     config.providers=env\nconfig.providers.env.param.allowlist.pattern=SEC.*\n\
     config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:4318/a\nOTEL_EXPORTER_OTLP_HEADERS=a=b%20c,d=e\n\
     OTEL_RESOURCE_ATTRIBUTES=a=%C3%A4\nOTEL_TRACES_SAMPLER=traceidratio\n\
     OTEL_TRACES_SAMPLER_ARG=0.5\nOTEL_METRIC_EXPORT_INTERVAL=1000\n\
     OTEL_EXPORTER_OTLP_TIMEOUT=500\nmilena.otlp.endpoint=http://127.0.0.1",
];
/// Values with a syntax of their own. The other seeds are the defaults.
const VALUES: [(&str, &str); 6] = [
    ("share.auto.offset.reset", "by_duration:P1DT2H3M4.5S"),
    ("leader.replication.throttled.replicas", "0:1, 1:2"),
    ("max.connections.per.ip.overrides", "127.0.0.1:5,[::1]:6"),
    ("match", "client_id=a.*,client_software_name=b"),
    ("cleanup.policy", "compact, delete"),
    ("min.cleanable.dirty.ratio", "'0.5'"),
];
const EXPRESSIONS: [&str; 2] =
    [r"(?i)^or[d-f[:alpha:]]{1,3}\.(?P<a>x|\d+?)*$", r"\Qa.b\E\p{Greek}\x41\x{e4}[^\W_]\101\b"];

/// Loading resolves no name and opens no socket.
pub fn broker_config() -> Harness {
    let directory = tempfile::tempdir().expect("a temporary directory");
    Harness::of_text(CONFIGURATIONS, move |text| {
        let mut sources = ConfigSources::default();
        for line in text.lines() {
            match line.split_once('=').filter(|_| line.starts_with(char::is_uppercase)) {
                Some((name, value)) => {
                    sources.environment.push((name.to_owned(), Secret::new(value.to_owned())));
                }
                None => sources.set.push(Secret::new(line.to_owned())),
            }
        }
        sources.set.push(Secret::new(format!("log.dirs={}", directory.path().display())));
        Ok(Config::load(&sources).map_err(|error| error.to_string()).is_ok())
    })
}

/// The index of an input selects a setting. The form in which a value is stored must be valid.
pub fn values() -> Harness {
    let settings = [
        configs::of_brokers(),
        configs::of_topics(),
        configs::of_groups(),
        configs::of_client_metrics(),
    ]
    .concat();
    let mut seeds = Vec::new();
    for (index, setting) in settings.iter().enumerate() {
        seeds.extend(setting.default.filter(|it| !it.is_empty()).map(|value| (index, value)));
        let own = VALUES.iter().filter(|(name, _)| *name == setting.name);
        // As often as it takes to be chosen among hundreds of numbers.
        seeds.extend(own.flat_map(|(_, value)| [(index, *value); 20]));
    }
    Harness::indexed(seeds, move |index, bytes| {
        let text = String::from_utf8_lossy(bytes);
        let Some(setting) = settings.get(index) else { return Ok(false) };
        let Ok(stored) = setting.parse(&text) else { return Ok(false) };
        setting.parse(&stored).map_err(|why| format!("{}={stored}: {why:?}", setting.name))?;
        Ok(true)
    })
}

static SMALL_TEXTS: &[TextParser] = &[
    (&["1h30m15s", "P1DT2H", "+500ms"], |text| {
        Ok(parse_duration(text).map(format_duration).is_some())
    }),
    (&["1.5 GiB", "500"], |text| {
        Ok(parse_size(text).is_some() | parse_quota("producer_byte_rate", text).is_some())
    }),
    (&["1.5 days", "1w2d"], |text| {
        let Ok(number) = remove_unit("retention.ms", text) else { return Ok(false) };
        let Some(shown) = with_unit("retention.ms", &number) else { return Ok(false) };
        let again = remove_unit("retention.ms", &shown).ok().map(|it| it.parse::<i64>());
        unchanged(&number.parse::<i64>(), again.as_ref())
    }),
    (&["2026-02-05T19:14:42.5+01:00"], |text| {
        Ok(timestamp::read(text).and_then(timestamp::write).is_some())
    }),
    (&["QUFBQUFBQUFBQUFBQUFBQQ"], |text| {
        Uuid::parse(text)
            .map_or(Ok(false), |id| unchanged(&id, Uuid::parse(&id.to_string()).as_ref()))
    }),
    (&["[::1]:9092", "host:1"], |text| {
        let Some(address) = HostPort::parse(text) else { return Ok(false) };
        unchanged(&address, HostPort::parse(&address.to_string()).as_ref())
    }),
    (&["s3://b/a/p?endpoint=http%3A%2F%2F127.0.0.1:9&region=r", "file:///a%20b"], |text| {
        Ok(StoreUrl::parse(&ascii(text)).is_ok())
    }),
    (&["https://[::1]:8/a/b?c=d"], |text| {
        Ok(HttpUrl::parse_secure(&ascii(text))
            .map(|url| url.append_path("a/b").to_string())
            .is_ok())
    }),
    (&["g:1:QUFBQUFBQUFBQUFBQUFBQQ:7"], |text| Ok(SharePartitionKey::parse(text).is_some())),
    (&["00000000000000000010-0000000001.checkpoint"], |text| {
        let Some((end, epoch)) = snapshot::parse_file_name(text) else { return Ok(false) };
        unchanged(&text, Some(&snapshot::file_name(end, epoch).as_str()))
    }),
    (&[r#"{"leaderId":1,"leaderEpoch":2,"votedId":-1,"data_version":1}"#], |text| {
        let Ok(state) = QuorumState::parse(text) else { return Ok(false) };
        unchanged(&state, QuorumState::parse(&state.to_text()).ok().as_ref())
    }),
    (&["0:1, 2:1"], |text| {
        Ok(matches!(
            ThrottledPartitions::from_config(NodeId(1), text),
            ThrottledPartitions::These(_)
        ))
    }),
    (&["offset conflict: expected offset 1, but the next offset is 2"], |text| {
        Ok(OffsetConflict::from_response(ErrorCode::INVALID_RECORD, text).is_some())
    }),
    (&["application/openmetrics-text;version=\"1.0.0\";q=0.5,text/plain;q=0.3"], |text| {
        Ok(matches!(ExpositionFormat::accepted(text), ExpositionFormat::OpenMetrics))
    }),
    (&["info,milena_broker::replicas=debug"], |text| {
        Ok(!LoggerLevels::new(text, drop).all().is_empty())
    }),
];

pub fn small_texts() -> Harness {
    Harness::of_table(SMALL_TEXTS)
}

/// Removes other characters from a URL. In a host name, they fail a debug assertion of the `idna`
/// crate, whose Unicode support is not compiled in.
fn ascii(url: &str) -> String {
    url.chars().filter(char::is_ascii).collect()
}

static NAME_PATTERNS: &[TextParser] = &[
    (&EXPRESSIONS, |text| match_name(compile_expression(text, &mut StepBudget::for_one_name()))),
    (&[EXPRESSIONS[0], r"[\w&&[^ä]]\p{L}{2}"], |text| {
        match_name(NamePattern::compile(text, Alphabet::Unicode, &mut StepBudget::for_one_name()))
    }),
    (&["client_id=a.*, client_source_port=[0-9]+"], |text| {
        let client = ClientAttributes {
            client_id: "app",
            instance_id: "",
            software_name: "java",
            software_version: "4",
            address: "::1",
            port: "1",
        };
        Ok(ClientPatterns::read(text).map(|patterns| patterns.fit(&client)).is_ok())
    }),
];

pub fn name_patterns() -> Harness {
    Harness::of_table(NAME_PATTERNS)
}

fn match_name(pattern: Result<NamePattern, PatternError>) -> Outcome {
    let Ok(pattern) = pattern else { return Ok(false) };
    Ok(pattern.matcher(StepBudget::for_one_name()).is_match("orders.12ä").is_ok())
}
