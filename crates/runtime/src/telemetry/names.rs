//! How log lines name things. Each thing has one field, with the same form in every line:
//!
//! | field | what it shows |
//! | --- | --- |
//! | `node_id` | this node's number |
//! | `broker`, `leader`, `node` | another node's number |
//! | `partition` | topic and partition, as `orders-0` |
//! | `partitions`, `which` | the number of partitions that the event is about, and the first names |
//! | `epoch`, `offset`, `end_offset` | a number |
//! | `code` | an error of Kafka's protocol, by its name |
//! | `error`, `why`, `reason` | the cause, in words |
//! | `took_ms` | milliseconds |
//!
//! An event is one line, however many partitions it is about.

use std::fmt;

use milena_protocol::ids::PartitionIndex;

/// The number of names in a line.
const LISTED: usize = 10;

/// A partition, as `orders-0`.
#[derive(Clone, Copy, Debug)]
pub struct PartitionName<'a>(pub &'a str, pub PartitionIndex);

impl fmt::Display for PartitionName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// A list of which only the first items are shown.
#[derive(Clone, Copy, Debug)]
pub struct TruncatedList<T>(pub T);

impl<T: Clone + IntoIterator<Item: fmt::Display>> fmt::Display for TruncatedList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, item) in self.0.clone().into_iter().enumerate() {
            if at == LISTED {
                return f.write_str(", …");
            }
            write!(f, "{}{item}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_of_many_are_listed() {
        assert_eq!(TruncatedList([] as [i32; 0]).to_string(), "");
        assert_eq!(TruncatedList([PartitionName("a", PartitionIndex(0))]).to_string(), "a-0");
        assert_eq!(TruncatedList(1..=10).to_string(), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10");
        assert_eq!(TruncatedList(1..=11).to_string(), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, …");
    }
}
