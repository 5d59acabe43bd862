//! A running `ferrolb web`.

#![expect(clippy::unwrap_used, reason = "a helper of tests may fail the test")]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ferrolb_lab::Lab;

pub(crate) struct Site {
    process: Child,
    /// With the key.
    pub(crate) url: String,
}

impl Site {
    pub(crate) fn of_lab(lab: &Lab) -> Self {
        Self::start(Command::new(ferrolb_lab::program().unwrap()).args(["--name", lab.name(), "web"]))
    }

    /// `flag` is `--socket` or `--bundle`.
    pub(crate) fn of(flag: &str, path: &Path) -> Self {
        Self::start(
            Command::new(ferrolb_lab::program().unwrap().with_file_name("ferrolb")).args(["web", flag]).arg(path),
        )
    }

    pub(crate) fn start(command: &mut Command) -> Self {
        let mut site = Self { process: command.stdout(Stdio::piped()).spawn().unwrap(), url: String::new() };
        site.url = BufReader::new(site.process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        site
    }

    /// The URL of a path, without the key.
    pub(crate) fn at(&self, path: &str) -> String {
        self.url.split_once("/?").unwrap().0.to_owned() + path
    }

    pub(crate) fn resident_pages(&self) -> u64 {
        let statm = std::fs::read_to_string(format!("/proc/{}/statm", self.process.id())).unwrap();
        statm.split(' ').nth(1).unwrap().parse().unwrap()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
