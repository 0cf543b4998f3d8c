//! Installs the programs that suites need.
//!
//! Pinned packages are installed under `target/interop`, and tools come from the distribution.
//! Existing installations are reused.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::check::{TaskError, TaskResult};
use crate::environment::TestEnvironment;
use crate::program::ExternalProgram;

/// How long an installation may take.
const LIMIT: Duration = Duration::from_secs(600);

/// Installs Apache Kafka's jars and returns their class path.
pub fn kafka(place: &TestEnvironment) -> TaskResult<String> {
    let jars = place.installed.join("kafka");
    let pom = pom(place);
    install_if_changed(place, &jars, &read(&pom)?, || copy_jars(&pom, &jars))?;
    Ok(format!("{}/*", jars.display()))
}

/// Copies the dependencies of a Maven project into a directory, and returns Maven's output.
pub fn copy_jars(pom: &Path, directory: &Path) -> TaskResult<String> {
    ExternalProgram::new("mvn", LIMIT)
        .args(["--quiet", "--batch-mode", "--file"])
        .arg(pom)
        .arg("dependency:copy-dependencies")
        .arg(format!("-DoutputDirectory={}", directory.display()))
        .run_for_stdout()
}

/// Returns the file that pins the versions of Kafka and its jars.
pub fn pom(place: &TestEnvironment) -> PathBuf {
    place.sources("kafka").join("pom.xml")
}

/// Installs a Python environment with the client libraries.
pub fn python(place: &TestEnvironment) -> TaskResult<PathBuf> {
    python_with(place, "python")
}

/// Installs a Python environment with the `requirements.txt` of a folder of sources.
pub fn python_with(place: &TestEnvironment, folder: &str) -> TaskResult<PathBuf> {
    let environment = place.installed.join(folder);
    let requirements = place.sources(folder).join("requirements.txt");
    let python = environment.join("bin/python");
    install_if_changed(place, &environment, &read(&requirements)?, || {
        ExternalProgram::new("python3", LIMIT)
            .args(["-m", "venv"])
            .arg(&environment)
            .run_for_stdout()?;
        ExternalProgram::new(&python, LIMIT)
            .args(["-m", "pip", "install", "--quiet", "--requirement"])
            .arg(&requirements)
            .run_for_stdout()
    })?;
    Ok(python)
}

/// Installs the MinIO server from conda-forge, and returns its program.
pub fn minio(place: &TestEnvironment) -> TaskResult<PathBuf> {
    let _alone = lock(place)?;
    Ok(conda(&place.installed.join("minio"), "minio-server=2025.01.20")?.join("bin/minio"))
}

/// Installs a package of conda-forge, `NAME=VERSION`, below a directory, and returns its prefix.
/// More packages and options of `micromamba create` are separated by spaces.
pub fn conda(directory: &Path, package: &str) -> TaskResult<PathBuf> {
    let prefix = directory.join("environment");
    install_unless_marked(directory, package.as_bytes(), || {
        ExternalProgram::new("micromamba", LIMIT)
            .args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"])
            .arg(&prefix)
            .args(package.split(' '))
            .run_for_stdout()
    })?;
    Ok(prefix)
}

/// Installs kcat from the distribution if it is missing.
pub fn kcat(place: &TestEnvironment) -> TaskResult {
    let _alone = lock(place)?;
    let is_there =
        ExternalProgram::new("kcat", LIMIT).arg("-V").output().is_ok_and(|it| it.is_success);
    if is_there { Ok(()) } else { apt_install("kcat") }
}

/// Installs the headers without which some of librdkafka's tests fail, or are not compiled.
pub fn librdkafka_headers(place: &TestEnvironment) -> TaskResult {
    let _alone = lock(place)?;
    install_missing(&["libssl-dev", "libzstd-dev", "rapidjson-dev"])
}

/// Installs MIT's KDC, tools and headers, librdkafka's plug-in for them, and a clock that lies.
pub fn kerberos(place: &TestEnvironment) -> TaskResult {
    let _alone = lock(place)?;
    install_missing(&[
        "krb5-kdc",
        "krb5-admin-server",
        "libkrb5-dev",
        "libsasl2-modules-gssapi-mit",
        "libfaketime",
    ])
}

fn install_missing(packages: &[&str]) -> TaskResult {
    let is_missing = |package: &&str| !Path::new("/usr/share/doc").join(package).exists();
    packages.iter().copied().filter(is_missing).try_for_each(apt_install)
}

/// Installs the tools that unpack and run images, and boot a system from a directory.
pub fn container_tools() -> TaskResult {
    ensure_program("systemd-nspawn", "systemd-container")?;
    ensure_program("umoci", "umoci")?;
    ensure_program("crun", "crun")?;
    ensure_program("debootstrap", "debootstrap")?;
    ensure_program("jq", "jq")
}

/// Installs a package of the distribution unless its program exists.
pub fn ensure_program(program: &str, package: &str) -> TaskResult {
    let is_there = ExternalProgram::new(program, LIMIT).arg("--version").output().is_ok();
    if is_there { Ok(()) } else { apt_install(package) }
}

