//! `ferrolb web` in Chromium. The limits on times hold on an idle machine, so only `FERROLB_SOAK=1` enforces them.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]
#![expect(clippy::disallowed_methods, reason = "the page is timed in real time")]

mod access;
mod browser;
mod fleet;
mod in_lab;
mod scale;
mod site;

fn is_soak() -> bool {
    std::env::var_os("FERROLB_SOAK").is_some()
}
