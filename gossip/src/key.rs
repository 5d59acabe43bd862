//! Gossip encryption keys.

use std::fmt;
use std::time::Duration;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use crate::crypto;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Gossip encryption key: 32 random bytes, the same on every node. Never printed, neither whole nor in part.
#[derive(Clone, PartialEq, Eq)]
pub struct Key([u8; Key::LEN]);

/// Gossip encryption keys of a node: the first one encrypts, all of them decrypt.
///
/// To replace a key without a restart, take all nodes through these key rings, and start each step only when the
/// previous one has reached all of them: old; old, new; new, old; new.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyRing {
    keys: Vec<Key>,
}

/// Reason why a text is not a key. Contains nothing of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text holds nothing but white space.
    #[error("the key is empty; expected base64 of 32 bytes, for example from `head -c 32 /dev/urandom | base64`")]
    Empty,
    /// The text is not base64 in the standard alphabet (RFC 4648 section 4).
    #[error("the key is not base64; expected base64 of 32 bytes, for example from `head -c 32 /dev/urandom | base64`")]
    NotBase64,
    /// The text has a zero byte.
    #[error("the key has a zero byte, as UTF-16 without a byte order mark has; save it as base64 in UTF-8")]
    ZeroByte,
    /// The decoded key has another length.
    #[error(
        "the key has {found} bytes after base64 decoding; expected 32, for example from `head -c 32 /dev/urandom | base64`"
    )]
    Length {
        /// Length in bytes that was found.
        found: usize,
    },
    /// A secret to derive a key from is too short to be safe against guessing.
    #[error("the secret has {found} bytes; at least {} are needed", Key::MIN_SECRET_LEN)]
    SecretTooShort {
        /// Length in bytes that was found.
        found: usize,
    },
}

/// Reason why a text is not a key ring. Contains nothing of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyRingError {
    /// The text contains no key.
    #[error("there is no key; expected base64 of 32 bytes, for example from `head -c 32 /dev/urandom | base64`")]
    Empty,
    /// The text contains more than [`KeyRing::MAX`] keys.
    #[error("there are more than {} keys", KeyRing::MAX)]
    TooMany,
    /// A line is not a key.
    #[error("line {line}")]
    Line {
        /// Number of the line, from 1.
        line: usize,
        /// Reason why the line is not a key.
        #[source]
        source: KeyError,
    },
}

// === impl Key ===

impl Key {
    /// Length in bytes.
    pub const LEN: usize = 32;

    /// Shortest secret that [`Key::derive`] takes, in bytes.
    pub const MIN_SECRET_LEN: usize = 16;

    /// A key of these bytes.
    pub const fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        Self(bytes)
    }

    /// Parses base64 of 32 bytes, padding optional, white space around it ignored.
    ///
    /// # Errors
    /// When the text is empty, not base64 or of another length.
    pub fn from_base64(text: &str) -> Result<Self, KeyError> {
        let text = text.trim();
        if text.is_empty() {
            return Err(KeyError::Empty);
        }
        if text.contains('\0') {
            return Err(KeyError::ZeroByte);
        }
        let Ok(bytes) = BASE64.decode(text) else { return Err(KeyError::NotBase64) };
        let found = bytes.len();
        <[u8; Self::LEN]>::try_from(bytes).map(Self).or(Err(KeyError::Length { found }))
    }

    /// Derives a key from a random secret of another form or length by HKDF-SHA256 (RFC 5869), for example from the
    /// memberlist secret of a `MetalLB` installation.
    ///
    /// The secret must be random: HKDF does not slow down guessing.
    ///
    /// # Errors
    /// When the secret is shorter than [`Key::MIN_SECRET_LEN`].
    pub fn derive(secret: &[u8]) -> Result<Self, KeyError> {
        if secret.len() < Self::MIN_SECRET_LEN {
            return Err(KeyError::SecretTooShort { found: secret.len() });
        }
        Ok(Self(crypto::derive(secret, b"", &[b"ferrolb-gossip/1 stretched key"])))
    }

    pub(crate) const fn as_bytes(&self) -> &[u8; Self::LEN] {
        &self.0
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(redacted)")
    }
}

// === impl KeyRing ===

impl KeyRing {
    /// Maximum number of keys in a ring.
    pub const MAX: usize = 8;

    /// Duration of each of the two steps of a key rotation: longer than a new ring needs to reach all nodes. Kubelets
    /// deliver a Secret within a minute or two.
    pub const STEP: Duration = Duration::from_secs(120);

