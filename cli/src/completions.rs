//! `ferrolb completions`: completion scripts for shells, and the program `kubectl_complete-ferrolb` from which kubectl gets completions.

use std::ffi::OsString;
use std::io::Write;

use clap::{Arg, Command, ValueHint};
use clap_complete::{Generator, Shell};

use crate::output::Failure;

/// Name of the program that kubectl runs to complete `kubectl ferrolb`.
pub const KUBECTL_NAME: &str = "kubectl_complete-ferrolb";
/// Last line of the output: no file names (`ShellCompDirectiveNoFileComp` of cobra).
const NO_FILES: &str = ":4";
/// Last line of the output: file names where no word matches (`ShellCompDirectiveDefault` of cobra).
const FILES: &str = ":0";

/// Prints the script that completes `ferrolb` in a shell.
///
/// # Errors
/// Stdout is closed.
pub fn script(shell: Shell, mut command: Command) -> Result<(), Failure> {
    command.set_bin_name("ferrolb");
    command.build();
    let mut text = Vec::new();
    shell.try_generate(&command, &mut text)?;
    std::io::stdout().lock().write_all(&text)?;
    Ok(())
}

/// Prints the completions of the last argument in the format of `kubectl_complete-ferrolb`.
///
/// # Errors
/// Stdout is closed.
pub fn words(command: Command, arguments: impl Iterator<Item = OsString>) -> Result<(), Failure> {
    let arguments: Vec<String> = arguments.map(|argument| argument.to_string_lossy().into_owned()).collect();
    let (mut lines, directive) = candidates(command, &arguments);
    lines.push(directive.to_owned());
    std::io::stdout().lock().write_all((lines.join("\n") + "\n").as_bytes())?;
    Ok(())
}

/// The completions of the last word, each followed by a tab and its help, and the directive that ends the output.
fn candidates(mut command: Command, words: &[String]) -> (Vec<String>, &'static str) {
    command.build();
    let (last, before) = words.split_last().map_or(("", words), |(last, before)| (last.as_str(), before));
    let mut subcommand = &command;
    let mut option: Option<&Arg> = None;
    let mut positionals = 0;
    for word in before {
        if option.take().is_some() {
            continue;
        }
        if word.starts_with('-') {
            option = if word.contains('=') { None } else { flag(subcommand, word) };
        } else if let Some(next) = subcommand.find_subcommand(word) {
            (subcommand, positionals) = (next, 0);
        } else {
            positionals += 1;
        }
    }
    if let Some(argument) = option {
        return values(argument, "", last);
    }
    if let Some((name, value)) = last.split_once('=').filter(|(name, _)| name.starts_with("--")) {
        return flag(subcommand, name)
            .map_or((Vec::new(), NO_FILES), |argument| values(argument, &format!("{name}="), value));
    }
    if last.starts_with('-') {
        let longs = subcommand.get_arguments().filter(|argument| !argument.is_hide_set());
        let line = |argument: &Arg| {
            let word = format!("--{}", argument.get_long()?);
            word.starts_with(last).then(|| with_help(&word, argument.get_help().map(ToString::to_string)))
        };
        return (longs.filter_map(line).collect(), NO_FILES);
    }
    let mut lines: Vec<String> = Vec::new();
    if positionals == 0 {
        let commands = subcommand.get_subcommands().filter(|command| !command.is_hide_set());
        let matching = commands.filter(|command| command.get_name().starts_with(last));
        lines.extend(
            matching.map(|command| with_help(command.get_name(), command.get_about().map(ToString::to_string))),
        );
    }
    match subcommand.get_positionals().nth(positionals) {
        Some(argument) => {
            let (more, directive) = values(argument, "", last);
            lines.extend(more);
            (lines, directive)
        }
        None => (lines, NO_FILES),
    }
}

/// The option with this name; `None`: there is none, or it takes no value.
fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let named = |argument: &&Arg| match word.strip_prefix("--") {
        Some(long) => argument.get_long() == Some(long),
        None => argument.get_short().is_some_and(|short| word.ends_with(short)),
    };
    command.get_arguments().find(named).filter(|argument| argument.get_action().takes_values())
}

/// The possible values of an argument that begin with `last`, each after `prefix`, and the directive that ends the output.
fn values(argument: &Arg, prefix: &str, last: &str) -> (Vec<String>, &'static str) {
    let matching = argument.get_possible_values().into_iter().filter(|value| value.get_name().starts_with(last));
    let lines = matching
        .map(|value| with_help(&format!("{prefix}{}", value.get_name()), value.get_help().map(ToString::to_string)));
    let files = matches!(argument.get_value_hint(), ValueHint::AnyPath | ValueHint::FilePath | ValueHint::DirPath);
    (lines.collect(), if files { FILES } else { NO_FILES })
}

fn with_help(word: &str, help: Option<String>) -> String {
    let help = help.unwrap_or_default();
    let line = help.lines().next().unwrap_or_default();
    if line.is_empty() { word.to_owned() } else { format!("{word}\t{line}") }
}

#[cfg(test)]
mod tests {
    use clap::builder::PossibleValuesParser;

    use super::*;

    fn command() -> Command {
        let output = Arg::new("output").long("output").short('o').global(true);
        Command::new("ferrolb")
            .arg(output.value_parser(PossibleValuesParser::new(["table", "json"])))
            .subcommand(Command::new("status").about("How it is").arg(Arg::new("node").long("node")))
            .subcommand(
                Command::new("validate").arg(Arg::new("path").value_parser(clap::value_parser!(std::path::PathBuf))),
            )
            .subcommand(Command::new("secret").hide(true))
    }

    fn complete(words: &[&str]) -> (Vec<String>, &'static str) {
        candidates(command(), &words.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    fn owned(words: &[&str]) -> Vec<String> {
        words.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn commands_flags_and_values_are_completed() {
        assert_eq!(complete(&["st"]), (owned(&["status\tHow it is"]), NO_FILES));
        assert_eq!(complete(&[]).0.iter().filter(|word| word.starts_with("secret")).count(), 0);
        assert_eq!(complete(&["status", "--n"]), (owned(&["--node"]), NO_FILES));
        assert_eq!(complete(&["status", "--node", ""]), (owned(&[]), NO_FILES));
        assert_eq!(complete(&["status", "-o", "j"]), (owned(&["json"]), NO_FILES));
        assert_eq!(complete(&["--output", "json", "va"]), (owned(&["validate"]), NO_FILES));
        assert_eq!(complete(&["status", "--output=t"]), (owned(&["--output=table"]), NO_FILES));
    }

    #[test]
    fn paths_are_left_to_the_shell() {
        assert_eq!(complete(&["validate", "mani"]), (owned(&[]), FILES));
        assert_eq!(complete(&["validate", "manifests", ""]), (owned(&[]), NO_FILES));
    }
}
