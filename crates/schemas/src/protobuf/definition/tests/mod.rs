//! Tests of whole definitions.

mod compatibility;
mod forms;
mod mutation;
mod rejection;
mod samples;
