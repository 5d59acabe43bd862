//! The structure of the workspace: which crate may depend on which, protocol crates without sockets and API clients, every file
//! part of a module and short enough to read.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use cargo_metadata::{Metadata, MetadataCommand};

/// Every crate and the crates of the workspace that it may depend on. A new edge is a decision, made here.
const ALLOWED: [(&str, &[&str]); 18] = [
    ("text", &[]),
    ("api", &[]),
    // A filter of routes has the words of BGP, so that its rules are those that the RIB applies.
    ("config", &["text", "api", "bgp"]),
    ("source", &["text", "api", "config"]),
    ("controller", &["text", "api", "config", "source", "daemon"]),
    ("speaker", &["text", "api", "config", "source", "daemon", "gossip", "l2", "bgp", "bfd", "fib", "netfilter"]),
    ("gossip", &["text"]),
    ("l2", &[]),
    ("bgp", &["table"]),
    ("bfd", &[]),
    ("fib", &["table"]),
    ("netfilter", &[]),
    ("table", &[]),
    ("daemon", &["text"]),
    ("cli", &["text", "api", "config", "source", "daemon", "controller", "speaker", "bgp", "fib"]),
    ("lab", &["text", "api", "config"]),
    ("release", &[]),
    (
        "integration",
        &[
            "api",
            "config",
            "source",
            "controller",
            "speaker",
            "gossip",
            "l2",
            "bgp",
            "bfd",
            "fib",
            "netfilter",
            "daemon",
            "cli",
            "lab",
        ],
    ),
];

