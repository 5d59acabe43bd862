//! The container image: static programs and nothing else, written without a container engine.
//!
//! ```text
//!   cargo build (static)  ──programs──┐
//!   cargo metadata        ──SBOM──────┼──> layer.tar.gz ──> one archive: OCI layout and `docker save` in one
//!   LICENSE               ────────────┘
//! ```
//!
//! The same source gives the same bytes: files have fixed owners, times and order, and the programs are built with the paths of
//! source and registry remapped ([`build`]).

mod build;
mod cli;
mod error;
mod sbom;

pub use self::build::{Build, build};
pub use self::cli::main;
pub use self::error::Error;
pub use self::sbom::sbom;

/// The packages whose programs are in the image; a program has its package's name, but for the command line tool.
pub const PACKAGES: [&str; 3] = ["ferrolb-cli", "ferrolb-controller", "ferrolb-speaker"];
