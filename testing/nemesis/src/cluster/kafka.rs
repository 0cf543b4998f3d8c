//! Apache Kafka as a process, from its jars.

use std::io;
use std::process::Command;

use super::plan::ClusterNode;
use crate::tool;

/// Any 16 bytes in base64.
const CLUSTER_ID: &str = "bWlsZW5hLW5lbWVzaXMtMQ";
/// The heap of a node, as in the other comparisons.
const HEAP: [&str; 3] = ["-Xms1g", "-Xmx1g", "-XX:+UseG1GC"];
/// JVM options that make a short-lived tool start quickly.
const QUICK: [&str; 3] = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx256m"];

/// Formats a node's directory, which Kafka needs before the first start.
pub fn format(class_path: &str, node: &ClusterNode) -> io::Result<()> {
    let mut command = Command::new("java");
    command.args(QUICK).args(["-cp", class_path, "kafka.tools.StorageTool", "format"]);
    tool::run(command.args(["--cluster-id", CLUSTER_ID, "--config"]).arg(node.properties()), "")
}

pub fn command(class_path: &str, node: &ClusterNode) -> Command {
    let mut command = Command::new("java");
    command.args(HEAP).args(["-cp", class_path, "kafka.Kafka"]).arg(node.properties());
    command
}
