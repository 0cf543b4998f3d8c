//! Human-readable titles of findings.

use super::finding::Finding;
use crate::format::counts::format_count;

impl Finding {
    /// Formats the count and the kind: `1 fenced broker`, `2 fenced brokers`.
    #[must_use]
    pub fn title(&self) -> String {
        match (self.count, self.kind.strip_prefix("the ")) {
            (1, Some(only)) => format!("the {only}"),
            (1, None) => {
                let words: Vec<&str> = self.kind.split(' ').map(singular).collect();
                format!("1 {}", words.join(" "))
            }
            (count, _) => format!("{} {}", format_count(count as i64), self.kind),
        }
    }
}

fn singular(word: &str) -> &str {
    match word {
        "brokers" | "certificates" | "clocks" | "disks" | "followers" | "groups" | "nodes"
        | "partitions" | "ranges" | "topics" | "transactions" | "voters" => {
            word.trim_end_matches('s')
        }
        "directories" => "directory",
        "logs" => "log",
        "warnings" => "warning",
        "are" => "is",
        "have" => "has",
        "do" => "does",
        "differ" => "differs",
        "hang" => "hangs",
        "rebalance" => "rebalances",
        "their" => "its",
        word => word,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_thing_is_named_in_the_singular() {
        let title = |count, kind| Finding { kind, count, which: Vec::new(), advice: "" }.title();
        let silent = "brokers that do not answer";
        let moved = "partitions that are not led by their preferred leader";
        assert_eq!(title(1, silent), "1 broker that does not answer");
        assert_eq!(title(2, silent), "2 brokers that do not answer");
        assert_eq!(title(1, moved), "1 partition that is not led by its preferred leader");
        assert_eq!(
            title(1, "transactions that have been open"),
            "1 transaction that has been open"
        );
        assert_eq!(title(1, "groups that rebalance"), "1 group that rebalances");
        let clocks = "clocks that differ from the others";
        assert_eq!(title(1, clocks), "1 clock that differs from the others");
        assert_eq!(title(1, "topics with fewer copies"), "1 topic with fewer copies");
        assert_eq!(title(1, "the metadata quorum"), "the metadata quorum");
    }
}
