//! Reads the nodes' metrics, to make sure that a fault hits the code that a run is meant to test.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use super::plan::ClusterNode;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Waits until each node has reported a series of the metric that is above 0.
///
/// # Errors
/// When one has not after a minute.
pub fn await_positive(nodes: &[ClusterNode], name: &str) -> io::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    for node in nodes {
        loop {
            let cause = match scrape(node) {
                Ok(page) if is_positive(&page, name) => break,
                Ok(_) => format!("{name} is not above 0: raise --rate or --size"),
                Err(error) => format!("cannot read the metrics: {error}"),
            };
            if Instant::now() >= deadline {
                return Err(io::Error::other(format!("node {}: {cause}", node.id.0)));
            }
            std::thread::sleep(POLL_PAUSE);
        }
    }
    Ok(())
}

fn scrape(node: &ClusterNode) -> io::Result<String> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, node.http_port))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n")?;
    let mut page = String::new();
    stream.read_to_string(&mut page).map(|_| page)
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
