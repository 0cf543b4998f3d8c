//! Settings of client metrics subscriptions (KIP-714).

use std::time::Duration;

use super::declaration::{int, list};
use super::key::keys;

keys! { ALL =>
    /// How often clients push their metrics.
    INTERVAL_MS: Duration = int("interval.ms").default("300000").between(100, 3_600_000)
        .at_run_time();
    /// The clients to subscribe to, as pairs of an attribute and a regular expression, such as
    /// client_id=app-.*, all of which must match. An empty list matches all clients.
    MATCH: Vec<String> = list("match").default("").at_run_time();
    /// The name prefixes of the metrics to collect; * means all metrics.
    METRICS: Vec<String> = list("metrics").default("").at_run_time();
}
