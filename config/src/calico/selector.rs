//! Calico's selector language: `has(rack) && region in {'a', 'b'}`.

use std::collections::BTreeSet;

use crate::selectors::Labels;

/// Maximum length of a selector, as in Calico's schema.
const MAX_LENGTH: usize = 1024;
/// Maximum nesting of parentheses and negations.
const MAX_DEPTH: usize = 32;

/// A checked selector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CalicoSelector {
    /// `all()`, and `global()`: nodes are in no namespace.
    All,
    /// `has(KEY)`.
    Has(String),
    /// A comparison of the value of a label. A missing label does not match.
    Value(String, Test),
    /// `!`, `!=` and `not in`.
    Not(Box<Self>),
    /// `&&`.
    Every(Vec<Self>),
    /// `||`.
    Any(Vec<Self>),
}

/// A comparison of the value of a label.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Test {
    /// `==` and `in`.
    In(BTreeSet<String>),
    /// `contains`.
    Contains(String),
    /// `starts with`.
    StartsWith(String),
    /// `ends with`.
    EndsWith(String),
}

// === impl CalicoSelector ===

impl CalicoSelector {
    /// Reads a selector.
    ///
    /// # Errors
    /// A syntax error, as a message that names what was expected.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_LENGTH {
            return Err(format!("is longer than {MAX_LENGTH} octets"));
        }
        let mut parser = Parser { rest: text.trim_start(), depth: 0 };
        let selector = parser.any()?;
        if parser.rest.is_empty() { Ok(selector) } else { Err(parser.expected("&&, || or the end")) }
    }

    /// Whether the labels match.
    pub fn matches(&self, labels: &Labels) -> bool {
        match self {
            Self::All => true,
            Self::Has(key) => labels.contains_key(key),
            Self::Value(key, test) => labels.get(key).is_some_and(|value| test.holds(value)),
            Self::Not(selector) => !selector.matches(labels),
            Self::Every(selectors) => selectors.iter().all(|selector| selector.matches(labels)),
            Self::Any(selectors) => selectors.iter().any(|selector| selector.matches(labels)),
        }
    }
}

// === impl Test ===

impl Test {
    fn holds(&self, value: &str) -> bool {
        match self {
            Self::In(values) => values.contains(value),
            Self::Contains(part) => value.contains(part),
            Self::StartsWith(part) => value.starts_with(part),
            Self::EndsWith(part) => value.ends_with(part),
        }
    }
}

/// Reader of a selector. `rest` never begins with white space.
struct Parser<'a> {
    rest: &'a str,
    depth: usize,
}

// === impl Parser ===

impl<'a> Parser<'a> {
    fn expected(&self, what: &str) -> String {
        let at: String = self.rest.chars().take(20).collect();
        if at.is_empty() { format!("ends where {what} is expected") } else { format!("expected {what} before {at:?}") }
    }

    fn skip(&mut self, octets: usize) {
        self.rest = self.rest.get(octets..).unwrap_or_default().trim_start();
    }

    fn take(&mut self, token: &str) -> bool {
        let found = self.rest.starts_with(token);
        if found {
            self.skip(token.len());
        }
        found
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        if self.take(token) { Ok(()) } else { Err(self.expected(token)) }
    }

    fn any(&mut self) -> Result<CalicoSelector, String> {
        self.list("||", CalicoSelector::Any, |parser| parser.list("&&", CalicoSelector::Every, Self::term))
    }

    fn list(
        &mut self,
        between: &str,
        join: impl FnOnce(Vec<CalicoSelector>) -> CalicoSelector,
        item: impl Fn(&mut Self) -> Result<CalicoSelector, String>,
    ) -> Result<CalicoSelector, String> {
        let first = item(self)?;
        let mut all = vec![first];
        while self.take(between) {
            all.push(item(self)?);
        }
        Ok(if all.len() == 1 { all.remove(0) } else { join(all) })
    }

