//! The broker under test.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::plan::ClusterNode;
use super::{kafka, milena};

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
            Self::Milena { binary } => milena::command(binary, node),
            Self::Kafka { class_path } => kafka::command(class_path, node),
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::Milena { .. } => "milena",
            Self::Kafka { .. } => "kafka",
        }
    }

    /// Locates Milena at the given path or in the default locations.
    pub fn milena(binary: Option<&Path>) -> io::Result<Self> {
        Ok(Self::Milena { binary: milena::binary(binary)? })
    }

    /// Locates Apache Kafka's jars in the given directory or in the default locations.
    pub fn kafka(jars: Option<&Path>) -> io::Result<Self> {
        Ok(Self::Kafka { class_path: kafka::class_path(jars)? })
    }
}