/// Crates that a protocol crate must not depend on when its feature `driver` is off: runtimes, sockets, API clients.
const IMPURE: [&str; 8] = ["tokio", "kube", "k8s-openapi", "hyper", "socket2", "rtnetlink", "libc", "notify"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

fn metadata() -> Metadata {
    MetadataCommand::new().current_dir(root()).no_deps().other_options(["--locked".to_owned()]).exec().unwrap()
}

/// The crates of `cargo tree`, each with its version and features.
fn tree(arguments: &[&str]) -> BTreeSet<String> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    // Without a target, a crate that macros use too is listed with the dependencies of whichever copy comes first.
    let tree = ["tree", "--locked", "--target=host-tuple", "--prefix", "none", "--format", "{p} {f}"];
    let output = Command::new(cargo).args(tree).args(arguments).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn any_crate_selected_beside_this_package_has_the_features_of_the_workspace() {
    let all = tree(&["--workspace"]);
    for (name, _) in ALLOWED {
        let selected = tree(&["--package", "ferrolb-integration", "--package", &format!("ferrolb-{name}")]);
        let others: Vec<&String> = selected.difference(&all).collect();
        assert!(
            others.is_empty(),
            "`make check` of {name} would build {others:?}: add features to integration/Cargo.toml"
        );
    }
}

#[test]
fn crates_depend_only_on_those_they_may() {
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED.into();
    for package in metadata().packages {
        let name = package.name.strip_prefix("ferrolb-").unwrap();
        let may = allowed.get(name).unwrap_or_else(|| panic!("the crate {name} is not in ALLOWED"));
        for dependency in &package.dependencies {
            let Some(used) = dependency.name.strip_prefix("ferrolb-") else { continue };
            assert!(may.contains(&used), "{name} must not depend on {used}; see docs/develop/architecture.md");
        }
    }
}

#[test]
fn protocol_crates_without_their_driver_have_no_runtime_and_no_socket() {
    for name in ["gossip", "l2", "bgp", "bfd", "fib", "netfilter"] {
        for line in tree(&["--no-default-features", "--edges", "normal", "--package", &format!("ferrolb-{name}")]) {
            let dependency = line.split_whitespace().next().unwrap_or_default();
            // ring asks libc about the processor; no socket comes with it.
            let excused = dependency == "libc";
            assert!(excused || !IMPURE.contains(&dependency), "{name} without `driver` depends on {dependency}");
        }
    }
}

#[test]
fn the_command_line_links_no_driver() {
    for line in tree(&["--edges", "normal", "--package", "ferrolb-cli"]) {
        let name = line.split(' ').next().unwrap();
        let mut features = line.rsplit(' ').next().unwrap().split(',');
        let needs_linux = name.contains("netlink") || features.any(|feature| feature == "driver");
        assert!(!needs_linux, "the command line must build for macOS (`make check-macos`), but depends on {line}");
    }
}

/// Adds all Rust files below `folder` to `found`.
fn sources(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

/// Adds `file` and all files of the modules that it declares to `found`.
fn reached(file: &Path, found: &mut BTreeSet<PathBuf>) {
    if !found.insert(file.to_owned()) {
        return;
    }
    let text = std::fs::read_to_string(file).unwrap();
    let folder = file.parent().unwrap();
    let stem = file.file_stem().unwrap().to_str().unwrap();
    let own = if ["mod", "lib", "main"].contains(&stem) { folder.to_owned() } else { folder.join(stem) };
    let mut path: Option<String> = None;
    for line in text.lines() {
        let line = line.trim();
        if let Some(given) = line.strip_prefix("#[path = \"").and_then(|rest| rest.strip_suffix("\"]")) {
            path = Some(given.to_owned());
            continue;
        }
        let declared = line.split_once("mod ").filter(|(before, _)| before.is_empty() || before.starts_with("pub"));
        if let Some(name) = declared.and_then(|(_, rest)| rest.strip_suffix(';')) {
            let candidates = match path.take() {
                Some(given) => vec![folder.join(given)],
                None => [&own, folder]
                    .iter()
                    .flat_map(|base| [base.join(format!("{name}.rs")), base.join(name).join("mod.rs")])
                    .collect(),
            };
            for candidate in candidates.iter().filter(|candidate| candidate.exists()) {
                reached(&candidate.canonicalize().unwrap(), found);
            }
        }
    }
}

#[test]
fn every_file_belongs_to_a_module_and_is_short_enough_to_read() {
    const LONGEST: usize = 600;
    let mut all = Vec::new();
    let mut found = BTreeSet::new();
    for package in metadata().packages {
        let folder = package.manifest_path.parent().unwrap().as_std_path();
        for below in ["src", "tests", "examples", "benches"] {
            if folder.join(below).is_dir() {
                sources(&folder.join(below), &mut all);
            }
        }
        for target in &package.targets {
            reached(target.src_path.as_std_path(), &mut found);
        }
    }
    let orphans: Vec<&PathBuf> = all.iter().filter(|file| !found.contains(*file)).collect();
    assert!(orphans.is_empty(), "no module reaches {orphans:?}");
    for file in all {
        let lines = std::fs::read_to_string(&file).unwrap().lines().count();
        assert!(lines <= LONGEST, "{} has {lines} lines; split it by concept", file.display());
    }
}

/// The path of a file's module: the file without `.rs`, or the folder of a `mod.rs`.
fn module(file: &Path) -> PathBuf {
    if file.ends_with("mod.rs") { file.parent().unwrap().to_owned() } else { file.with_extension("") }
}

/// The modules and items that the product code of a file imports from its own crate, as paths.
fn imported(file: &Path, text: &str) -> Vec<PathBuf> {
    let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut found = Vec::new();
    for statement in product.split("\nuse ").skip(1).map(|rest| rest.split(';').next().unwrap()) {
        let (path, list) = statement.split_once('{').unwrap_or((statement, "self"));
        let mut base = module(file);
        for segment in path.split("::") {
            match segment {
                "crate" => base = file.ancestors().find(|folder| folder.ends_with("src")).unwrap().to_path_buf(),
                "super" => drop(base.pop()),
                "self" => {}
                name => base.push(name),
            }
        }
        let names = list.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|name| !name.is_empty());
        found.extend(names.map(|name| base.join(name)));
    }
    found
}

/// The names of the types and functions that a file defines.
fn definitions(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.starts_with([' ', '/'])).filter_map(|line| {
        let words = line.split([' ', '<', '(', ':', ';']);
        words.skip_while(|word| !["struct", "enum", "trait", "type", "fn"].contains(word)).nth(1)
    })
}