/// Installs a package of the distribution.
fn apt_install(package: &str) -> TaskResult {
    // Suites run side by side, and a second `apt-get` fails instead of waiting.
    let _alone = lock_file(&std::env::temp_dir().join("milena-apt.lock"))?;
    ExternalProgram::new("apt-get", LIMIT).args(["update", "-qq"]).run_for_stdout()?;
    ExternalProgram::new("apt-get", LIMIT)
        .args(["install", "-y", "-qq", package])
        .env("DEBIAN_FRONTEND", "noninteractive")
        .run_for_stdout()?;
    Ok(())
}

/// Compiles a directory of Java sources; returns the class path with Kafka's jars.
pub fn java_classes(place: &TestEnvironment, folder: &str) -> TaskResult<String> {
    let jars = kafka(place)?;
    let classes = place.installed.join("classes").join(folder);
    let sources: Vec<PathBuf> = files(&place.sources(folder))?
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "java"))
        .collect();
    let wanted = [pom(place)];
    let texts = sources.iter().chain(&wanted).map(|file| read(file));
    let texts = texts.collect::<TaskResult<Vec<_>>>()?;
    install_if_changed(place, &classes, &texts.concat(), || {
        ExternalProgram::new("javac", LIMIT)
            .args(["-encoding", "UTF-8"])
            .args(["-Xlint:all,-classfile", "-Werror", "-cp", &jars, "-d"])
            .arg(&classes)
            .args(&sources)
            .run_for_stdout()
    })?;
    // Java uses its class archive only if the jars come first.
    Ok(format!("{jars}:{}", classes.display()))
}

/// Compiles the program in a directory of the Go module.
pub fn go_program(place: &TestEnvironment, folder: &str) -> TaskResult<PathBuf> {
    let program = place.installed.join(format!("go-{folder}"));
    ExternalProgram::new("go", LIMIT)
        .args(["build", "-mod=readonly", "-o"])
        .arg(&program)
        .arg(format!("./{folder}"))
        .current_dir(&place.sources("go"))
        .run_for_stdout()?;
    Ok(program)
}

/// Prepares a copy of a directory of Node.js programs, with their dependencies.
pub fn node(place: &TestEnvironment, name: &str) -> TaskResult<PathBuf> {
    let folder = place.installed.join(name);
    let sources = files(&place.sources(name))?;
    let texts = sources.iter().map(|file| read(file)).collect::<TaskResult<Vec<_>>>()?;
    install_if_changed(place, &folder, &texts.concat(), || {
        let copying = || TaskError::context(format!("cannot fill {}", folder.display()));
        fs::create_dir_all(&folder).map_err(copying())?;
        for source in &sources {
            let target = folder.join(source.file_name().unwrap_or_default());
            fs::copy(source, target).map_err(copying())?;
        }
        ExternalProgram::new("npm", LIMIT)
            .args(["ci", "--no-audit", "--no-fund"])
            .current_dir(&folder)
            .run_for_stdout()
    })?;
    Ok(folder)
}

/// Installs into a directory, unless its marker shows that the same versions or sources (`wanted`)
/// are installed. Installations are serialised, since suites may run concurrently.
pub fn install_if_changed(
    place: &TestEnvironment,
    target: &Path,
    wanted: &[u8],
    install: impl FnOnce() -> TaskResult<String>,
) -> TaskResult {
    let _alone = lock(place)?;
    install_unless_marked(target, wanted, install)
}

/// [`install_if_changed`] for a caller that runs alone.
pub fn install_unless_marked(
    target: &Path,
    wanted: &[u8],
    install: impl FnOnce() -> TaskResult<String>,
) -> TaskResult {
    let doing = |what: &str| TaskError::context(format!("cannot {what} {}", target.display()));
    let mark = target.join("installed");
    if fs::read(&mark).is_ok_and(|found| found == wanted) {
        return Ok(());
    }
    if target.exists() {
        fs::remove_dir_all(target).map_err(doing("clear"))?;
    }
    install().map_err(TaskError::context(format!("cannot install {}", target.display())))?;
    fs::write(&mark, wanted).map_err(doing("mark"))
}

/// Lists the files of a directory, sorted by name.
fn files(folder: &Path) -> TaskResult<Vec<PathBuf>> {
    let listing = fs::read_dir(folder)
        .map_err(TaskError::context(format!("cannot list {}", folder.display())))?;
    let mut files: Vec<PathBuf> = listing
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| path.is_file())
        .collect();
    files.sort();
    Ok(files)
}

/// Prevents other installations until the result is dropped.
fn lock(place: &TestEnvironment) -> TaskResult<File> {
    lock_file(&place.installed.join("lock"))
}

fn lock_file(path: &Path) -> TaskResult<File> {
    let locked = File::create(path).and_then(|file| file.lock().map(|()| file));
    locked.map_err(TaskError::context(format!("cannot lock {}", path.display())))
}

pub fn read(path: &Path) -> TaskResult<Vec<u8>> {
    fs::read(path).map_err(TaskError::context(format!("cannot read {}", path.display())))
}
