//! Writes the bill of materials, in the JSON format of CycloneDX 1.5.

use std::path::PathBuf;

use milena_programs::check::TaskResult;
use serde_json::{Value, json};

use super::components::Component;
use super::image_packages::PackageVersion;
use super::product::ReleaseBuild;
use super::tree::sha256;

/// Lists the components of the binary, and the Debian packages in the image.
pub fn write(product: &ReleaseBuild) -> TaskResult<PathBuf> {
    let mut components: Vec<Value> = product.components.iter().map(library).collect();
    let distribution = product.image_packages.distribution()?;
    let packages = product.image_packages.versions.iter().map(|it| package(it, &distribution));
    components.push(json!({
        "type": "container",
        "name": "milena-image",
        "version": product.version,
        "description": "The image has files of these packages besides the binary.",
        "components": packages.collect::<Vec<Value>>(),
    }));
    // A serial number or a timestamp would make two builds differ.
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {
                "type": "application",
                "name": "milena",
                "version": product.version,
                "licenses": [{ "expression": "Apache-2.0" }],
                "hashes": [{ "alg": "SHA-256", "content": sha256(&product.binary) }],
            },
        },
        "components": components,
    });
    // The packages of both architectures are published side by side.
    let suffix = if product.architecture.debian == "arm64" { "-arm64" } else { "" };
    let name = format!("milena-{}{suffix}.cdx.json", product.version);
    product.write(&name, format!("{document:#}\n").as_bytes())
}

fn library(component: &Component) -> Value {
    let mut entry = entry(component.kind, &component.name, &component.version);
    if let Some(licence) = &component.licence {
        entry["licenses"] = json!([{ "expression": licence }]);
    }
    entry
}

/// Scanners skip a Debian package whose URL does not name its distribution.
fn package(package: &PackageVersion, [id, release]: &[String; 2]) -> Value {
    let kind = format!("deb/{id}");
    let mut entry = entry(&kind, package.name, &package.version);
    let url = url(&kind, package.name, &package.version);
    entry["purl"] = json!(format!("{url}?distro={id}-{release}").trim_end_matches('-'));
    entry
}

fn entry(kind: &str, name: &str, version: &str) -> Value {
    let mut entry = json!({ "type": "library", "name": name, "purl": url(kind, name, version) });
    if !version.is_empty() {
        entry["version"] = json!(version);
    }
    entry
}

/// Returns the package URL, by which scanners look up vulnerabilities.
fn url(kind: &str, name: &str, version: &str) -> String {
    let separator = if version.is_empty() { "" } else { "@" };
    format!("pkg:{kind}/{name}{separator}{}", version.replace('+', "%2B"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_package_url_escapes_its_version_and_may_lack_one() {
        assert_eq!(url("cargo", "lz4-sys", "1.11.1+lz4"), "pkg:cargo/lz4-sys@1.11.1%2Blz4");
        assert_eq!(url("generic", "types", ""), "pkg:generic/types");
    }

    #[test]
    fn the_url_of_a_debian_package_names_its_distribution() {
        let libc = PackageVersion { name: "libc6", version: "2.36-9".to_owned() };
        let entry = package(&libc, &["debian", "12"].map(str::to_owned));
        assert_eq!(entry["purl"], "pkg:deb/debian/libc6@2.36-9?distro=debian-12");
    }
}
