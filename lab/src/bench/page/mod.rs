//! `lab bench-page`: runs the benches and copies the [tables](crate::table) that they print into `docs/benchmarks.md`.

mod conditions;
mod parts;
mod text;

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use clap::builder::PossibleValuesParser;

use self::parts::{PARTS, Part};
use self::text::Page;
use crate::error::{Error, system};
use crate::report::Report;
use crate::{binaries, clock};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/benchmarks.md");

/// The flags of `lab bench-page`.
#[derive(Debug, clap::Args)]
pub(crate) struct PageOptions {
    /// Parts to measure; default: all.
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(PARTS.iter().map(|part| part.name)))]
    parts: Vec<String>,
    /// The page to update; default: docs/benchmarks.md.
    #[arg(long, value_name = "FILE", default_value = PAGE, hide_default_value = true)]
    page: PathBuf,
}

/// Runs the parts, and saves the page after each. Returns whether every part printed its tables and met its targets.
pub(crate) fn write_page(options: &PageOptions) -> Result<bool, Error> {
    if cfg!(debug_assertions) {
        return Err(Error::Refused { reason: "a debug build does not write figures: run `make bench`".to_owned() });
    }

    let mut parts: Vec<&Part> = PARTS.iter().collect();
    if !options.parts.is_empty() {
        parts.retain(|part| options.parts.iter().any(|name| name == part.name));
    }

    let folder = binaries::ferrolb()?.with_file_name("");
    let text = fs::read_to_string(&options.page).map_err(system(format!("read {}", options.page.display())))?;
    let mut page = Page::begin(text, &parts, &conditions::describe(&folder)?)?;
    save(&page, &options.page)?;

    let mut report = Report::new();
    for part in parts {
        report.step(&format!("Part {}: {}", part.name, part.command))?;
        let began = clock::now();
        let (status, output) = run(&folder, part).map_err(system(format!("run `{}`", part.command)))?;

        // A figure that misses its target is published like any other.
        let is_complete = page.fill(part, &output)?;
        save(&page, &options.page)?;

        let result = if is_complete { "written" } else { "not measured" };
        let seen = format!("{result} ({} s, {status})", began.elapsed().as_secs());
        report.check(part.name, seen, is_complete && status.success())?;
    }
    report.summary()
}

fn save(page: &Page, path: &Path) -> Result<(), Error> {
    fs::write(path, &page.text).map_err(system(format!("write {}", path.display())))
}

/// Runs a part's command. Its output is both shown and returned.
fn run(folder: &Path, part: &Part) -> io::Result<(ExitStatus, String)> {
    let mut words = part.command.split(' ');
    let mut command = Command::new(folder.join(words.next().unwrap_or_default()));
    let mut child = command.args(words).stdout(Stdio::piped()).spawn()?;

    let mut output = String::new();
    if let Some(stdout) = child.stdout.take() {
        for line in BufReader::new(stdout).lines() {
            let line = line? + "\n";
            io::stdout().write_all(line.as_bytes())?;
            output.push_str(&line);
        }
    }
    Ok((child.wait()?, output))
}
