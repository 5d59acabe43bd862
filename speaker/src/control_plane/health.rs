//! The readiness of a node's API server, from the answers of its `/readyz`. Uses no clock and no sockets.

use std::time::{Duration, Instant};

use ferrolb_source::kubernetes::readyz::ReadyzResult;

/// Time after which 403 is the server's policy, and no longer a stage of its first start.
const FORBIDDEN_FOR: Duration = Duration::from_secs(60);

/// The state machine.
#[derive(Debug, Clone, Default)]
pub(crate) struct Health {
    pub(crate) is_ready: bool,
    /// Whether the server does not listen or is shutting down.
    pub(crate) is_stopped: bool,
    /// The last failure; empty before the first one.
    pub(crate) failure: String,
    /// Whether the server refuses to say how it is, and counts as ready because it answers.
    pub(crate) is_refused: bool,
    forbidden_since: Option<Instant>,
}

impl Health {
    pub(crate) fn handle(&mut self, now: Instant, check: ReadyzResult) {
        self.forbidden_since = (check == ReadyzResult::Forbidden).then(|| self.forbidden_since.unwrap_or(now));
        let is_policy = self.forbidden_since.is_some_and(|since| since + FORBIDDEN_FOR <= now);
        self.is_refused = check == ReadyzResult::Unauthorized || is_policy;
        self.is_stopped = matches!(check, ReadyzResult::Stopped(_));

        let failure = match check {
            ReadyzResult::Stopped(reason) | ReadyzResult::Failed(reason) => Some(reason),
            ReadyzResult::Forbidden if !is_policy => Some("/readyz answers 403".to_owned()),
            ReadyzResult::Passed | ReadyzResult::Unauthorized | ReadyzResult::Forbidden => None,
        };
        self.is_ready = failure.is_none();
        if let Some(failure) = failure {
            self.failure = failure;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The readiness after each check, one a second: `+` passed, `-` failed, `x` stopped, `1` 401, `3` 403.
    #[expect(clippy::disallowed_methods, reason = "a moment to begin with")]
    fn readiness(checks: &str) -> String {
        let mut now = Instant::now();
        let mut health = Health::default();
        let mut results = String::new();
        for check in checks.chars() {
            let check = match check {
                '+' => ReadyzResult::Passed,
                '-' => ReadyzResult::Failed(String::new()),
                '1' => ReadyzResult::Unauthorized,
                '3' => ReadyzResult::Forbidden,
                _ => ReadyzResult::Stopped(String::new()),
            };
            health.handle(now, check);
            results.push(if health.is_ready { 'R' } else { '.' });
            now += Duration::from_secs(1);
        }
        results
    }

    #[test]
    fn a_server_that_refuses_to_say_how_it_is_counts_as_ready() {
        assert_eq!(readiness("x3-+-1"), "...R.R");
        assert_eq!(readiness(&"3".repeat(61)).find('R'), Some(60));
    }
}
