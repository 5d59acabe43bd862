//! The manual against what it is about: its links, the commands that it shows, and its tables of events and conditions.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod commands;
mod reference;
mod text;
mod variants;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

/// The folder of the repository.
fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The pages: README and its neighbours, and all of `docs/`.
fn pages() -> Vec<(PathBuf, String)> {
    let files = ["", "docs", "docs/develop"].into_iter().flat_map(|folder| fs::read_dir(root().join(folder)).unwrap());
    let pages = files.map(|file| file.unwrap().path()).filter(|path| path.extension().is_some_and(|it| it == "md"));
    let mut pages: Vec<_> = pages.map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect();
    pages.sort();
    assert!(pages.len() > 20, "{}", pages.len());
    pages
}

/// A page without its blocks of code.
fn prose(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// The anchors of a page, as GitHub makes them of its headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let link = Regex::new(r"\[([^\]]*)\]\([^)]*\)").unwrap();
    let headings = prose(page);
    let headings =
        headings.lines().filter_map(|line| line.strip_prefix('#')).map(|line| line.trim_start_matches('#').trim());
    let anchor = |heading: &str| {
        let heading = link.replace_all(heading, "$1").to_lowercase().replace(' ', "-");
        heading.chars().filter(|letter| letter.is_alphanumeric() || ['-', '_'].contains(letter)).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn links_lead_to_files_and_headings_that_there_are() {
    let link = Regex::new(r"\]\(([^)#\s]*)(?:#([^)\s]+))?\)").unwrap();
    let mut dead = Vec::new();
    for (path, page) in pages() {
        for found in link.captures_iter(&prose(&page)) {
            let (file, anchor) = (&found[1], found.get(2).map(|anchor| anchor.as_str()));
            if file.contains("://") || file.starts_with("mailto:") {
                continue;
            }
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let lives = match anchor {
                None => target.exists(),
                Some(anchor) => fs::read_to_string(&target).is_ok_and(|page| anchors(&page).contains(anchor)),
            };
            if !lives {
                dead.push(format!("{}: {}", path.display(), &found[0]));
            }
        }
    }
    assert!(dead.is_empty(), "{dead:#?}");
}

#[test]
fn the_guide_stays_within_its_budget_of_words() {
    let guide = "bfd bgp cli concepts failures ingress install l2 metallb migration network nodes operations \
                 security services several-networks troubleshooting web";
    let pages = guide.split(' ').map(|page| text::read(&format!("docs/{page}.md")));
    let words: usize = pages.map(|page| page.split_whitespace().count()).sum();
    assert!(words <= 25_000, "{words} words: remove repetition, or move mechanism to the module's comment");
}

#[test]
fn programs_know_the_commands_and_flags_that_are_shown() {
    let folder = ferrolb_lab::program().unwrap();
    let (mut number, mut wrong) = (0, Vec::new());
    for (path, page) in pages() {
        let blocks = page.split("```").skip(1).step_by(2).map(|block| block.replace("\\\n", " "));
        for line in blocks.flat_map(|block| block.lines().map(str::to_owned).collect::<Vec<_>>()) {
            // Without comments, and what follows a redirection or a pipe.
            let command = line.split([';', '|', '>']).next().unwrap().split(" #").next().unwrap();
            let words = command.replace("kubectl ferrolb", "ferrolb").replace("...", "");
            let Some((program, arguments)) =
                words.split_whitespace().collect::<Vec<_>>().split_first().map(|(program, rest)| {
                    (program.to_string(), rest.iter().map(ToString::to_string).collect::<Vec<_>>())
                })
            else {
                continue;
            };
            if !["ferrolb", "ferrolb-speaker", "ferrolb-controller"].contains(&program.as_str()) {
                continue;
            }
            // Words in brackets may be left out, and those in capitals stand for others.
            let arguments = arguments.iter().filter(|word| !word.starts_with('['));
            let output = Command::new(folder.with_file_name(&program)).args(arguments).arg("--help").output().unwrap();
            number += 1;
            if !output.status.success() {
                let error = String::from_utf8_lossy(&output.stderr);
                wrong.push(format!("{}: {command}: {}", path.display(), error.lines().next().unwrap_or_default()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(number > 20, "{number}");
}

#[test]
fn manifests_that_are_shown_are_valid() {
    let ferrolb = ferrolb_lab::program().unwrap().with_file_name("ferrolb");
    let (mut number, mut wrong) = (0, Vec::new());
    for (path, page) in pages() {
        let blocks = page.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix("yaml\n"));
        let is_foreign = |block: &str| {
            ["apiVersion: rbac.", "argoproj.io/", "fluxcd.io/", "GlobalNetworkPolicy"]
                .iter()
                .any(|group| block.contains(group))
        };
        for block in blocks.filter(|block| block.contains("apiVersion:") && !is_foreign(block)) {
            let folder = tempfile::tempdir().unwrap();
            fs::write(folder.path().join("shown.yaml"), block).unwrap();
            let output = Command::new(&ferrolb).arg("validate").arg(folder.path()).output().unwrap();
            let problems = String::from_utf8(output.stderr).unwrap();
            // Blocks may refer to objects of others.
            let problems = problems.lines().filter(|line| line.starts_with("  ") && !line.contains(" of this name"));
            wrong.extend(problems.map(|problem| format!("{}: {problem}", path.display())));
            number += 1;
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(number > 6, "{number}");
}

#[test]
fn each_figure_of_the_readme_is_in_a_measured_row_of_its_product() {
    let readme = text::read("README.md");
    let benchmarks = text::read("docs/benchmarks.md");
    let table = readme.lines().skip_while(|line| !line.starts_with("| Measurement |"));
    let rows: Vec<&str> = table.take_while(|line| line.starts_with('|')).skip(2).collect();
    assert!(rows.len() > 4, "{rows:?}");

    for row in rows {
        for ((product, column), figure) in [("| ferrolb", 2), ("| MetalLB", 3)].into_iter().zip(row.split('|').skip(2))
        {
            // The table of failures has a column for each product, and the others a row.
            let failure = match figure.strip_prefix(" over") {
                Some(time) => format!("{}, did not recover", time.trim_end()),
                None => format!("{figure}("),
            };
            let has_figure = |line: &str| {
                line.contains(product) && line.contains(&format!("|{figure}|"))
                    || line.split('|').nth(column).is_some_and(|cell| cell.starts_with(&failure))
            };
            assert!(benchmarks.lines().any(has_figure), "copy the figures from docs/benchmarks.md: {row}");
        }
    }
}
