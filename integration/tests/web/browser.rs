//! Chromium, driven by the W3C WebDriver protocol.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "a helper of tests may fail the test")]

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use ferrolb_lab::skip;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;

/// More than any wait needs on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);
const AXE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../cli/node_modules/axe-core/axe.min.js");
/// Chromium must not contact any other host.
const FLAGS: [&str; 7] = [
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--no-proxy-server",
    "--disable-component-update",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
];
pub(crate) const TAB: &str = "\u{e004}";
pub(crate) const ENTER: &str = "\u{e007}";

pub(crate) struct Browser {
    driver: Child,
    session: String,
    /// The lab in whose switch the browser runs; `None`: it runs on this machine's loopback.
    lab: Option<String>,
    _profile: TempDir,
}

/// Polls until `read` returns a text that `is_wanted` accepts.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "a browser is polled in real time")]
pub(crate) fn wait(read: impl Fn() -> String, is_wanted: impl Fn(&str) -> bool) -> String {
    let begin = Instant::now();
    loop {
        let text = read();
        if is_wanted(&text) {
            return text;
        }
        assert!(begin.elapsed() < DEADLINE, "still: {text}");
        std::thread::sleep(ferrolb_lab::polling_interval(begin.elapsed()));
    }
}

fn command(lab: Option<&str>, program: &str) -> Command {
    let Some(lab) = lab else { return Command::new(program) };
    let mut command = Command::new(ferrolb_lab::program().unwrap());
    command.args(["--name", lab, "exec", "switch", "--", program]);
    command
}

impl Browser {
    /// `None`, with the reason printed, where the machine lacks a part.
    pub(crate) fn start() -> Option<Self> {
        Self::start_in(None)
    }

