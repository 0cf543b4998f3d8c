//! `milena dev` and its faults.

mod cleanup;
mod control;
mod fixture;
mod rules;
mod start;
