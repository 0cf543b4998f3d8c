//! Suites for conditional appends and the ZooKeeper listener. The Python programs in
//! `testing/interop/coordination` start their own servers and print their own checks.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

use super::side_by_side;

/// Curator's tests take the longest, most of it asleep.
const LIMIT: Duration = Duration::from_secs(3600);
const FOLDER: &str = "coordination";

/// Suite `racing-writers`.
pub fn racing_writers(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    script(place, "racing_writers.py", &packages::java_classes(place, "java")?)?.run_checks(checks)
}

/// Suite `zookeeper`.
pub fn zookeeper(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    on_one_and_three_nodes(place, checks, "differential.py", &[])?;
    on_one_and_three_nodes(place, checks, "foreign.py", &["zkcli"])
}

/// Suite `zookeeper-own`.
pub fn foreign_tests(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    packages::ensure_program("pg_lsclusters", "postgresql")?;
    for suite in ["kazoo", "go", "patroni", "curator"] {
        on_one_and_three_nodes(place, checks, "foreign.py", &[suite])?;
    }
    Ok(())
}

fn on_one_and_three_nodes(
    place: &TestEnvironment,
    checks: &mut CheckReporter,
    name: &str,
    arguments: &[&str],
) -> TaskResult {
    let clusters = [("one node", "--nodes=1"), ("three nodes", "--nodes=3")];
    side_by_side::run(&clusters, checks, |nodes, checks| {
        script(place, name, &class_path(place)?)?.arg(nodes).args(arguments).run_checks(checks)
    })
}

fn script(place: &TestEnvironment, name: &str, class_path: &str) -> TaskResult<ExternalProgram> {
    Ok(ExternalProgram::new(packages::python_with(place, FOLDER)?, LIMIT)
        .arg(place.sources(FOLDER).join(name))
        .arg("--binary")
        .arg(&place.binary)
        .args(["--class-path", class_path])
        .display_name(name))
}

/// Installs the jars of ZooKeeper and Curator, behind our stand-in for Curator's test server.
fn class_path(place: &TestEnvironment) -> TaskResult<String> {
    let directory = place.installed.join("zookeeper");
    let pom = place.sources(FOLDER).join("pom.xml");
    let stand_in = place.sources(FOLDER).join("java/TestingServer.java");
    let class_path = format!("{0}:{0}/*", directory.display());
    let wanted = [packages::read(&pom)?, packages::read(&stand_in)?].concat();
    packages::install_if_changed(place, &directory, &wanted, || {
        packages::copy_jars(&pom, &directory)?;
        ExternalProgram::new("javac", LIMIT)
            .args(["-encoding", "UTF-8"])
            .args(["-Xlint:all,-classfile", "-Werror", "-cp", &class_path, "-d"])
            .args([&directory, &stand_in])
            .run_for_stdout()
    })?;
    Ok(class_path)
}
