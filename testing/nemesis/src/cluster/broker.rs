//! The broker under test.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use milena_programs::node::serve_command;

use super::kafka;
use super::plan::ClusterNode;

#[derive(Clone, Debug)]
pub enum BrokerProgram {
    Milena { binary: PathBuf },
    Kafka { class_path: String },
}

impl BrokerProgram {
    /// # Errors
    /// When the broker under test is not Milena.
    pub fn milena_binary(&self) -> io::Result<&Path> {
        match self {
            Self::Milena { binary } => Ok(binary),
            Self::Kafka { .. } => Err(io::Error::other("this run needs `--broker milena`")),
        }
    }

    /// Creates the data directories of a node whose settings file exists.
    pub fn format(&self, node: &ClusterNode) -> io::Result<()> {
        node.data_directories().iter().try_for_each(fs::create_dir_all)?;
        match self {
            Self::Milena { .. } => Ok(()),
            Self::Kafka { class_path } => kafka::format(class_path, node),
        }
    }

    pub fn command(&self, node: &ClusterNode) -> Command {
        match self {
            Self::Milena { binary } => serve_command(binary, "info", Some(&node.properties())),
            Self::Kafka { class_path } => kafka::command(class_path, node),
        }
    }
}
