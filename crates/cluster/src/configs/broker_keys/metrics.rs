//! Metrics and quota settings.

use std::time::Duration;

use super::super::declaration::{int, list, long, string};
use super::super::key::keys;
use super::super::reasons::METRICS;

keys! { METRICS_KEYS =>
    /// The number of sample windows for controller mutation quotas.
    CONTROLLER_QUOTA_WINDOW_NUM: u32 = int("controller.quota.window.num").default("11")
        .at_least(1);
    /// The length of each sample window for controller mutation quotas.
    CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS: Duration = int("controller.quota.window.size.seconds")
        .default("1").at_least(1);
    /// How often the reporters of kafka.metrics.reporters are run.
    KAFKA_METRICS_POLLING_INTERVAL_SECS: Duration = int("kafka.metrics.polling.interval.secs")
        .default("10").at_least(1).without_effect(METRICS);
    /// Classes that report Kafka's older metrics.
    KAFKA_METRICS_REPORTERS: Vec<String> = list("kafka.metrics.reporters").default("")
        .without_effect(METRICS);
    /// Classes that report metrics.
    METRIC_REPORTERS: Vec<String> = list("metric.reporters")
        .default("org.apache.kafka.common.metrics.JmxReporter").at_run_time()
        .without_effect(METRICS);
    /// The number of sample windows over which metrics are computed.
    METRICS_NUM_SAMPLES: i32 = int("metrics.num.samples").default("2").at_least(1)
        .without_effect(METRICS);
    /// Which metrics are recorded: INFO, DEBUG or TRACE.
    METRICS_RECORDING_LEVEL: String = string("metrics.recording.level").default("INFO")
        .without_effect(METRICS);
    /// The length of each metrics sample window.
    METRICS_SAMPLE_WINDOW_MS: Duration = long("metrics.sample.window.ms").default("30000")
        .at_least(1).without_effect(METRICS);
    /// The maximum number of client metric series exposed at /metrics; 0 exposes none.
    MILENA_CLIENT_METRICS_SERIES: usize = int("milena.client.metrics.series").default("1000")
        .at_least(0).at_run_time().unlisted();
    /// A topic to which client metrics are also written, as OpenTelemetry MetricsData in Protobuf.
    /// It is created if it does not exist. Set this on all nodes.
    MILENA_CLIENT_METRICS_TOPIC: Option<String> = string("milena.client.metrics.topic").unlisted();
    /// The number of sample windows for client quotas.
    QUOTA_WINDOW_NUM: u32 = int("quota.window.num").default("11").at_least(1);
    /// The length of each sample window for client quotas.
    QUOTA_WINDOW_SIZE_SECONDS: Duration = int("quota.window.size.seconds").default("1")
        .at_least(1);
    /// The maximum size of a client's metrics push, compressed or uncompressed.
    TELEMETRY_MAX_BYTES: i32 = int("telemetry.max.bytes").default("1048576").at_least(1);
}