#[test]
fn no_files_import_each_other_in_a_circle() {
    let mut files = Vec::new();
    for package in metadata().packages.iter().filter(|package| package.name != "ferrolb-integration") {
        sources(package.manifest_path.with_file_name("src").as_std_path(), &mut files);
    }
    files.retain(|file| !["lib.rs", "main.rs"].iter().any(|root| file.ends_with(root)));
    files.retain(|file| !file.iter().rev().take(2).any(|name| name.to_str().unwrap().contains("test")));
    let texts: Vec<_> = files.iter().map(|file| (file, std::fs::read_to_string(file).unwrap())).collect();

    // The file of each path: that of a module or of its item, or else of an item that a folder may re-export.
    let mut places = BTreeMap::new();
    for (file, text) in &texts {
        places.insert(module(file), *file);
        for name in definitions(text) {
            places.insert(module(file).join(name), *file);
        }
        for name in text.lines().filter(|line| line.starts_with("pub")).flat_map(definitions) {
            places.entry(module(file).with_file_name(name)).or_insert(*file);
        }
    }

    let mut imports: BTreeMap<&PathBuf, BTreeSet<&PathBuf>> = BTreeMap::new();
    for (file, text) in &texts {
        for path in imported(file, text) {
            let Some(other) = path.ancestors().find_map(|path| places.get(path)) else { continue };
            // A state machine may spread its methods over the files below it. The speaker's drivers may not.
            let is_part =
                module(file).starts_with(module(other)) && !file.to_str().unwrap().contains("speaker/src/run/");
            if other != file && !is_part {
                imports.entry(file).or_default().insert(other);
            }
        }
    }

    let circle = in_circles(imports);
    assert!(circle.is_empty(), "these files are in a circle: {circle:#?}");
}

/// The part of a graph of imports that forms circles. A module is in none if it imports no remaining one, or none imports it.
fn in_circles<T: Ord + Clone>(mut imports: BTreeMap<T, BTreeSet<T>>) -> BTreeMap<T, BTreeSet<T>> {
    loop {
        let used = imports.values().flatten().filter(|module| imports.contains_key(*module));
        let remaining: BTreeSet<T> = used.cloned().collect();
        let before = imports.len();
        imports.retain(|module, used| remaining.contains(module) && !used.is_disjoint(&remaining));
        if imports.len() == before {
            return imports;
        }
    }
}

#[test]
fn no_folders_of_the_speaker_import_each_other_in_a_circle() {
    let src = root().join("speaker/src");
    let lib = std::fs::read_to_string(src.join("lib.rs")).unwrap();
    let mut files = Vec::new();
    sources(&src, &mut files);
    files.retain(|file| !file.ends_with("lib.rs") && !file.to_str().unwrap().ends_with("tests.rs"));

    // `crate::Node` is `crate::node::Node`.
    let mut exported = BTreeMap::new();
    for (folder, names) in lib.lines().filter_map(|line| line.strip_prefix("pub use ")?.split_once("::")) {
        exported.extend(
            names
                .split(['{', '}', ',', ' ', ';'])
                .filter(|name| !name.is_empty())
                .map(|name| (src.join(name), src.join(folder))),
        );
    }

    let mut imports: BTreeMap<PathBuf, BTreeSet<PathBuf>> = BTreeMap::new();
    for file in &files {
        let text = std::fs::read_to_string(file).unwrap();
        let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        let mut paths = imported(file, text);
        // A path may also stand in a re-export or in the code.
        for line in text.lines().filter(|line| !line.trim().starts_with("//")) {
            let words = line.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c));
            paths.extend(words.filter_map(|word| Some(src.join(word.strip_prefix("crate::")?.replace("::", "/")))));
        }

        for path in paths {
            let path = path.ancestors().find_map(|item| exported.get(item)).unwrap_or(&path);
            // The two siblings that contain the file and what it imports. At the top, a single file counts as a folder.
            let parent = file.ancestors().find(|parent| path.starts_with(parent)).unwrap();
            let sibling = |path: &Path| path.ancestors().find(|it| it.parent() == Some(parent)).map(module);
            if let (Some(from), Some(to)) = (sibling(file), sibling(path))
                && from != to
                && (parent == src || from.is_dir() && to.is_dir())
            {
                imports.entry(from).or_default().insert(to);
            }
        }
    }

    assert!(imports[&src.join("checks")].contains(&src.join("plan")), "imports are not found: {imports:#?}");
    let circle = in_circles(imports);
    assert!(circle.is_empty(), "these folders are in a circle: {circle:#?}");
}