    /// A ring of these keys, the first of which encrypts.
    ///
    /// # Errors
    /// When there are none or more than [`KeyRing::MAX`].
    pub fn new(keys: Vec<Key>) -> Result<Self, KeyRingError> {
        match keys.len() {
            0 => Err(KeyRingError::Empty),
            1..=Self::MAX => Ok(Self { keys }),
            _ => Err(KeyRingError::TooMany),
        }
    }

    /// Parses the content of a key file: one base64 key of 32 bytes per line. Empty lines and lines that begin with `#`
    /// are ignored.
    ///
    /// # Errors
    /// When another line is not a key, or there are no keys or too many.
    pub fn from_lines(text: &str) -> Result<Self, KeyRingError> {
        let keys = (1..)
            .zip(text.lines().map(str::trim))
            .filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
            .map(|(line, text)| Key::from_base64(text).map_err(|source| KeyRingError::Line { line, source }))
            .collect::<Result<_, _>>()?;
        Self::new(keys)
    }

    /// Number of keys, at least 1.
    #[expect(clippy::len_without_is_empty, reason = "a ring is never empty")]
    pub const fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether the ring contains the key with which `other` encrypts.
    pub fn contains_primary_of(&self, other: &Self) -> bool {
        other.keys.first().is_none_or(|first| self.keys.contains(first))
    }

    /// A ring with only the key that encrypts.
    pub(crate) fn first(&self) -> Self {
        Self { keys: self.keys.iter().take(1).cloned().collect() }
    }

    /// Appends the keys of `other` that this ring lacks, up to twice [`KeyRing::MAX`] keys in all.
    pub(crate) fn with(mut self, other: &Self) -> Self {
        let missing: Vec<Key> = other.keys.iter().filter(|key| !self.keys.contains(key)).cloned().collect();
        self.keys.extend(missing);
        self.keys.truncate(2 * Self::MAX);
        self
    }

    /// The keys, first the one that encrypts.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter()
    }
}

impl From<Key> for KeyRing {
    fn from(key: Key) -> Self {
        Self { keys: vec![key] }
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyRing({} keys, redacted)", self.keys.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    const TWO: &str = "/wECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";

    #[test]
    fn a_key_file_with_or_without_padding_and_newline_is_read() {
        for text in [ONE.to_owned(), format!("{ONE}\n"), format!("  {}\r\n", ONE.trim_end_matches('='))] {
            let key = Key::from_base64(&text).unwrap();
            assert_eq!(key.as_bytes()[..3], [0, 1, 2]);
            assert_eq!(key.as_bytes()[31], 31);
        }
    }

    #[test]
    fn errors_and_debug_show_nothing_of_the_text() {
        assert_eq!(Key::from_base64(" \n").unwrap_err(), KeyError::Empty);
        assert_eq!(Key::from_base64("hunter2!").unwrap_err(), KeyError::NotBase64);
        assert_eq!(Key::from_base64("aHVudGVyMg==").unwrap_err(), KeyError::Length { found: 7 });
        assert!(!Key::from_base64("hunter2!").unwrap_err().to_string().contains("hunter"));
        let key = Key::from_base64(ONE).unwrap();
        assert_eq!(format!("{key:?}"), "Key(redacted)");
    }

    #[test]
    fn derivation_is_deterministic_and_refuses_short_secrets() {
        let long = [7_u8; 128];
        assert_eq!(Key::derive(&long).unwrap().as_bytes(), Key::derive(&long).unwrap().as_bytes());
        assert_ne!(Key::derive(&long).unwrap().as_bytes(), Key::derive(&[8; 128]).unwrap().as_bytes());
        assert_eq!(Key::derive(b"short").unwrap_err(), KeyError::SecretTooShort { found: 5 });
    }

    #[test]
    fn a_key_file_has_one_key_a_line_and_the_first_encrypts() {
        let ring = KeyRing::from_lines(&format!("# since May\n{TWO}\n\n  {ONE}\r\n")).unwrap();
        let first: Vec<u8> = ring.iter().map(|key| key.as_bytes()[0]).collect();
        assert_eq!(first, [0xff, 0]);
        assert_eq!(format!("{ring:?}"), "KeyRing(2 keys, redacted)");
    }

    #[test]
    fn an_invalid_key_is_reported_with_its_line_number() {
        assert_eq!(KeyRing::from_lines("\n# none\n").unwrap_err(), KeyRingError::Empty);
        let error = KeyRing::from_lines(&format!("{ONE}\nhunter2!\n")).unwrap_err();
        assert_eq!(error, KeyRingError::Line { line: 2, source: KeyError::NotBase64 });
        assert_eq!(KeyRing::from_lines(&format!("{ONE}\n").repeat(9)).unwrap_err(), KeyRingError::TooMany);
    }
}
