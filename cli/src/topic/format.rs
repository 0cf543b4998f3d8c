//! The output format of consumed records, with the tokens of kcat's `-f`.
//!
//! | token | stands for | token | stands for |
//! | --- | --- | --- | --- |
//! | `%s` | value | `%S` | its length, −1 for null |
//! | `%k` | key | `%K` | its length, −1 for null |
//! | `%R` | the value's length as a binary big-endian `int32` | `%T` | timestamp in milliseconds |
//! | `%h` | headers as `name=value,…` | `%t` | topic |
//! | `%p` | partition | `%o` | offset |
//! | `%%` | a percent sign | `\n` `\r` `\t` `\\` `\xHH` | that byte |

use std::io::{self, Write};
use std::str::FromStr;

use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;
use milena_client::consumer::ConsumedRecord;

/// A parsed format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordFormat(Vec<FormatToken>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum FormatToken {
    Text(Vec<u8>),
    Value,
    ValueLength,
    ValueLengthBinary,
    Key,
    KeyLength,
    Timestamp,
    Headers,
    Topic,
    Partition,
    Offset,
}

impl FromStr for RecordFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "json" {
            return Err("use --json to print JSON".to_owned());
        }
        let mut pieces = Vec::new();
        let mut plain = Vec::new();
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match character {
                '%' => match token(characters.next())? {
                    FormatToken::Text(bytes) => plain.extend(bytes),
                    piece => {
                        if !plain.is_empty() {
                            pieces.push(FormatToken::Text(std::mem::take(&mut plain)));
                        }
                        pieces.push(piece);
                    }
                },
                '\\' => plain.extend(escape(&mut characters)?),
                other => plain.extend(other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        if !plain.is_empty() {
            pieces.push(FormatToken::Text(plain));
        }
        Ok(Self(pieces))
    }
}

fn token(letter: Option<char>) -> Result<FormatToken, String> {
    Ok(match letter {
        Some('s') => FormatToken::Value,
        Some('S') => FormatToken::ValueLength,
        Some('R') => FormatToken::ValueLengthBinary,
        Some('k') => FormatToken::Key,
        Some('K') => FormatToken::KeyLength,
        Some('T') => FormatToken::Timestamp,
        Some('h') => FormatToken::Headers,
        Some('t') => FormatToken::Topic,
        Some('p') => FormatToken::Partition,
        Some('o') => FormatToken::Offset,
        Some('%') => FormatToken::Text(b"%".to_vec()),
        Some(other) => {
            return Err(format!(
                "unknown placeholder %{other}; use one of %s %S %R %k %K %T %h %t %p %o %%"
            ));
        }
        None => return Err("a single % at the end; write %% for a percent sign".to_owned()),
    })
}

fn escape(characters: &mut std::str::Chars<'_>) -> Result<Vec<u8>, String> {
    Ok(match characters.next() {
        Some('n') => b"\n".to_vec(),
        Some('r') => b"\r".to_vec(),
        Some('t') => b"\t".to_vec(),
        Some('\\') => b"\\".to_vec(),
        Some('x') => {
            let digits: String = characters.take(2).collect();
            let byte = HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok();
            byte.filter(|byte| byte.len() == 1).ok_or(format!(
                "\\x{digits} is not a byte; use two hexadecimal digits, such as \\x0a"
            ))?
        }
        Some(other) => {
            return Err(format!("unknown escape \\{other}; use one of \\n \\r \\t \\\\ \\xHH"));
        }
        None => return Err("a single \\ at the end; write \\\\ for a backslash".to_owned()),
    })
}

/// Parses a separator, with the same escapes as a format but no tokens.
pub fn separator(text: &str) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => out.extend(escape(&mut characters)?),
            other => out.extend(other.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    if out.is_empty() { Err("a separator cannot be empty".to_owned()) } else { Ok(out) }
}

impl RecordFormat {
    /// Writes a record. `null` is the text for a null key or value. `readable` replaces its key,
    /// value and headers, but not their lengths.
    pub fn write(
        &self,
        record: &ConsumedRecord,
        readable: Option<&ConsumedRecord>,
        null: &[u8],
        out: &mut impl Write,
    ) -> io::Result<()> {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
        let content = readable.unwrap_or(record);
        for piece in &self.0 {
            match piece {
                FormatToken::Text(bytes) => out.write_all(bytes)?,
                FormatToken::Value => out.write_all(content.value.as_deref().unwrap_or(null))?,
                FormatToken::ValueLength => write!(out, "{}", length(&record.value))?,
                FormatToken::ValueLengthBinary => {
                    out.write_all(&(length(&record.value) as i32).to_be_bytes())?;
                }
                FormatToken::Key => out.write_all(content.key.as_deref().unwrap_or(null))?,
                FormatToken::KeyLength => write!(out, "{}", length(&record.key))?,
                FormatToken::Timestamp => write!(out, "{}", record.timestamp)?,
                FormatToken::Headers => write_headers(content, null, out)?,
                FormatToken::Topic => out.write_all(record.topic.as_bytes())?,
                FormatToken::Partition => write!(out, "{}", record.partition)?,
                FormatToken::Offset => write!(out, "{}", record.offset)?,
            }
        }
        Ok(())
    }
}

fn write_headers(record: &ConsumedRecord, null: &[u8], out: &mut impl Write) -> io::Result<()> {
    for (index, (name, value)) in record.headers.iter().enumerate() {
        let comma = if index == 0 { "" } else { "," };
        write!(out, "{comma}{name}=")?;
        out.write_all(value.as_deref().unwrap_or(null))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

    use super::*;

    fn display(format: &str) -> Vec<u8> {
        let mut record = ConsumedRecord::new("orders", PartitionIndex(3), Offset(42));
        (record.leader_epoch, record.timestamp) = (LeaderEpoch(0), Timestamp(1_700_000_000_000));
        record.key = Some(Bytes::from_static(b"k"));
        record.headers =
            vec![("a".to_owned(), Some(Bytes::from_static(b"1"))), ("b".to_owned(), None)];
        let mut out = Vec::new();
        format.parse::<RecordFormat>().unwrap().write(&record, None, b"NULL", &mut out).unwrap();
        out
    }

    /// Scripts written for kcat get the same output.
    #[test]
    fn tokens_are_those_of_kcat() {
        assert_eq!(display("%t [%p] at %o: %k=%s%%\\n"), b"orders [3] at 42: k=NULL%\n");
        assert_eq!(display("%S %K %T %h"), b"-1 1 1700000000000 a=1,b=NULL");
        assert_eq!(display("%R\\x00\\t"), b"\xff\xff\xff\xff\0\t");
        assert_eq!(display("gr\u{fc}n"), "grün".as_bytes());
        for bad in ["%", "%z", "\\", "\\q", "\\xg0", "\\x1", "\\x+1", "\\x"] {
            assert!(bad.parse::<RecordFormat>().is_err(), "{bad}");
            assert!(bad.starts_with('%') || separator(bad).is_err(), "{bad}");
        }
    }
}
