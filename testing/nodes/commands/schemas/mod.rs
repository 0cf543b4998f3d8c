//! The commands that use a schema registry.

mod access;
mod fixture;
mod manifest;
mod records;
mod subjects;
