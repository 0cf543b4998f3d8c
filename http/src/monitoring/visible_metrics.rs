//! Removes from a page of metrics the series about resources that the caller may not describe.
//! Working on the text covers every metric, including those that clients report.

use std::fmt::Write as _;

/// The last line of the OpenMetrics format.
const EOF: &str = "# EOF";

/// Keeps the series whose labels are all visible, and adds a gauge that counts the others.
pub fn filter(page: &str, is_visible: impl Fn(&str, &str) -> bool) -> String {
    let (mut kept, mut hidden) = (String::new(), 0);
    for line in page.split_terminator('\n').filter(|line| *line != EOF) {
        if line.starts_with('#') || labels(line).all(|(name, value)| is_visible(name, &value)) {
            kept.push_str(line);
            kept.push('\n');
        } else {
            hidden += 1;
        }
    }
    if hidden > 0 {
        let _ = writeln!(
            kept,
            "# HELP milena_hidden_series Series about resources that the caller may not describe\n\
             # TYPE milena_hidden_series gauge\n\
             milena_hidden_series {hidden}"
        );
    }
    if page.trim_end().ends_with(EOF) {
        let _ = writeln!(kept, "{EOF}");
    }
    kept
}

/// The names and unescaped values of a sample's labels.
fn labels(line: &str) -> impl Iterator<Item = (&str, String)> {
    let mut rest = line.split_once('{').map_or("", |(_, labels)| labels);
    std::iter::from_fn(move || {
        let (name, quoted) = rest.split_once("=\"")?;
        let (mut letters, mut value) = (quoted.chars(), String::new());
        loop {
            match letters.next()? {
                '"' => break,
                '\\' => value.extend(letters.next().map(|it| if it == 'n' { '\n' } else { it })),
                letter => value.push(letter),
            }
        }
        rest = letters.as_str();
        Some((name.trim_start_matches(','), value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_is_removed_if_any_label_is_hidden() {
        let page = "# TYPE lag gauge\nup 1\n\
                    lag{group=\"a\\\",topic=\\\"b\",topic=\"open\"} 1\n\
                    lag{group=\"a\",topic=\"secret\"} 2\n# EOF\n";
        let kept = filter(page, |name, value| name != "topic" || value == "open");
        let samples: Vec<_> = kept.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(samples, ["up 1", page.lines().nth(2).unwrap(), "milena_hidden_series 1"]);
        assert!(kept.ends_with("1\n# EOF\n"), "{kept}");
    }
}
