//! No request costs more than its size allows: real nodes under a memory cap
//! (`docs/reference/limits.md`).

mod capped;
mod controller;
mod expressions;
mod groups;
mod http;
mod metadata;
mod records;
mod repeats;
