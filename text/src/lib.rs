//! Text files as people save them, whatever editor, system or web page they come from.
//!
//! | Noun | What it is | From |
//! | --- | --- | --- |
//! | [`read`], [`decode`] | the text of a file in UTF-8 or UTF-16, without byte order marks, with `\n` as line break | YAML 1.2.2, section 5.2 |
//! | [`yaml::documents`], [`yaml::parts`] | values in YAML or JSON, or which line is wrong and why | YAML 1.2.2 |
//! | [`Confusable`] | a character that looks like another one, or is invisible | Unicode Technical Standard 39 |

mod confusable;
mod encoding;
mod excerpt;
mod printable;
pub mod yaml;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

pub use confusable::Confusable;
pub use encoding::{EncodingError, decode, to_utf8};
pub use excerpt::{LONGEST_MESSAGE, excerpt};
pub use printable::{printable, printable_lines};

/// Largest file that is read, in bytes: `kubectl get -o yaml` of 10,000 Services is half as large.
pub const MAX_SIZE: u64 = 32 << 20;

/// Reads a text file.
///
/// # Errors
/// The file cannot be read, is larger than [`MAX_SIZE`], or is not text; the message says what to do.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    let file = File::open(path)?;
    if file.metadata()?.len() > MAX_SIZE {
        return Err(too_large());
    }
    read_from(file)
}

/// Reads a text to its end, as [`read`] does: from a pipe, for example.
///
/// # Errors
/// The same as for [`read`].
pub fn read_from(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    let size = input.take(MAX_SIZE + 1).read_to_end(&mut bytes)?;
    if u64::try_from(size).is_ok_and(|size| size > MAX_SIZE) {
        return Err(too_large());
    }
    decode(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

fn too_large() -> io::Error {
    let message = format!("it is larger than {} MiB; split it into several files", MAX_SIZE >> 20);
    io::Error::new(io::ErrorKind::FileTooLarge, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_beyond_the_limit_is_refused_unread() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(MAX_SIZE + 1).unwrap();
        let error = read(file.path()).unwrap_err();
        assert_eq!((error.kind(), error.to_string().contains("32 MiB")), (io::ErrorKind::FileTooLarge, true));
    }

    #[test]
    fn an_endless_pipe_is_refused() {
        assert_eq!(read_from(io::repeat(b'a')).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
