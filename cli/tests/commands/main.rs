//! The command line against real nodes.

mod basics;
mod dead_letters;
mod manual;
mod profiles;
mod start;
mod transactions;
mod watch;
