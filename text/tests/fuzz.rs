//! Mutated files: nothing panics, and valid JSON has the same value when it is parsed as YAML.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::time::{Duration, Instant};

use ferrolb_text::{decode, yaml};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;

const CORPUS: [&str; 4] = [
    "apiVersion: v1\nkind: List\nitems:\n- {a: [1, 'b'], c: \"d\\n\"}\n- &x e: |\n    f\n  g: *x\n",
    "{\"a\": {\"b\": [null, true, 1.5, \"–\"]}}",
    "\u{feff}# comment\r\n---\r\na: >-\r\n  b\r\n  c\r\n---\r\n",
    "a:\n\t- b\n\u{a0}c: “d”\n```\n",
];
/// Fragments that change the meaning of the text around them.
const PARTS: [&str; 16] =
    ["\n", "\t", "  ", "- ", ": ", "[", "]", "{", "}", "&x ", "*x", "|\n", "---\n", "\u{a0}", "\u{feff}", "!!int "];

fn mutated(random: &mut StdRng) -> Vec<u8> {
    let text = CORPUS[random.random_range(0..CORPUS.len())];
    let mut bytes: Vec<u8> = match random.random_range(0..4) {
        0 => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ => text.into(),
    };
    for _ in 0..random.random_range(0..6) {
        let at = random.random_range(0..=bytes.len());
        match random.random_range(0..4) {
            0 => bytes.truncate(at),
            1 => bytes.insert(at, random.random()),
            _ => drop(bytes.splice(at..at, PARTS[random.random_range(0..PARTS.len())].bytes())),
        }
    }
    bytes
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// The same value with 0 for each -0, which is a number of its own in JSON alone.
fn without_negative_zeros(value: Value) -> Value {
    match value {
        Value::Number(number) if number.as_f64() == Some(0.0) => 0.into(),
        Value::Array(list) => list.into_iter().map(without_negative_zeros).collect(),
        Value::Object(map) => map.into_iter().map(|(key, value)| (key, without_negative_zeros(value))).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "how long to run")]
fn mutated_files_never_panic_and_json_parses_as_yaml() {
    let seed = number("SEED").unwrap_or(1);
    let until = number("FUZZ_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let iterations = if until.is_some() { u64::MAX } else { number("FUZZ_ITERATIONS").unwrap_or(20_000) };
    println!("SEED={seed}");
    let mut random = StdRng::seed_from_u64(seed);
    let mut read = 0;
    for _ in 0..iterations {
        if until.is_some_and(|until| Instant::now() >= until) {
            break;
        }
        let Ok(text) = decode(mutated(&mut random)) else { continue };
        read += yaml::documents(&text).take_while(Result::is_ok).count();
        if let (Ok(json), Ok(yaml)) = (serde_json::from_str::<Value>(&text), yaml::document(&text)) {
            assert_eq!(without_negative_zeros(json), without_negative_zeros(yaml), "{text}");
        }
    }
    assert!(read > 0);
}
