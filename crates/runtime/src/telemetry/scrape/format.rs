//! The two text formats that Prometheus reads, and the choice between them.

use std::cmp::Reverse;

/// The format of the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpositionFormat {
    /// Prometheus' text format 0.0.4, which every tool reads.
    Text,
    /// OpenMetrics 1.0.0.
    OpenMetrics,
}

impl ExpositionFormat {
    /// The format that an `Accept` header prefers, chosen as by Prometheus' own libraries.
    /// [`ExpositionFormat::Text`] if the header names neither.
    pub fn accepted(header: &str) -> Self {
        let wanted = header.split(',').filter_map(read_range);
        // Of equal weights, the first counts.
        wanted.min_by_key(|(weight, _)| Reverse(*weight)).map_or(Self::Text, |(_, format)| format)
    }

    /// The media type of a page in this format.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// Converts a page of OpenMetrics to this format.
    pub(super) fn of_open_metrics(self, page: String) -> String {
        match self {
            Self::Text => as_text(&page),
            Self::OpenMetrics => page,
        }
    }
}

/// The format and weight (in thousandths) in one part of an `Accept` header, if it is supported.
fn read_range(range: &str) -> Option<(u16, ExpositionFormat)> {
    let mut parts = range.split(';').map(str::trim);
    let (format, versions) = match parts.next()?.to_ascii_lowercase().as_str() {
        "text/plain" => (ExpositionFormat::Text, ["0.0.4", ""]),
        "application/openmetrics-text" => (ExpositionFormat::OpenMetrics, ["1.0.0", "0.0.1"]),
        _ => return None,
    };
    let mut weight = 1.0;
    for part in parts {
        match part.split_once('=') {
            Some(("q", value)) => weight = value.parse().unwrap_or(0.0),
            Some(("version", value)) if !versions.contains(&value.trim_matches('"')) => {
                return None;
            }
            _ => {}
        }
    }
    let weight = (weight * 1000.0) as u16;
    (weight > 0).then_some((weight, format))
}

/// Converts OpenMetrics to the text format, which differs in two things: the names of counters end
/// in `_total` in `HELP` and `TYPE` too, and there is no mark at the end of the page.
fn as_text(page: &str) -> String {
    const COUNTER: &str = " counter\n";
    let mut text = String::with_capacity(page.len());
    let mut lines = page.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        let is_of_counter = if line.starts_with("# HELP ") {
            lines.peek().is_some_and(|next| next.ends_with(COUNTER))
        } else {
            line.starts_with("# TYPE ") && line.ends_with(COUNTER)
        };
        // The name is the third word.
        let name_end = line.match_indices(' ').nth(2).map(|(at, _)| at);
        match name_end {
            _ if line == "# EOF\n" => {}
            Some(end) if is_of_counter => {
                text.extend([&line[..end], "_total", &line[end..]]);
            }
            _ => text.push_str(line),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_gets_the_format_that_it_accepts() {
        let prometheus_3 = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.5,\
            application/openmetrics-text;version=0.0.1;q=0.4,\
            text/plain;version=1.0.0;escaping=allow-utf-8;q=0.3,text/plain;version=0.0.4;q=0.2,\
            */*;q=0.1";
        let prometheus_2_4 = "text/plain;version=0.0.4;q=1,*/*;q=0.1";
        for (header, expected) in [
            ("", ExpositionFormat::Text),
            ("*/*", ExpositionFormat::Text),
            ("text/html, */*", ExpositionFormat::Text),
            ("text/plain", ExpositionFormat::Text),
            ("Text/Plain; version=0.0.4", ExpositionFormat::Text),
            ("application/openmetrics-text", ExpositionFormat::OpenMetrics),
            ("application/openmetrics-text; version=\"1.0.0\"", ExpositionFormat::OpenMetrics),
            ("application/openmetrics-text; version=2.0.0", ExpositionFormat::Text),
            ("application/openmetrics-text; q=0", ExpositionFormat::Text),
            ("application/openmetrics-text; q=0.2, text/plain; q=0.3", ExpositionFormat::Text),
            (
                "text/plain; version=1.0.0, application/openmetrics-text; q=0.1",
                ExpositionFormat::OpenMetrics,
            ),
            (prometheus_3, ExpositionFormat::OpenMetrics),
            (prometheus_2_4, ExpositionFormat::Text),
        ] {
            assert_eq!(ExpositionFormat::accepted(header), expected, "{header}");
        }
    }

    /// Prometheus needs this to know the type of a counter.
    #[test]
    fn a_family_of_counters_is_named_like_its_samples() {
        let page = "# HELP a_b Some of  them\n# TYPE a_b counter\na_b_total{c=\"# EOF\"} 1\n\
                    # HELP d A counter\n# TYPE d gauge\nd 2\n# EOF\n";
        let text = "# HELP a_b_total Some of  them\n# TYPE a_b_total counter\n\
                    a_b_total{c=\"# EOF\"} 1\n# HELP d A counter\n# TYPE d gauge\nd 2\n";
        assert_eq!(ExpositionFormat::Text.of_open_metrics(page.to_owned()), text);
        assert_eq!(ExpositionFormat::OpenMetrics.of_open_metrics(page.to_owned()), page);
    }
}
