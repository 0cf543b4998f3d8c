//! `milena dev` and its faults.

mod cleanup;
mod control;
mod fixture;
mod pipeline;
mod rules;
mod share_rules;
mod start;
