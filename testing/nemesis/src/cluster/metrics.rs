//! Reads the nodes' metrics, to make sure that a fault hits the code that a run is meant to test.

use std::time::Duration;

use super::access::{ClusterAccess, block_on};
use super::plan::ClusterNode;
use crate::error::RunResult;
use crate::retry::retry_for;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Waits until each broker has reported a series of the metric that is above 0.
///
/// # Errors
/// When one has not after a minute.
pub fn await_positive(access: &ClusterAccess, nodes: &[ClusterNode], name: &str) -> RunResult {
    for node in nodes.iter().filter(|node| node.is_broker) {
        let check = || match scrape(access, node) {
            Ok(page) if is_positive(&page, name) => Ok(()),
            Ok(_) => Err(format!("{name} is not above 0: raise --rate or --size")),
            Err(error) => Err(format!("cannot read the metrics: {error}")),
        };
        retry_for(TIMEOUT, POLL_PAUSE, check).map_err(|it| format!("node {}: {it}", node.id.0))?;
    }
    Ok(())
}

/// Returns a node's metrics in Prometheus's text format.
pub fn scrape(access: &ClusterAccess, node: &ClusterNode) -> RunResult<String> {
    let url = format!("{}/metrics", access.http_url(node));
    match block_on(access.http("GET", &url, ""))? {
        (200, page) => Ok(page),
        (status, body) => Err(format!("{url}: {status} {body}").into()),
    }
}

/// Returns the value of a series, which is a name with all its labels.
pub fn value(page: &str, series: &str) -> Option<f64> {
    page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}

fn is_positive(page: &str, name: &str) -> bool {
    let series = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).any(|value| value > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_series_of_the_named_metric_count() {
        let page = "# HELP idle 1\nidle{path=\"a 1\"} 0\nidle_total 1\nbusy{path=\"a\"} 4096\n";
        assert!(is_positive(page, "busy"));
        assert!(!is_positive(page, "idle"));
    }
}
