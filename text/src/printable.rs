//! Texts of users and other programs, made safe for a terminal.

/// A text with escape sequences in place of its control characters, line breaks included.
///
/// ```
/// assert_eq!(ferrolb_text::printable("eth\u{1b}[2J\n"), r"eth\u{1b}[2J\n");
/// ```
pub fn printable(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        if c.is_control() { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// The same as [`printable`], but with its line breaks.
pub fn printable_lines(text: &str) -> String {
    text.split('\n').map(printable).collect::<Vec<_>>().join("\n")
}
