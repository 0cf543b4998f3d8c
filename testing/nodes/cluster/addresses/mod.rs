//! Nodes whose addresses or disks change, and nodes in containers.

mod clients;
mod containers;
mod copies;
mod empty_disks;
mod moves;
mod name;
mod node;
mod second_cluster;
mod swaps;
