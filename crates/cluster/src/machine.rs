//! The two kinds of state machines in this crate.
//!
//! **Stepped** (quorum, replica): `step(now, input, &mut outputs)` and `deadline()`. Inputs and
//! outputs are closed enums. The driver executes the outputs in order, so their order in the list
//! guarantees "persist, then send".
//!
//! **Event-sourced** (controller, groups, transactions): a decision returns records and a response
//! but changes nothing; only `replay` changes state. The driver appends the records, replays them,
//! and responds once they are committed.
//!
//! Neither has a clock, entropy, IO or async: the time and random ids come in with the request.
//! Each has `check_invariants()`, which runs after every step.
