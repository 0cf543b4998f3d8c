//! `milena dev` and its faults.

mod access;
mod cleanup;
mod control;
mod detached;
mod fixture;
mod pipeline;
mod rules;
mod share_rules;
mod start;
