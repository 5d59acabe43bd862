//! Output of commands: data on stdout, messages on stderr, and the exit codes 0 (success), 1 (failure) and 2 (bad input).

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use clap::builder::{PossibleValue, TypedValueParser};
use clap::error::ErrorKind;
use ferrolb_config::Problem;
use ferrolb_text::{printable, printable_lines};
use serde::Serialize;
use serde_json::Value;

/// Marks for colours in a text, with their escape sequences: green, red, and the end of either. The marks are Unicode's noncharacters,
/// so that every control character of a text can be escaped.
const COLOURS: [(char, &str); 3] =
    [('\u{fdd0}', "\u{1b}[1;32m"), ('\u{fdd1}', "\u{1b}[1;31m"), ('\u{fdd2}', "\u{1b}[0m")];

/// Format of printed data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Format {
    /// Tables for people.
    #[default]
    Table,
    /// JSON.
    Json,
    /// YAML.
    Yaml,
}

/// Value of `--output`: a format, or the file that `support-bundle` and `bgp dump --mrt` write without `--file`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output(pub OsString);

/// Parser of `--output`. Accepts any text, and lists the formats for help and completions.
#[derive(Debug, Clone, Copy)]
pub struct OutputParser;

// === impl Output ===

impl Output {
    /// The value as a format.
    ///
    /// # Errors
    /// There is no such format.
    pub fn format(&self, command: &mut clap::Command) -> Result<Format, clap::Error> {
        let text = self.0.to_string_lossy();
        Format::from_str(&text, false).map_err(|_unknown| {
            let known = Format::value_variants().iter().filter_map(ValueEnum::to_possible_value);
            let known = known.map(|value| value.get_name().to_owned()).collect::<Vec<_>>().join(", ");
            let message = format!("invalid value '{text}' for '--output <FORMAT>'\n  [possible values: {known}]");
            command.error(ErrorKind::InvalidValue, message)
        })
    }
}

impl TypedValueParser for OutputParser {
    type Value = Output;

    fn parse_ref(
        &self,
        _command: &clap::Command,
        _argument: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<Output, clap::Error> {
        Ok(Output(value.to_owned()))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Format::value_variants().iter().filter_map(ValueEnum::to_possible_value)))
    }
}

/// Reason why a command failed.
#[derive(Debug)]
pub enum Failure {
    /// Wrong arguments or input: exit code 2.
    BadInput(String),
    /// Refused configuration: exit code 2.
    Refused(Vec<Problem>),
    /// Any other failure: exit code 1.
    Failed(String),
}

impl Failure {
    /// The exit code.
    pub fn code(&self) -> u8 {
        match self {
            Self::BadInput(_) | Self::Refused(_) => 2,
            Self::Failed(_) => 1,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadInput(message) | Self::Failed(message) => f.write_str(message),
            Self::Refused(problems) => {
                write!(f, "the configuration is rejected")?;
                problems.iter().try_for_each(|problem| write!(f, "\n  {problem}"))
            }
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Failed(format!("cannot print: {error}"))
    }
}

/// Printer of data to stdout.
#[derive(Debug, Clone, Copy)]
pub struct Printer {
    /// Format of the data.
    pub format: Format,
    colours: bool,
}

impl Printer {
    /// A printer with colours on a terminal, unless `NO_COLOR` is set.
    pub fn new(format: Format) -> Self {
        Self { format, colours: io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none() }
    }

    /// Prints data; `table` returns the text for [`Format::Table`].
    ///
    /// # Errors
    /// Stdout is closed.
    pub fn print<T: Serialize>(self, data: &T, table: impl FnOnce(Self) -> String) -> Result<(), Failure> {
        let text = match self.format {
            Format::Table => self.render(&table(self)),
            Format::Json => serde_json::to_string_pretty(data).map_err(|e| Failure::Failed(e.to_string()))? + "\n",
            Format::Yaml => serde_yaml::to_string(data).map_err(|e| Failure::Failed(e.to_string()))?,
        };
        io::stdout().lock().write_all(text.as_bytes())?;
        Ok(())
    }

    /// Prints objects as a JSON array, else as YAML documents for `kubectl apply`.
    ///
    /// # Errors
    /// Stdout is closed.
    pub fn print_objects(self, objects: &[Value]) -> Result<(), Failure> {
        let text = match self.format {
            Format::Json => return self.print(&objects, |_| String::new()),
            Format::Table | Format::Yaml => {
                let documents = objects.iter().map(serde_yaml::to_string).collect::<Result<Vec<_>, _>>();
                documents.map_err(|e| Failure::Failed(e.to_string()))?.join("---\n")
            }
        };
        io::stdout().lock().write_all(text.as_bytes())?;
        Ok(())
    }

    /// `text` in bold green (`good`) or red; plain without colours.
    pub fn mark(self, good: bool, text: &str) -> String {
        let [(green, _), (red, _), (end, _)] = COLOURS;
        let text = printable(text);
        if self.colours { format!("{}{text}{end}", if good { green } else { red }) } else { text }
    }

    /// A text as it is printed: with colours, and without any other control character than line breaks.
    fn render(self, text: &str) -> String {
        let mut text = printable_lines(text);
        for (mark, sequence) in COLOURS.into_iter().filter(|_| self.colours) {
            text = text.replace(mark, sequence);
        }
        text
    }
}

/// Prints a message on stderr. The exit code does not depend on it.
pub fn remark(text: fmt::Arguments<'_>) {
    // If stderr is closed, the message cannot be reported anywhere.
    drop(writeln!(io::stderr().lock(), "{}", printable_lines(&text.to_string())));
}

/// A number with the singular or the plural.
pub(crate) fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// A cell with a list; `-` if it is empty.
pub(crate) fn list_cell(items: impl IntoIterator<Item: ToString>) -> String {
    let texts: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    if texts.is_empty() { "-".to_owned() } else { texts.join(",") }
}

/// Table with headings in the style of kubectl. Columns are as wide as their widest cell.
pub(crate) fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| width_of(cell)).chain(headings.get(column).map(|heading| heading.len())).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..headings.len()).map(width).collect();
    let line = |cells: Vec<&str>| {
        let mut line = String::new();
        for (cell, width) in cells.iter().zip(&widths) {
            line.push_str(&printable(cell));
            line.push_str(&" ".repeat(width + 3 - width_of(cell).min(*width)));
        }
        line.trim_end().to_owned() + "\n"
    };
    let heading = line(headings.to_vec());
    rows.iter().fold(heading, |text, row| text + &line(row.iter().map(String::as_str).collect()))
}

/// Width of a cell on the screen.
fn width_of(text: &str) -> usize {
    printable(text).chars().filter(|c| COLOURS.iter().all(|(mark, _)| mark != c)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_once_and_colours_survive() {
        let printer = Printer { format: Format::Table, colours: true };
        let rows = [vec![printer.mark(true, "\u{1b}[2J\n"), "x".to_owned()]];
        let text = printer.render(&(table(&["A", "B"], &rows) + "\r\u{9b}\n"));
        assert_eq!(text, "A             B\n\u{1b}[1;32m\\u{1b}[2J\\n\u{1b}[0m   x\n\\r\\u{9b}\n");
    }
}
