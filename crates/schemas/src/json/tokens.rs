//! Splits a valid JSON document into tokens, without interpreting them.
//!
//! This changes only the layout of a text. Unlike a `Document`, it keeps escapes and punctuation,
//! cannot fail, and has no limit for the depth or the number of values.

/// Deeper levels are not indented further, which bounds the size of the text.
const MAX_INDENT: usize = 10;

/// Returns the strings with their quotes, the other scalars, and the punctuation.
pub fn tokens(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_start();
        let length = match *rest.as_bytes().first()? {
            b'{' | b'}' | b'[' | b']' | b',' | b':' => Some(1),
            b'"' => {
                let mut is_escaped = false;
                let closing = rest.bytes().skip(1).position(|byte| {
                    let is_closing = byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                    is_closing
                });
                closing.map(|index| index + 2)
            }
            _ => rest.find([',', '}', ']', ' ', '\t', '\n', '\r']),
        };
        let (token, after) = rest.split_at(length.unwrap_or(rest.len()));
        rest = after;
        Some(token)
    })
}

/// Removes the whitespace between the tokens of a valid document.
pub fn compact(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    let (mut start, mut is_in_string, mut is_escaped) = (0, false, false);
    for (index, byte) in json.as_bytes().iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b' ' | b'\t' | b'\n' | b'\r' if !is_in_string => {
                text.push_str(&json[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }
    text + &json[start..]
}

/// Indents a document by two spaces for each level.
pub fn indent(json: &str) -> String {
    indent_up_to(json, MAX_INDENT)
}

pub(crate) fn indent_up_to(json: &str, max_levels: usize) -> String {
    let (mut text, mut depth, mut previous) = (String::new(), 0_usize, "");
    for token in tokens(json) {
        let (has_opened, closes) = (matches!(previous, "{" | "["), matches!(token, "}" | "]"));
        depth = (depth + usize::from(has_opened)).saturating_sub(usize::from(closes));
        if has_opened != closes || previous == "," {
            text.push('\n');
            text.extend(std::iter::repeat_n("  ", depth.min(max_levels)));
        } else if previous == ":" {
            text.push(' ');
        }
        text.push_str(token);
        previous = token;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_containers_and_strings_stay_on_their_line() {
        let expected = "{\n  \"a\": [\n    1.50,\n    {}\n  ],\n  \"b\": \"[,\"\n}";
        assert_eq!(indent(r#"{"a":[1.50,{}],"b":"[,"}"#), expected);
    }

    #[test]
    fn only_whitespace_outside_of_strings_is_removed() {
        let json = concat!(r#" { "a \" é": [1.50, "\\" ,"#, "\r\n\t", r#"" "] } "#);
        assert_eq!(compact(json), r#"{"a \" é":[1.50,"\\"," "]}"#);
    }
}
