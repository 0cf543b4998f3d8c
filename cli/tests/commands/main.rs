//! The command line against real nodes.

mod basics;
mod dead_letters;
mod loggers;
mod manual;
mod profiles;
mod start;
mod transactions;
mod watch;
