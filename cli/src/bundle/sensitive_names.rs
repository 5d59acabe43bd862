//! Names of fields, flags and variables whose values are secrets.

/// Substrings of sensitive names, in lower case and without separators.
const PARTS: [&str; 13] = [
    "password",
    "passwd",
    "passphrase",
    "privatekey",
    "secretkey",
    "apikey",
    "accesskey",
    "authorization",
    "credential",
    "keydata",
    "tlskey",
    "encryptionkey",
    "sharedkey",
];
/// Suffixes of sensitive names.
const SUFFIXES: [&str; 4] = ["token", "secret", "psk", "bearer"];
/// Complete sensitive names.
const NAMES: [&str; 5] = ["keys", "pass", "pwd", "auth", "cookie"];
/// Suffixes of names whose values only describe a secret, such as its path or type.
const DESCRIPTIVE_SUFFIXES: [&str; 14] = [
    "ref",
    "name",
    "path",
    "file",
    "dir",
    "namespace",
    "mode",
    "type",
    "seconds",
    "secrets",
    "passwordsecret",
    "count",
    "total",
    "policy",
];

/// Whether the value of a field, flag or variable with this name is a secret.
pub(super) fn is_sensitive(name: &str) -> bool {
    let plain: String = name.chars().filter(char::is_ascii_alphanumeric).map(|c| c.to_ascii_lowercase()).collect();
    if DESCRIPTIVE_SUFFIXES.iter().any(|end| plain.ends_with(end)) {
        return false;
    }
    PARTS.iter().any(|part| plain.contains(part))
        || SUFFIXES.iter().any(|end| plain.ends_with(end))
        || NAMES.contains(&plain.as_str())
        || is_misspelt_password(name)
}

/// Whether the last word of a name is `password` with up to two typing errors. Such an error is a likely reason for a bundle.
fn is_misspelt_password(name: &str) -> bool {
    let word = name.rsplit(['.', '-', '_']).next().unwrap_or(name);
    (6..=10).contains(&word.len()) && strsim::osa_distance(&word.to_ascii_lowercase(), "password") <= 2
}

/// Whether an annotation holds the key by which Services share an address, here or with another load balancer.
pub(super) fn is_sharing_key(name: &str) -> bool {
    name.ends_with("allow-shared-ip") || name.ends_with("sharing-key")
}

/// Whether the value may have several words, as passwords do.
pub(super) fn is_password(name: &str) -> bool {
    let plain = name.to_ascii_lowercase();
    plain.contains("pass") || plain.ends_with("pwd") || is_misspelt_password(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_secrets_differ_from_names_that_describe_them() {
        for secret in [
            "password",
            "Password",
            "bgp-password",
            "DB_PASSWORD",
            "token",
            "accessToken",
            "client-key-data",
            "api_key",
            "METALLB_ML_SECRET_KEY",
            "secretkey",
            "keys",
            "Authorization",
            "clientSecret",
            "spec.password",
            "tls.key",
            "spec.pasword",
            "Passwrod",
        ] {
            assert!(is_sensitive(secret), "{secret}");
        }
        for harmless in [
            "passwordSecret",
            "secretName",
            "secretKeyRef",
            "imagePullSecrets",
            "tokenPath",
            "password_file",
            "name",
            "tokenExpirationSeconds",
            "ml-secret-key-path",
            "gossip-key-file",
            "key",
            "tokenType",
            "endpoints",
            "passive",
            "passed",
        ] {
            assert!(!is_sensitive(harmless), "{harmless}");
        }
    }
}
