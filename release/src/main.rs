//! `image`: builds static programs and writes them as a container image, without a container engine.
//!
//! ```text
//!   cargo build (static)  ──programs──┐
//!   cargo metadata        ──SBOM──────┼──> layer.tar.gz ──> one archive: OCI layout and `docker save` in one
//!   LICENSE               ────────────┘
//! ```
//!
//! The same source gives the same bytes: files have fixed owners, times and order, and the programs are built with the paths of
//! source and registry remapped ([`mod@build`]).

mod build;
mod cli;
mod error;
#[path = "../../lab/src/image.rs"]
pub mod image;
mod sbom;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

/// The packages whose programs are in the image; a program has its package's name, but for the command line tool.
const PACKAGES: [&str; 3] = ["ferrolb-cli", "ferrolb-controller", "ferrolb-speaker"];

fn main() -> ExitCode {
    cli::main()
}
