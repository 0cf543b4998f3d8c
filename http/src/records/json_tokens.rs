//! Splits a valid JSON document into tokens, without interpreting them.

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
