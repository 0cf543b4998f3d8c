//! Nodes that run inside the test process.

mod controller_exit;
mod directory_moves;
mod embedded;
mod jobs;
mod monitoring;
mod permissions;
mod service_check;
mod share_records;
mod share_states;
