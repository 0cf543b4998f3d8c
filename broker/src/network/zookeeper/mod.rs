//! The sockets of ZooKeeper clients. [`crate::zookeeper`] serves their requests.

mod connection;
mod four_letter_words;
mod listener;

pub use listener::{LISTENER_NAME, accept};
