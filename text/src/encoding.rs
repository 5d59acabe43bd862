//! Decoding of UTF-8, and of UTF-16 with a byte order mark.

use encoding_rs::{Encoding, UTF_8};
use thiserror::Error;

/// The byte order mark.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reason why bytes are not text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EncodingError {
    /// A byte that is invalid in UTF-8 at its position.
    #[error("byte {byte:#04x} at line {line} is not UTF-8; save the file as UTF-8")]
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
    #[error(
        "it has a zero byte at line {0}: it is UTF-16 without a byte order mark, damaged or not text; save it as UTF-8"
    )]
    Zero(usize),
}

/// The text that the bytes encode: UTF-8, or UTF-16 with a byte order mark, with `\n` as line break. Byte order marks at the
/// beginning of a line, which come from concatenated files, are removed too.
///
/// # Errors
/// The bytes have another encoding, or are not text.
pub fn decode(bytes: Vec<u8>) -> Result<String, EncodingError> {
    let text = match Encoding::for_bom(&bytes) {
        Some((utf16, _)) if utf16 != UTF_8 => {
            utf16.decode_without_bom_handling_and_without_replacement(&bytes).ok_or(EncodingError::Utf16)?.into_owned()
        }
        _ if bytes.contains(&0) => {
            return Err(EncodingError::Zero(line_after(bytes.split(|byte| *byte == 0).next().unwrap_or_default())));
        }
        // In place, since a copy would double the memory that a large file takes.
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

/// Number of the line at the end of these bytes, starting at 1.
fn line_after(before: &[u8]) -> usize {
    before.split(|byte| *byte == b'\n').count()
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
            utf16_le(&windows),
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
        assert_eq!(refused(b"a: 1\nb: 1\x962\n"), "byte 0x96 at line 2 is not UTF-8; save the file as UTF-8");
        for unmarked in [utf16_le("a: 1\n"), utf16_be("a: 1\n"), utf16_be("a: é\n")] {
            assert!(refused(&unmarked).contains("UTF-16 without a byte order mark"));
        }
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
