//! Compares the registry's Avro parser, printer and compatibility check with Avro's Java library.
//! The programs in `testing/interop/avro` generate the schemas and print their own checks.

use std::time::Duration;

use milena_programs::check::{CheckReporter, TaskResult};
use milena_programs::environment::TestEnvironment;
use milena_programs::packages;
use milena_programs::program::ExternalProgram;

/// How long the build and the comparison may each take.
const LIMIT: Duration = Duration::from_secs(1800);

/// Suite `avro`.
pub fn run(place: &TestEnvironment, checks: &mut CheckReporter) -> TaskResult {
    let jars = place.installed.join("avro");
    let pom = place.sources("avro").join("pom.xml");
    packages::install_if_changed(place, &jars, &packages::read(&pom)?, || {
        packages::copy_jars(&pom, &jars)
    })?;
    let classes = place.scratch("avro")?;
    let class_path = format!("{}:{}/*", classes.path().display(), jars.display());
    ExternalProgram::new("javac", LIMIT)
        .args(["-encoding", "UTF-8", "-Xlint:all,-classfile", "-Werror", "-cp", &class_path])
        .args(["-sourcepath", ".", "AvroPairs.java", "-d"])
        .arg(classes.path())
        .current_dir(&place.sources("avro"))
        .run_for_stdout()?;
    ExternalProgram::new("cargo", LIMIT)
        .args(["build", "--quiet", "--workspace", "--example", "avro_pairs"])
        .current_dir(&place.root)
        .run_for_stdout()?;
    ExternalProgram::new("java", LIMIT)
        .args(["-XX:+UseSerialGC", "-Dfile.encoding=UTF-8", "-cp", &class_path, "AvroPairs"])
        .arg(place.root.join("target/debug/examples/avro_pairs"))
        .run_checks(checks)
}
