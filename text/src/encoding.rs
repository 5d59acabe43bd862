//! Decoding of UTF-8 and UTF-16, detected from the first bytes.

use thiserror::Error;

use crate::Confusable;

/// The byte order mark.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reason why bytes are not text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodingError {
    /// A byte that is invalid in UTF-8 at its position.
    #[error("byte {byte:#04x} at line {line} is not UTF-8{}; save the file as UTF-8", in_windows_1252(*byte))]
    NotUtf8 {
        /// The invalid byte.
        byte: u8,
        /// Line number, starting at 1.
        line: usize,
    },
    /// UTF-16 with an odd length or an unpaired surrogate.
    #[error("it is damaged UTF-16; save it as UTF-8")]
    Utf16,
    /// A NUL character, at this line.
    #[error("it has a zero byte at line {0}: it is damaged or not a text file; save it as UTF-8")]
    Zero(usize),
}

/// The text that the bytes encode: UTF-8 or UTF-16, with or without a byte order mark, with `\n` as line break. Byte order marks at the
/// beginning of a line, which come from concatenated files, are removed too.
///
/// # Errors
/// The bytes have another encoding, or are not text.
pub fn decode(bytes: Vec<u8>) -> Result<String, EncodingError> {
    // The first character of YAML, JSON, PEM and base64 is ASCII, so the position of its zero byte shows the byte order.
    let text = match *bytes {
        [0xff, 0xfe, ..] => utf16(&bytes, u16::from_le_bytes)?,
        [0xfe, 0xff, ..] => utf16(&bytes, u16::from_be_bytes)?,
        [first, 0, second, ..] if first != 0 && second != 0 => utf16(&bytes, u16::from_le_bytes)?,
        [0, first, 0, ..] if first != 0 => utf16(&bytes, u16::from_be_bytes)?,
        _ => String::from_utf8(bytes).map_err(|error| {
            let at = error.utf8_error().valid_up_to();
            let (before, rest) = error.as_bytes().split_at(at);
            EncodingError::NotUtf8 { byte: rest.first().copied().unwrap_or_default(), line: line_after(before) }
        })?,
    };
    if let Some((before, _)) = text.split_once('\0') {
        return Err(EncodingError::Zero(line_after(before.as_bytes())));
    }
    let text = if text.contains('\r') { text.replace("\r\n", "\n").replace('\r', "\n") } else { text };
    let mut text = if text.contains("\n\u{feff}") { text.replace("\n\u{feff}", "\n") } else { text };
    if text.starts_with(BYTE_ORDER_MARK) {
        text.remove(0);
    }
    Ok(text)
}

/// The text of [`decode`] in UTF-8. Bytes that cannot be decoded are returned unchanged, for parsers that report their own error.
pub fn to_utf8(bytes: Vec<u8>) -> Vec<u8> {
    decode(bytes.clone()).map_or(bytes, String::into_bytes)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, EncodingError> {
    let (units, rest) = bytes.as_chunks::<2>();
    if !rest.is_empty() {
        return Err(EncodingError::Utf16);
    }
    let characters = char::decode_utf16(units.iter().map(|bytes| unit(*bytes)));
    characters.collect::<Result<_, _>>().map_err(|_half| EncodingError::Utf16)
}

/// Number of the line at the end of these bytes, starting at 1.
fn line_after(before: &[u8]) -> usize {
    before.split(|byte| *byte == b'\n').count()
}

/// A hint at what the byte means in Windows-1252, the encoding of old Windows editors. That encoding has the characters of Latin-1, and
/// others in the place of control characters.
fn in_windows_1252(byte: u8) -> String {
    const OTHERS: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
    let other = byte.checked_sub(0x80).and_then(|index| OTHERS.chars().nth(index.into()));
    let character = other.unwrap_or_else(|| byte.into());
    match Confusable::of(character) {
        Some(confusable) => format!(" (in Windows-1252 {confusable})"),
        None if character.is_control() => String::new(),
        None => format!(" (in Windows-1252 it is {character})"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn utf16_le(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn utf16_be(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_be_bytes).collect()
    }

    #[test]
    fn a_text_is_the_same_in_every_encoding_of_unicode() {
        let text = "name: lan # Büro\nother: 1\n";
        let marked = format!("\u{feff}{text}");
        let windows = marked.replace('\n', "\r\n");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            windows.as_bytes().to_vec(),
            text.replace('\n', "\r").into_bytes(),
            utf16_le(text),
            utf16_le(&windows),
            utf16_be(text),
            utf16_be(&windows),
        ] {
            assert_eq!(decode(bytes.clone()).as_deref(), Ok(text), "{bytes:?}");
        }
    }

    #[test]
    fn marks_between_joined_files_are_left_out() {
        assert_eq!(decode("\u{feff}a: 1\n\u{feff}---\nb: 1\n".into()).unwrap(), "a: 1\n---\nb: 1\n");
        assert_eq!(decode("a: x\u{feff}\n".into()).unwrap(), "a: x\u{feff}\n");
    }

    #[test]
    fn other_encodings_are_refused_with_the_line_and_the_remedy() {
        let refused = |bytes: &[u8]| decode(bytes.to_vec()).unwrap_err().to_string();
        let dash = refused(b"a: 1\nb: 1\x962\n");
        assert_eq!(
            dash,
            "byte 0x96 at line 2 is not UTF-8 (in Windows-1252 U+2013, en dash: write a hyphen); save the file as UTF-8"
        );
        assert!(refused(b"# B\xfcro\n").contains("(in Windows-1252 it is ü)"), "{}", refused(b"# B\xfcro\n"));
        assert!(refused(b"\xff\xfea\0b").contains("UTF-16"));
        assert!(refused(&[0; 100]).contains("zero byte at line 1"));
        // UTF-32, which no editor saves by itself.
        assert!(refused(b"a\0\0\0b\0\0\0").contains("zero byte"));
    }

    proptest! {
        #[test]
        fn text_without_marks_comes_back_whole(text in "[a-z][^\0\r\u{feff}]{1,40}") {
            for bytes in [text.clone().into_bytes(), utf16_le(&format!("\u{feff}{text}")), utf16_be(&format!("\u{feff}{text}"))] {
                prop_assert_eq!(decode(bytes).unwrap(), text.clone());
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..80)) {
            if let Ok(text) = decode(bytes) {
                let unwanted = ['\0', '\r'];
                prop_assert!(!text.contains(unwanted));
            }
        }
    }
}
