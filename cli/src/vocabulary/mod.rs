//! The words that users bring from other commands, from rpk and from Kafka's scripts. One with our
//! meaning and syntax is a synonym, and works. Any other gets a tip.

pub mod synonyms;
pub mod tips;
