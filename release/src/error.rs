//! Errors of building a container image.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;

/// Error of building a container image.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A file cannot be read or written.
    #[error("{path}", path = .path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The archive cannot be written.
    #[error(transparent)]
    Archive(#[from] crate::image::Error),
    /// A program cannot be run.
    #[error("cannot run {program}")]
    Run {
        /// The program.
        program: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// A program failed; it has printed the reason.
    #[error("{program} failed: {status}")]
    Failed {
        /// The program.
        program: String,
        /// The exit status.
        status: ExitStatus,
    },
    /// Cargo could not describe the workspace.
    #[error("cargo metadata")]
    Metadata(#[from] Box<cargo_metadata::Error>),
    /// The same source gave two images.
    #[error("the second build differs from the first: {first} and {second}")]
    Different {
        /// Digest of the first image.
        first: String,
        /// Digest of the second image.
        second: String,
    },
    /// Standard output is closed.
    #[error("standard output is gone")]
    Gone,
    /// A package that is to be in the image is not in the workspace.
    #[error("there is no package {0} in the workspace")]
    NoPackage(String),
}

/// An error about this file.
pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Error {
    let path = path.into();
    move |source| Error::File { path, source }
}
