//! No request costs more than its size allows: real nodes under a memory cap (`docs/limits.md`).

#[path = "../process/mod.rs"]
mod process;
#[path = "../rest_client/mod.rs"]
mod rest_client;

mod capped;
mod controller;
mod expressions;
mod groups;
mod http;
mod records;
mod repeats;
