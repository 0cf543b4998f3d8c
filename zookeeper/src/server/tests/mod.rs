//! Tests of the server: single cases, and a simulation.

mod examples;
mod simulation;
