//! Tests of the server: single cases, and a simulation.

mod examples;
mod follower_reads;
mod simulation;
