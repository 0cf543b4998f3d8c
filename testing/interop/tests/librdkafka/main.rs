//! librdkafka, linked into the test, against real nodes.

mod client_config;
mod cluster;
mod rejected_batches;
