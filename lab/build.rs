//! Links `lab` to a fixed address. Tests start it twice for each command on a host, and relocating it took most of that time.

fn main() {
    println!("cargo::rustc-link-arg-bins=-no-pie");
    println!("cargo::rerun-if-changed=build.rs");
}
