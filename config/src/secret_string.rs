//! Passwords in memory.

use std::fmt;

/// A text that no log, record or error message shows: it prints as `..` and is never serialised.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretString(String);

impl SecretString {
    /// The text.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for SecretString {
    /// Strips trailing line breaks: `echo` and editors add them, and no router accepts one in a password.
    fn from(mut text: String) -> Self {
        text.truncate(text.trim_end_matches(['\r', '\n']).len());
        Self(text)
    }
}

impl fmt::Debug for SecretString {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_break_of_an_editor_is_no_part_of_a_password() {
        for (written, meant) in [("pw\n", "pw"), ("pw\r\n", "pw"), (" p\nw ", " p\nw "), ("\n", "")] {
            assert_eq!(SecretString::from(written.to_owned()).expose(), meant);
        }
    }
}
