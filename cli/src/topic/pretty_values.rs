//! Joins the lines of pretty-printed JSON values, for `milena topic produce --encode`.
//!
//! A value continues while it has open brackets. A damaged value remains one record, so that no
//! part of it is produced. A truncated line among one-line values affects only itself.

use bytes::Bytes;
use milena_schemas::json_tokens::tokens;
use serde::de::IgnoredAny;
use tokio::sync::mpsc;

use super::lines::{InputLine, LINE_BYTES};

/// Passes on `lines` with each value joined, until they end or the receiver is dropped.
pub fn join(
    mut lines: mpsc::Receiver<Vec<InputLine>>,
    key_delimiter: Option<Vec<u8>>,
    max_bytes: usize,
) -> mpsc::Receiver<Vec<InputLine>> {
    let (values, queue) = mpsc::channel(2);
    std::thread::spawn(move || {
        let mut joiner = ValueJoiner { key_delimiter, max_bytes, ..ValueJoiner::default() };
        while let Some(chunk) = lines.blocking_recv() {
            chunk.into_iter().for_each(|line| joiner.push(line));
            if values.blocking_send(std::mem::take(&mut joiner.finished)).is_err() {
                return;
            }
        }
        joiner.finish_value();
        // This fails only if the command has ended.
        let _ = values.blocking_send(joiner.finished);
    });
    queue
}

#[derive(Default)]
struct ValueJoiner {
    key_delimiter: Option<Vec<u8>>,
    max_bytes: usize,
    open: OpenValue,
    finished: Vec<InputLine>,
}

#[derive(Default)]
struct OpenValue {
    /// Its lines, as far as the size limit allows.
    lines: Vec<Bytes>,
    line_count: u64,
    bytes: u64,
    /// The length of the key and its delimiter.
    key_bytes: usize,
    depth: i64,
    /// Whether only punctuation can follow its last token.
    is_after_value: bool,
}

impl ValueJoiner {
    fn push(&mut self, line: InputLine) {
        let line = match line {
            InputLine::Whole(line) => line,
            InputLine::TooLong { bytes } if self.open.line_count > 0 => {
                self.open.bytes += bytes;
                self.open.line_count += 1;
                return;
            }
            other => return self.finished.push(other),
        };
        if self.open.is_after_value && !line.is_empty() && !is_inner(&line) {
            self.finish_value();
        }
        let (open, mut start) = (&mut self.open, 0);
        if let (Some(delimiter), 0) = (&self.key_delimiter, open.line_count) {
            let position = line.windows(delimiter.len()).position(|window| window == delimiter);
            start = position.map_or(0, |position| position + delimiter.len());
            open.key_bytes = start;
        }
        for token in tokens(&String::from_utf8_lossy(&line[start..])) {
            open.depth +=
                i64::from(matches!(token, "{" | "[")) - i64::from(matches!(token, "}" | "]"));
            open.is_after_value = !matches!(token, "{" | "[" | "," | ":");
        }
        open.bytes += line.len() as u64;
        open.line_count += 1;
        if open.bytes <= self.max_bytes as u64 && open.lines.len() <= self.max_bytes / LINE_BYTES {
            open.lines.push(line);
        }
        if open.depth <= 0 {
            self.finish_value();
        }
    }

    fn finish_value(&mut self) {
        let OpenValue { lines, line_count, bytes, key_bytes, .. } = std::mem::take(&mut self.open);
        let is_one_value = |text: &Vec<u8>| {
            lines[1..].iter().any(|line| is_inner(line))
                || serde_json::from_slice::<IgnoredAny>(&text[key_bytes..]).is_ok()
        };
        let value = if line_count > lines.len() as u64 {
            InputLine::TooLong { bytes: bytes + line_count - 1 }
        } else if let Some(text) = (line_count > 1).then(|| lines.join(&b'\n')).filter(is_one_value)
        {
            InputLine::Whole(text.into())
        } else {
            return self.finished.extend(lines.into_iter().map(InputLine::Whole));
        };
        self.finished.extend([value, InputLine::Continued { lines: line_count - 1 }]);
    }
}

/// Returns whether a line is indented, or starts as no value does.
fn is_inner(line: &[u8]) -> bool {
    matches!(line.first(), Some(b' ' | b'\t' | b',' | b':' | b'}' | b']'))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `/` stands for a line break, and `+` separates the records.
    #[test]
    fn a_value_ends_with_its_brackets_and_damage_stays_within_it() {
        let long = format!("[/{}]/1", " [],/".repeat(100));
        for (input, expected) in [
            (r#"{/ "a": "}",// "b": [/ ]/}/7"#, r#"{/ "a": "}",// "b": [/ ]/}+7"#),
            (r#"{"a":/{},/"b":1}/{}"#, r#"{"a":/{},/"b":1}+{}"#),
            ("[key|{/}/k|1", "[key|{/}+k|1"),
            (r#"{"a":/{"a":2}/{"a":3}"#, r#"{"a":+{"a":2}+{"a":3}"#),
            ("[/ {}/ {}/]/[/ 1", "[/ {}/ {}/]+[/ 1"),
            (&long, "503 bytes+1"),
        ] {
            let key_delimiter = Some(b"|".to_vec());
            let mut joiner = ValueJoiner { key_delimiter, max_bytes: 400, ..Default::default() };
            input.split('/').for_each(|line| joiner.push(InputLine::Whole(line.to_owned().into())));
            joiner.finish_value();
            let records = joiner.finished.iter().filter_map(|record| match record {
                InputLine::Whole(text) => Some(String::from_utf8_lossy(text).replace('\n', "/")),
                InputLine::TooLong { bytes } => Some(format!("{bytes} bytes")),
                InputLine::Continued { .. } => None,
            });
            assert_eq!(records.collect::<Vec<_>>().join("+"), expected);
        }
    }
}
