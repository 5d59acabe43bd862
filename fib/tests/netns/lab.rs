//! A network namespace whose tables are followed.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::File;
use std::io::Write as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ferrolb_fib::driver::{follow_gateways, follow_links, follow_other_routes};
use ferrolb_fib::links::Links;
use ferrolb_fib::routes::{Gateway, OtherRoute};
use nix::sched::{CloneFlags, setns};
use tokio::sync::watch;
use tokio::time;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::namespaces;

/// Long enough for any machine, and shorter than the interval at which everything is listed anew anyhow.
const DEADLINE: Duration = Duration::from_secs(45);

/// A network namespace, removed when dropped, and the tasks that follow its tables.
pub(crate) struct Lab {
    namespace: String,
    tracker: TaskTracker,
    cancel: CancellationToken,
}

impl Lab {
    fn new() -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let namespace = format!("fib-{}-{number}", std::process::id());
        let lab = Self { namespace, tracker: TaskTracker::new(), cancel: CancellationToken::new() };
        let status = Command::new("ip").args(["netns", "add", &lab.namespace]).status().expect("iproute2 is installed");
        assert!(status.success(), "a namespace is made");
        lab
    }

    /// `ip` in this namespace.
    pub(crate) fn ip(&self, arguments: &str) {
        self.output(arguments);
    }

    /// What `ip` prints in this namespace.
    pub(crate) fn output(&self, arguments: &str) -> String {
        self.try_ip(arguments).unwrap_or_else(|error| panic!("ip {arguments}: {error}"))
    }

    /// What `ip` prints in this namespace; otherwise its error.
    pub(crate) fn try_ip(&self, arguments: &str) -> Result<String, String> {
        let output = Command::new("ip").args(["-n", &self.namespace]).args(arguments.split_whitespace()).output();
        let output = output.expect("iproute2 is installed");
        let text = |octets: &[u8]| String::from_utf8_lossy(octets).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    /// Many commands of `ip` at once.
    pub(crate) fn batch(&self, commands: &str) {
        let child = Command::new("ip").args(["-n", &self.namespace, "-batch", "-"]).stdin(Stdio::piped()).spawn();
        let mut child = child.expect("iproute2 is installed");
        child.stdin.take().expect("piped").write_all(commands.as_bytes()).expect("ip reads");
        assert!(child.wait().expect("ip ends").success());
    }

    /// The default gateways, followed from now on.
    pub(crate) fn gateways(&self) -> Watcher<Vec<Gateway>> {
        Watcher(follow_gateways(&self.tracker, self.cancel.clone()))
    }

    /// The routes of other programs, followed from now on.
    pub(crate) fn other_routes(&self) -> Watcher<BTreeSet<OtherRoute>> {
        Watcher(follow_other_routes(&self.tracker, self.cancel.clone()))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let deleted = Command::new("ip").args(["netns", "del", &self.namespace]).status();
        if !deleted.is_ok_and(|status| status.success()) {
            eprintln!("namespace {} could not be removed", self.namespace);
        }
    }
}

/// A table as it is published.
pub(crate) struct Watcher<T>(watch::Receiver<Arc<T>>);

impl<T: Debug> Watcher<T> {
    /// Waits until `condition` holds.
    pub(crate) async fn see(&mut self, what: &str, condition: impl Fn(&T) -> bool) -> Arc<T> {
        let found = time::timeout(DEADLINE, self.0.wait_for(|table| condition(table))).await;
        let Ok(seen) = found.map(|seen| seen.expect("the task runs").clone()) else {
            panic!("not seen: {what}: {:?}", self.latest());
        };
        seen
    }

    pub(crate) fn latest(&self) -> Arc<T> {
        self.0.borrow().clone()
    }
}

/// Enters a new namespace with this thread, unless namespaces cannot be made. Each test has a thread of its own.
pub(crate) fn enter() -> Option<Lab> {
    if !namespaces::are_permitted() {
        return None;
    }
    let lab = Lab::new();
    let namespace = File::open(format!("/var/run/netns/{}", lab.namespace)).expect("the namespace");
    setns(namespace, CloneFlags::CLONE_NEWNET).expect("entering a namespace");
    Some(lab)
}

/// Runs `test` with a namespace whose links are followed, unless namespaces cannot be made. All tasks are ended after it.
pub(crate) fn run(test: impl AsyncFnOnce(&Lab, Watcher<Links>)) {
    let Some(lab) = enter() else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("an event loop");
    runtime.block_on(async {
        let links = follow_links(&lab.tracker, lab.cancel.clone());
        test(&lab, Watcher(links.clone())).await;
        lab.cancel.cancel();
        lab.tracker.close();
        time::timeout(DEADLINE, lab.tracker.wait()).await.expect("the task ends when it is cancelled");
        assert!(links.has_changed().is_err(), "nothing is published any more");
    });
}
