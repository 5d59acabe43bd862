//! Tests of the container image: programs that need no library and reveal nothing of the machine that built them, and a
//! bill of what is in them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use crate::image::NAMES;
use tempfile::TempDir;

use crate::PACKAGES;
use crate::build::{Build, build, check_programs};
use crate::error::Error;
use crate::sbom::sbom;

#[test]
fn the_dockerfile_makes_the_same_image() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let text = fs::read_to_string(root.join("Dockerfile")).unwrap();
    let programs = format!("/image/usr/local/bin {}", NAMES.join(" "));
    let lines =
        ["FROM scratch", "ENV PATH=/usr/local/bin", "USER 65534:65534", "--bin image", "sbom.cdx.json", &programs];
    for line in lines {
        assert!(text.contains(line), "{line}");
    }
}

#[test]
fn a_program_that_does_not_start_is_named() {
    let folder = tempfile::tempdir().unwrap();
    for name in NAMES {
        symlink("/bin/true", folder.path().join(name)).unwrap();
    }
    check_programs(folder.path()).unwrap();

    let speaker = folder.path().join("ferrolb-speaker");
    fs::remove_file(&speaker).unwrap();
    symlink("/bin/false", &speaker).unwrap();
    let error = check_programs(folder.path()).unwrap_err().to_string();
    assert!(error.contains("ferrolb-speaker --version failed"), "{error}");
}

/// A small workspace: a program, a library of its own, and paths as a panic would print them.
fn small_workspace() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let write = |path: &str, text: &str| {
        let path = folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    let package = |name: &str| format!("[package]\nname = \"{name}\"\nversion = \"0.1.0\"\nedition = \"2024\"\n");
    write(
        "Cargo.toml",
        "[workspace]\nmembers = [\"part\", \"whole\"]\nresolver = \"3\"\n[profile.release]\nstrip = true\n",
    );
    write(
        "Cargo.lock",
        "version = 4\n[[package]]\nname = \"part\"\nversion = \"0.1.0\"\n\n[[package]]\nname = \"whole\"\nversion = \"0.1.0\"\ndependencies = [\n \"part\",\n]\n",
    );
    write("part/Cargo.toml", &package("part"));
    // Generated files have their full path in the program, as have crates from a registry.
    let script = "fn main() {\n    let path = std::env::var(\"OUT_DIR\").unwrap() + \"/place.rs\";\n    \
        std::fs::write(path, \"pub fn place() -> &'static str { file!() }\").unwrap();\n}\n";
    write("part/build.rs", script);
    write("part/src/lib.rs", "include!(concat!(env!(\"OUT_DIR\"), \"/place.rs\"));");
    write("whole/Cargo.toml", &format!("{}[dependencies]\npart = {{ path = \"../part\" }}\n", package("whole")));
    let main = "fn main() {\n    println!(\"{} {}\", part::place(), std::panic::Location::caller());\n}\n";
    write("whole/src/main.rs", main);
    folder
}

#[test]
fn programs_are_the_same_wherever_they_are_built_and_need_no_library() {
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let built = [small_workspace(), small_workspace()].map(|workspace| {
        let directory = workspace.path().join("some").join("target");
        let packages = vec!["whole".to_owned()];
        let root = workspace.path().to_owned();
        let folder = build(&Build { root, directory, target: target.clone(), packages }).unwrap();
        let program = folder.join("whole");
        let output = Command::new(&program).output().unwrap();
        let printed = String::from_utf8(output.stdout).unwrap();
        let (generated, written) = printed.trim_end().split_once(' ').unwrap();
        assert!(generated.starts_with("/target/") && generated.ends_with("/out/place.rs"), "{printed}");
        assert!(!written.contains("/tmp"), "{printed}");
        let bytes = fs::read(program).unwrap();
        assert!(!interpreted(&bytes), "it is loaded by another program");
        bytes
    });
    let [one, other] = &built;
    assert!(one == other, "{} and {} bytes", one.len(), other.len());
}

/// Whether an ELF file of 64 bits names a program that loads it (a program header of type `PT_INTERP`).
fn interpreted(elf: &[u8]) -> bool {
    let number =
        |at: usize, length: usize| elf[at..at + length].iter().rev().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    assert_eq!((&elf[..4], elf[4], elf[5]), (&b"\x7fELF"[..], 2, 1), "64 bits, the lowest byte first");
    let (begin, size, count) = (number(32, 8), number(54, 2), number(56, 2));
    (0..count).any(|index| number(begin + index * size, 4) == 3)
}

#[test]
fn the_bill_names_every_crate_that_is_linked_with_licence_and_digest() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let bill = sbom(root, &PACKAGES, "x86_64-unknown-linux-gnu").unwrap();
    let components = bill["components"].as_array().unwrap();
    let refs: Vec<&str> = components.iter().map(|one| one["bom-ref"].as_str().unwrap()).collect();
    assert!(refs.is_sorted() && components.len() > 100, "{}", components.len());
    for component in components {
        assert!(component["licenses"][0]["expression"].is_string(), "{}: no licence", component["name"]);
        let own = component["name"].as_str().unwrap().starts_with("ferrolb-");
        assert_eq!(component["hashes"].is_null(), own, "{}", component["name"]);
    }
    let has = |name: &str| components.iter().any(|component| component["name"] == name);
    assert!(has("ferrolb-gossip") && has("tokio") && has("ring"));
    assert!(!has("proptest") && !has("ferrolb-lab") && !has("tempfile"), "tests are not in the image");
    for dependency in bill["dependencies"].as_array().unwrap() {
        for used in dependency["dependsOn"].as_array().unwrap() {
            assert!(refs.contains(&used.as_str().unwrap()), "{used}");
        }
    }
    assert!(matches!(sbom(root, &["nothing"], "x86_64-unknown-linux-gnu"), Err(Error::NoPackage(_))));
}
