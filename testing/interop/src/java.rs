//! Installs Kafka's tools and compiles our Java programs.
//!
//! All get an archive of the classes that they load (Java's class-data sharing), which halves the
//! start of the hundreds of programs that the suites run.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use milena_programs::check::{TaskError, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::classes::{CONFIGS, CONSUMER, GROUPS, PRODUCER, QUORUM, TOPICS};
use super::kafka::{KafkaNode, KafkaTools};

/// How long Java may take to write the archive.
const LIMIT: Duration = Duration::from_secs(300);
/// The topic that the tools use while their classes are recorded.
const TOPIC: &str = "any";

/// Makes Java use its default archive.
const DEFAULT_CLASS_ARCHIVE: &str = "-Xshare:auto";

pub fn tools(place: &TestEnvironment) -> TaskResult<KafkaTools> {
    let class_path = packages::kafka(place)?;
    let archive = build_class_archive(place, &class_path)?;
    Ok(KafkaTools::new(class_path, class_archive_flag(&archive)))
}

/// Returns the same tools, with the classes compiled from a directory of our Java sources.
pub fn programs(place: &TestEnvironment, folder: &str) -> TaskResult<KafkaTools> {
    let archive = build_class_archive(place, &packages::kafka(place)?)?;
    Ok(KafkaTools::new(packages::java_classes(place, folder)?, class_archive_flag(&archive)))
}

/// Returns the JVM option for the archive. Without an archive, Java uses its default one.
fn class_archive_flag(archive: &Path) -> String {
    if archive.exists() {
        format!("-XX:SharedArchiveFile={}", archive.display())
    } else {
        DEFAULT_CLASS_ARCHIVE.to_owned()
    }
}

/// Builds the archive with the classes that a node and some tools load. The file does not exist if
/// this version of Java cannot write one.
fn build_class_archive(place: &TestEnvironment, class_path: &str) -> TaskResult<PathBuf> {
    let directory = place.installed.join("archive");
    let archive = directory.join("kafka.jsa");
    let version = ExternalProgram::new("java", LIMIT).arg("-version").output()?.stderr;
    let wanted = [packages::read(&packages::pom(place))?, version.into_bytes()].concat();
    packages::install_if_changed(place, &directory, &wanted, || {
        let scratch = place.scratch("archive")?;
        let lists = scratch.path().join("lists");
        let making = || TaskError::context("cannot list the classes that Kafka loads");
        fs::create_dir_all(&lists).map_err(making())?;
        fs::create_dir_all(&directory).map_err(making())?;
        let watched = format!("-XX:DumpLoadedClassList={}/%p.classes", lists.display());
        let tools = KafkaTools::new(class_path.to_owned(), watched);
        record_loaded_classes(&tools, &scratch.path().join("data"))?;
        let list = scratch.path().join("classes");
        fs::write(&list, merge_class_lists(&lists).map_err(making())?).map_err(making())?;
        let dumped = ExternalProgram::new("java", LIMIT)
            .args(["-XX:+UseSerialGC", "-Xshare:dump", "-cp", class_path])
            .arg(format!("-XX:SharedClassListFile={}", list.display()))
            .arg(format!("-XX:SharedArchiveFile={}", archive.display()))
            .output()?;
        if !dumped.is_success {
            println!("Java cannot write an archive of Kafka's classes, so programs start slowly:");
            println!("{}", dumped.summary());
            // With an incomplete archive Java would print a warning at each start.
            let _ = fs::remove_file(&archive);
        }
        Ok(dumped.stdout)
    })?;
    Ok(archive)
}

/// Starts a node and runs tools against it, all of which record their classes.
fn record_loaded_classes(tools: &KafkaTools, data: &Path) -> TaskResult {
    let kafka = KafkaNode::start(tools, data, &[])?;
    let run = |class: &str, arguments: &[&str], input: &str| {
        let tool = tools.tool_at(class, &kafka.address).args(arguments);
        tool.output_with_input(input)
    };
    run(TOPICS, &["--create", "--topic", TOPIC], "")?;
    run(PRODUCER, &["--topic", TOPIC], "one\n")?;
    let reading = ["--from-beginning", "--max-messages", "1", "--group", "readers"];
    run(CONSUMER, &[&["--topic", TOPIC], &reading[..]].concat(), "")?;
    run(GROUPS, &["--describe", "--group", "readers"], "")?;
    run(CONFIGS, &["--describe", "--entity-type", "topics", "--entity-name", TOPIC], "")?;
    run(QUORUM, &["describe", "--status"], "")?;
    kafka.stop()
}

/// Merges the lists of classes, without duplicates and without the ids that differ between lists.
/// Lines that begin with `@` describe lambdas and must come after the classes.
fn merge_class_lists(lists: &Path) -> std::io::Result<String> {
    let (mut classes, mut made) = (BTreeSet::new(), BTreeSet::new());
    for list in fs::read_dir(lists)? {
        for line in fs::read_to_string(list?.path())?.lines() {
            match line.split_once(' ') {
                _ if line.starts_with('@') => made.insert(format!("{line}\n")),
                // The archive cannot contain classes of custom class loaders.
                Some((_, rest)) if rest.contains("source:") => false,
                Some((class, _)) => classes.insert(format!("{class}\n")),
                None => classes.insert(format!("{line}\n")),
            };
        }
    }
    Ok(classes.into_iter().chain(made).collect())
}