    /// With the name of a cluster's lab, the browser runs beside its kubectl.
    pub(crate) fn start_in(lab: Option<&str>) -> Option<Self> {
        if !Path::new(AXE).exists() || Command::new("chromedriver").arg("--version").output().is_err() {
            skip("Chromium or axe-core is missing (lab/setup.sh browser; make node-modules)");
            return None;
        }

        let profile = tempfile::tempdir().unwrap();
        let mut command = command(lab, "chromedriver");
        command.arg("--port=0").env("TMPDIR", profile.path()).process_group(0).stdout(Stdio::piped());
        let mut browser = Self {
            driver: command.spawn().unwrap(),
            session: String::new(),
            lab: lab.map(str::to_owned),
            _profile: profile,
        };
        let mut lines = BufReader::new(browser.driver.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let started = lines.find(|line| line.contains("started successfully on port")).unwrap();
        let port = started.rsplit(' ').next().unwrap().trim_end_matches('.');

        browser.session = format!("http://127.0.0.1:{port}");
        let capabilities = json!({
            "goog:chromeOptions": {"args": FLAGS}, "goog:loggingPrefs": {"browser": "WARNING"}, "timeouts": {"script": DEADLINE.as_millis()},
        });
        let session = browser.post("session", &json!({"capabilities": {"alwaysMatch": capabilities}}));
        browser.session = format!("{}/session/{}", browser.session, session["sessionId"].as_str().unwrap());
        browser.resize(1440, 900);
        Some(browser)
    }

    fn try_post(&self, path: &str, body: &Value) -> Value {
        let mut curl = command(self.lab.as_deref(), "curl");
        curl.args(["--silent", "--noproxy", "*", "--max-time", "300", "--json", "@-"])
            .arg(format!("{}/{path}", self.session));
        let mut curl = curl.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        curl.stdin.take().unwrap().write_all(body.to_string().as_bytes()).unwrap();
        serde_json::from_slice::<Value>(&curl.wait_with_output().unwrap().stdout).unwrap()["value"].take()
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let value = self.try_post(path, body);
        assert!(value["error"].is_null(), "{path}: {}", value["message"]);
        value
    }

    pub(crate) fn devtools(&self, command: &str, parameters: &Value) -> Value {
        self.post("goog/cdp/execute", &json!({"cmd": command, "params": parameters}))
    }

    pub(crate) fn open(&self, url: &str) {
        self.post("url", &json!({"url": url}));
    }

    pub(crate) fn evaluate(&self, expression: &str) -> Value {
        self.post("execute/sync", &json!({"script": format!("return {expression}"), "args": []}))
    }

    /// The text of all elements of a CSS selector, one in each line; empty while the browser changes the page.
    pub(crate) fn text(&self, selector: &str) -> String {
        let script = "return [...document.querySelectorAll(arguments[0])].map(it => it.textContent.trim()).join('\\n')";
        self.try_post("execute/sync", &json!({"script": script, "args": [selector]}))
            .as_str()
            .unwrap_or_default()
            .to_owned()
    }

    /// Waits until elements contain a text, without loading the page again.
    #[track_caller]
    pub(crate) fn shows(&self, selector: &str, wanted: &str) -> String {
        wait(|| self.text(selector), |text| text.contains(wanted))
    }

    /// Follows the first link of a selector, once there is one.
    #[track_caller]
    pub(crate) fn follow(&self, selector: &str) {
        let read =
            || self.evaluate(&format!("document.querySelector({selector:?})?.href ?? ''")).as_str().unwrap().to_owned();
        self.open(&wait(read, |url| !url.is_empty()));
    }

    /// Clicks a link to a URL on another site.
    pub(crate) fn follow_from_elsewhere(&self, url: &str) {
        self.open(&format!("data:text/html,<a href='{url}'>link</a>"));
        self.evaluate("document.links[0].click()");
    }

    pub(crate) fn press(&self, keys: &str) {
        let strokes = keys.chars().flat_map(|key| ["keyDown", "keyUp"].map(|kind| json!({"type": kind, "value": key})));
        self.post(
            "actions",
            &json!({"actions": [{"type": "key", "id": "keyboard", "actions": strokes.collect::<Value>()}]}),
        );
    }

    pub(crate) fn resize(&self, width: u32, height: u32) {
        let metrics = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.devtools("Emulation.setDeviceMetricsOverride", &metrics);
    }

    /// Checks that nothing lies beside a screen of 390 pixels.
    #[track_caller]
    pub(crate) fn fits_a_phone(&self) {
        self.fits(390);
    }

    /// Checks that nothing lies beside a screen of a width.
    #[track_caller]
    pub(crate) fn fits(&self, pixels: u32) {
        let size = self.evaluate("[innerWidth, innerHeight]");
        let (width, height) = serde_json::from_value(size).unwrap();
        self.resize(pixels, 844);

        let too_wide = "[...document.querySelectorAll('html, .scroll')].filter(it => it.scrollWidth > it.clientWidth)";
        assert_eq!(self.evaluate(&format!("{too_wide}.map(it => it.ariaLabel)")), json!([]));
        self.resize(width, height);
    }

    /// Checks the console, and the page with axe-core in both colour schemes. Leaves pictures in `target/tmp`.
    #[track_caller]
    pub(crate) fn audit(&self, name: &str) {
        assert_eq!(self.post("se/log", &json!({"type": "browser"})), json!([]), "{name}: errors or CSP reports");
        assert_eq!(self.evaluate("document.documentElement.scrollWidth <= innerWidth"), true, "{name} is too wide");

        // axe-core reads the page in several steps, so the page must not change meanwhile.
        self.evaluate("void Object.defineProperty(document, 'hidden', {value: true, configurable: true})");
        self.post("execute/sync", &json!({"script": std::fs::read_to_string(AXE).unwrap(), "args": []}));
        for scheme in ["dark", "light"] {
            self.devtools(
                "Emulation.setEmulatedMedia",
                &json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
            );
            let picture = self.devtools("Page.captureScreenshot", &json!({}));
            let path = format!("{}/web-{name}-{scheme}.png", env!("CARGO_TARGET_TMPDIR"));
            std::fs::write(path, BASE64_STANDARD.decode(picture["data"].as_str().unwrap()).unwrap()).unwrap();

            let findings = self.evaluate(
                "axe.run({preload: false, resultTypes: ['violations']}).then(result => result.violations
                    .filter(it => ['serious', 'critical'].includes(it.impact))
                    .map(it => [it.id, it.nodes[0].html, it.nodes[0].failureSummary]))",
            );
            assert_eq!(findings, json!([]), "{name}, {scheme}");
        }
        self.evaluate("delete document.hidden");
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        killpg(Pid::from_raw(self.driver.id().cast_signed()), Signal::SIGKILL).ok();
        drop(self.driver.wait());
    }
}