    fn term(&mut self) -> Result<CalicoSelector, String> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(format!("has more than {MAX_DEPTH} nested parentheses and negations"));
        }
        let term = if self.take("!") {
            CalicoSelector::Not(Box::new(self.term()?))
        } else if self.take("(") {
            let inner = self.any()?;
            self.require(")")?;
            inner
        } else {
            self.comparison()?
        };
        self.depth -= 1;
        Ok(term)
    }

    fn comparison(&mut self) -> Result<CalicoSelector, String> {
        let key = self.word();
        if key.is_empty() {
            return Err(self.expected("a label, has(LABEL) or all()"));
        }
        if self.take("(") {
            let selector = match key {
                "all" | "global" => CalicoSelector::All,
                "has" => CalicoSelector::Has(self.word().to_owned()),
                other => return Err(format!("has no function {other:?}; there are has(LABEL), all() and global()")),
            };
            self.require(")")?;
            return Ok(selector);
        }
        let not = |selector| CalicoSelector::Not(Box::new(selector));
        let value = |test| CalicoSelector::Value(key.to_owned(), test);
        Ok(if self.take("==") {
            value(Test::In([self.text()?].into()))
        } else if self.take("!=") {
            not(value(Test::In([self.text()?].into())))
        } else {
            match self.word() {
                "in" => value(Test::In(self.set()?)),
                "not" if self.word() == "in" => not(value(Test::In(self.set()?))),
                "contains" => value(Test::Contains(self.text()?)),
                "starts" if self.word() == "with" => value(Test::StartsWith(self.text()?)),
                "ends" if self.word() == "with" => value(Test::EndsWith(self.text()?)),
                _ => {
                    return Err(format!("expected ==, !=, in, not in, contains, starts with or ends with after {key}"));
                }
            }
        })
    }

    /// A label or keyword; empty: there is none.
    fn word(&mut self) -> &'a str {
        let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '/');
        let end = self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len());
        let word = self.rest.get(..end).unwrap_or_default();
        self.skip(end);
        word
    }

    /// A text in quotes.
    fn text(&mut self) -> Result<String, String> {
        let quoted = |quote: char| {
            let after = self.rest.strip_prefix(quote)?;
            after.split_once(quote).map(|(text, _)| text)
        };
        let text = quoted('\'').or_else(|| quoted('"')).ok_or_else(|| self.expected("a quoted string"))?.to_owned();
        self.skip(text.len() + 2);
        Ok(text)
    }

    fn set(&mut self) -> Result<BTreeSet<String>, String> {
        self.require("{")?;
        let mut values = BTreeSet::new();
        while !self.take("}") {
            if !values.is_empty() {
                self.require(",")?;
            }
            values.insert(self.text()?);
        }
        Ok(values)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn matches(selector: &str, labels: &[(&str, &str)]) -> bool {
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        CalicoSelector::parse(selector).unwrap().matches(&labels)
    }

    #[test]
    fn selectors_mean_what_they_do_for_calico() {
        let labels = [("rack", "r1"), ("calico/rr", ""), ("zone", "eu-1")];
        for (selector, expected) in [
            ("all()", true),
            (" global( ) ", true),
            ("has(rack)", true),
            ("!has(rack)", false),
            ("! has(other)", true),
            ("has(calico/rr)", true),
            ("rack=='r1'", true),
            ("rack == \"r2\"", false),
            ("rack != 'r2'", true),
            ("other != 'x'", true),
            ("other == ''", false),
            ("rack in {'r0', 'r1'}", true),
            ("rack in {}", false),
            ("rack not in {'r1'}", false),
            ("other not in {'r1'}", true),
            ("zone contains 'u-'", true),
            ("zone starts with 'eu'", true),
            ("zone ends with 'eu'", false),
            ("other contains ''", false),
            // && binds more closely than ||.
            ("has(rack) || has(other) && has(other)", true),
            ("(has(rack) || has(other)) && has(other)", false),
            ("!(has(other) || rack == 'r2')", true),
        ] {
            assert_eq!(matches(selector, &labels), expected, "{selector}");
        }
    }

    #[test]
    fn a_syntax_error_names_what_is_expected() {
        for (selector, expected) in [
            ("", "a label"),
            ("rack", "expected =="),
            ("rack = 'a'", "expected =="),
            ("rack == a", "a quoted string"),
            ("rack == 'a", "a quoted string"),
            ("has(rack", "ends where )"),
            ("any()", "there are has"),
            ("has(a) has(b)", "&&, ||"),
            ("rack in {'a' 'b'}", "expected ,"),
            (&"!".repeat(100), "more than 32"),
            (&"a".repeat(2000), "longer than 1024"),
        ] {
            let error = CalicoSelector::parse(selector).unwrap_err();
            assert!(error.contains(expected), "{selector}: {error}");
        }
    }

    /// A selector as text, and whether it matches `{a: x}`.
    fn generated() -> impl Strategy<Value = (String, bool)> {
        let leaf = prop::sample::select(vec![
            ("has(a)", true),
            ("has(b)", false),
            ("a == 'x'", true),
            ("a != 'x'", false),
            ("b not in {'x'}", true),
        ]);
        let leaf = leaf.prop_map(|(text, matches)| (text.to_owned(), matches));
        leaf.prop_recursive(4, 16, 3, |inner| {
            prop_oneof![
                inner.clone().prop_map(|(text, matches)| (format!("!({text})"), !matches)),
                (inner.clone(), inner.clone()).prop_map(|(a, b)| (format!("({}) && ({})", a.0, b.0), a.1 && b.1)),
                (inner.clone(), inner).prop_map(|(a, b)| (format!("({})||({})", a.0, b.0), a.1 || b.1)),
            ]
        })
    }

    proptest! {

        #[test]
        fn any_selector_is_evaluated_as_it_was_put_together((text, expected) in generated()) {
            prop_assert_eq!(matches(&text, &[("a", "x")]), expected, "{}", text);
        }

        #[test]
        fn arbitrary_text_never_panics(text in "[a()!&|='{}, \u{e4}-]{0,40}") {
            drop(CalicoSelector::parse(&text));
        }
    }
}
