//! The bill of materials of the programs, as CycloneDX 1.5 (ECMA-424): every crate that is linked into them, its licence, the
//! checksum that Cargo verified, and its dependencies.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cargo_metadata::{DependencyKind, Metadata, MetadataCommand, Node, Package, PackageId};
use serde_json::{Value, json};

use super::error::{Error, file};

/// The bill of materials of these packages of the workspace at `root`, for a target of the compiler.
///
/// # Errors
/// Cargo fails, or there is no such package.
pub(crate) fn sbom(root: &Path, packages: &[&str], target: &str) -> Result<Value, Error> {
    let options = ["--locked", "--filter-platform", target].map(str::to_owned);
    let metadata = MetadataCommand::new().current_dir(root).other_options(options).exec().map_err(Box::new)?;
    let lock = root.join("Cargo.lock");
    let lock = std::fs::read_to_string(&lock).map_err(file(lock))?;
    bill(&metadata, &checksums(&lock), packages)
}

/// The package URL of a crate.
fn purl(package: &Package) -> String {
    // In a URL the sign before the build metadata of a version has another meaning.
    format!("pkg:cargo/{}@{}", package.name, package.version.to_string().replace('+', "%2B"))
}

fn component(package: &Package, checksums: &BTreeMap<(&str, &str), &str>) -> Value {
    let (name, version) = (package.name.as_str(), package.version.to_string());
    let kind = if package.source.is_none() { "application" } else { "library" };
    let mut component =
        json!({ "type": kind, "bom-ref": purl(package), "name": name, "version": version, "purl": purl(package) });
    // Old crates separate alternatives by a slash.
    let license = package.license.as_ref().map(|license| json!([{ "expression": license.replace('/', " OR ") }]));
    let description = package.description.as_ref().map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    let checksum = checksums.get(&(name, version.as_str()));
    for (key, value) in [
        ("licenses", license),
        ("description", description.map(Value::from)),
        ("hashes", checksum.map(|checksum| json!([{ "alg": "SHA-256", "content": checksum }]))),
        ("externalReferences", package.repository.as_ref().map(|url| json!([{ "type": "vcs", "url": url }]))),
    ] {
        if let (Some(value), Some(component)) = (value, component.as_object_mut()) {
            component.insert(key.to_owned(), value);
        }
    }
    component
}

fn bill(metadata: &Metadata, checksums: &BTreeMap<(&str, &str), &str>, packages: &[&str]) -> Result<Value, Error> {
    let nodes = metadata.resolve.iter().flat_map(|resolve| &resolve.nodes);
    let linked: BTreeMap<&PackageId, Vec<&PackageId>> = nodes.map(|node| (&node.id, linked(node))).collect();
    let mut pending = Vec::new();
    for name in packages {
        let found = metadata.workspace_packages().into_iter().find(|package| package.name == *name);
        pending.push(&found.ok_or_else(|| Error::NoPackage((*name).to_owned()))?.id);
    }
    let mut reached = BTreeSet::new();
    while let Some(id) = pending.pop() {
        if reached.insert(id) {
            pending.extend(linked.get(id).into_iter().flatten());
        }
    }
    let crates: BTreeMap<&PackageId, &Package> =
        metadata.packages.iter().map(|package| (&package.id, package)).filter(|(id, _)| reached.contains(id)).collect();
    let mut sorted: Vec<&&Package> = crates.values().collect();
    sorted.sort_by_key(|package| purl(package));
    let depends_on = |package: &Package| -> BTreeSet<String> {
        linked.get(&package.id).into_iter().flatten().filter_map(|id| crates.get(id).map(|used| purl(used))).collect()
    };
    Ok(json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": { "type": "container", "name": "ferrolb", "version": env!("CARGO_PKG_VERSION") } },
        "components": sorted.iter().map(|package| component(package, checksums)).collect::<Vec<_>>(),
        "dependencies": sorted
            .iter()
            .map(|package| json!({ "ref": purl(package), "dependsOn": depends_on(package) }))
            .collect::<Vec<_>>(),
    }))
}

/// The crates that are linked with this one: neither for tests nor for build scripts only.
fn linked(node: &Node) -> Vec<&PackageId> {
    let normal = node.deps.iter().filter(|used| used.dep_kinds.iter().any(|kind| kind.kind == DependencyKind::Normal));
    normal.map(|used| &used.pkg).collect()
}

/// Checksums of a `Cargo.lock` by name and version: there, each package is a block of lines `key = "value"`.
fn checksums(lock: &str) -> BTreeMap<(&str, &str), &str> {
    let mut found = BTreeMap::new();
    for block in lock.split("[[package]]") {
        let value = |key: &str| {
            let line = block.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "));
            line.map(|value| value.trim_matches('"'))
        };
        if let (Some(name), Some(version), Some(checksum)) = (value("name"), value("version"), value("checksum")) {
            found.insert((name, version), checksum);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_are_found_by_name_and_version() {
        let lock = "version = 4\n\n[[package]]\nname = \"a\"\nversion = \"1.0.0\"\n\n[[package]]\nname = \"b\"\n\
            version = \"2.0.0+c\"\nsource = \"registry\"\nchecksum = \"0abc\"\ndependencies = [\n \"c\",\n]\n";
        assert_eq!(checksums(lock), BTreeMap::from([(("b", "2.0.0+c"), "0abc")]));
    }
}
