//! Writes BGP messages in the style of tcpdump, or as an MRT file (RFC 6396) for bgpdump and bgpkit-parser.

use std::fs::File;
use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use ferrolb_bgp::dissect::{self, Record};
use ferrolb_bgp::driver::{Direction, MessageRecord};
use ferrolb_speaker::admin::{BgpMessage, BgpTables};
use jiff::Timestamp;
use serde_json::Value;

use super::DumpArgs;
use crate::output::{Failure, Format, Output, remark};

/// Writer of messages to stdout or a file.
pub(crate) struct MessageWriter {
    format: MessageFormat,
    out: Box<dyn Write>,
    pub(super) messages: u64,
    missed: u64,
}

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MessageFormat {
    /// One line for each message; with `verbose`, followed by the tree of its fields.
    Text { verbose: bool },
    /// One line with a JSON object for each message.
    Json,
    /// One MRT record for each message.
    Mrt,
}

// === impl MessageWriter ===

impl MessageWriter {
    /// Creates the writer that the arguments select. Fails if the file cannot be created, or if MRT would go to a terminal.
    pub(crate) fn new(args: &DumpArgs, output: Option<&Output>) -> Result<Self, Failure> {
        let stdout = || -> Box<dyn Write> { Box::new(io::stdout()) };
        let file = args.file.as_ref().map(|file| file.to_string_lossy());
        let output = file.or_else(|| output.map(|output| output.0.to_string_lossy()));
        let is_format = |text: &str| <Format as ValueEnum>::from_str(text, false).ok();
        let (format, out) = match (args.mrt, output.as_deref()) {
            // This is how the command runs in a speaker's pod.
            (true, Some("json")) if args.rib.is_some() && args.file.is_none() => (MessageFormat::Json, stdout()),
            (true, Some("-")) => (MessageFormat::Mrt, stdout()),
            (true, Some(path)) => {
                let failed = |error: io::Error| Failure::Failed(format!("cannot write {path}: {error}"));
                (MessageFormat::Mrt, Box::new(File::create(path).map_err(failed)?) as Box<dyn Write>)
            }
            (true, None) if io::stdout().is_terminal() => {
                let why = "MRT is binary and is not written to a terminal; name a file with --file";
                return Err(Failure::BadInput(why.to_owned()));
            }
            (true, None) => (MessageFormat::Mrt, stdout()),
            (false, None) => (MessageFormat::Text { verbose: args.verbose }, stdout()),
            (false, Some(text)) => match is_format(text) {
                Some(Format::Table) => (MessageFormat::Text { verbose: args.verbose }, stdout()),
                Some(Format::Json) => (MessageFormat::Json, stdout()),
                Some(Format::Yaml) | None => {
                    let why =
                        format!("--output {text}: messages are printed as table or json; use --mrt to write a file");
                    return Err(Failure::BadInput(why));
                }
            },
        };
        Ok(Self { format, out, messages: 0, missed: 0 })
    }

    /// Writes a line from a speaker; `node` names its node if there are several.
    pub(crate) fn line(&mut self, node: Option<&str>, line: &str) -> Result<(), Failure> {
        let not_understood = |why: &str| Failure::Failed(format!("cannot parse the speaker's answer: {why}"));
        let message: BgpMessage = serde_json::from_str(line).map_err(|error| not_understood(&error.to_string()))?;
        let recorded = message.to_recorded().ok_or_else(|| not_understood("the message is not hexadecimal"))?;
        self.missed = self.missed.saturating_add(recorded.missed);
        self.messages = self.messages.saturating_add(1);
        match self.format {
            MessageFormat::Mrt => {
                let mut record = Vec::new();
                recorded.to_mrt(&mut record);
                self.write(&record)
            }
            MessageFormat::Json => {
                let text = match node {
                    Some(node) => serde_json::json!({ "node": node, "message": message }).to_string(),
                    None => line.trim_end().to_owned(),
                };
                self.write((text + "\n").as_bytes())
            }
            MessageFormat::Text { verbose } => {
                let node = node.map_or_default(|node| format!("{node} "));
                let missed = match recorded.missed {
                    0 => String::new(),
                    missed => format!("{node}{} {missed} messages before this one were missed\n", recorded.peer),
                };
                let head = format!("{} {node}{} {}", time(message.at), recorded.peer, endpoints(&recorded));
                let external = recorded.local_asn != recorded.remote_asn;
                let parameters = dissect::parameters(external, recorded.four_octet_as, recorded.add_path);
                let message = describe(&recorded.message, &parameters, verbose);
                self.write(format!("{missed}{head} {message}").as_bytes())
            }
        }
    }

    /// Writes a record of an MRT file.
    pub(super) fn record(&mut self, record: &Record) -> Result<(), Failure> {
        self.messages = self.messages.saturating_add(1);
        let at = Timestamp::try_from(record.at).unwrap_or_default();
        let (from, to) = if record.sent { (record.local, record.peer) } else { (record.peer, record.local) };
        let verbose = self.format == MessageFormat::Text { verbose: true };
        let message = describe(&record.message, &record.parameters(), verbose);
        let text = if self.format == MessageFormat::Json {
            serde_json::json!({
                "at": at, "peer": record.peer, "local": record.local, "peerAsn": record.peer_as,
                "localAsn": record.local_as, "sent": record.sent, "text": message.trim_end(),
            })
            .to_string()
                + "\n"
        } else {
            format!("{} {from} > {to} {message}", time(at))
        };
        self.write(text.as_bytes())
    }

    /// Writes the tables of a speaker.
    pub(crate) fn tables(&mut self, answer: &Value) -> Result<(), Failure> {
        if self.format == MessageFormat::Json {
            return self.write((answer.to_string() + "\n").as_bytes());
        }
        let tables: BgpTables =
            serde_json::from_value(answer.clone()).map_err(|error| Failure::Failed(error.to_string()))?;
        let octets = hex::decode(&tables.mrt).ok().ok_or_else(|| {
            Failure::Failed("cannot parse the speaker's answer: the table is not hexadecimal".to_owned())
        })?;
        self.messages = self.messages.saturating_add(u64::try_from(tables.prefixes).unwrap_or(u64::MAX));
        self.write(&octets)
    }

    /// Flushes the output, and reports the numbers of records and of missed messages.
    pub(crate) fn finish(&mut self) -> Result<(), Failure> {
        self.out.flush()?;
        if self.format == MessageFormat::Mrt {
            remark(format_args!("{} records", self.messages));
        }
        if self.missed > 0 {
            remark(format_args!("{} messages were missed: they arrived faster than they were read", self.missed));
        }
        Ok(())
    }

    /// Writes and flushes, so that a file ends with a whole record whenever the command is interrupted.
    fn write(&mut self, octets: &[u8]) -> Result<(), Failure> {
        self.out.write_all(octets)?;
        self.out.flush()?;
        Ok(())
    }
}

/// Formats a message as text, with a final line break.
fn describe(message: &[u8], parameters: &ferrolb_bgp::wire::Parameters, verbose: bool) -> String {
    if verbose { dissect::tree(message, parameters) } else { dissect::summary(message, parameters) + "\n" }
}

/// Formats a time with microseconds.
fn time(at: Timestamp) -> impl std::fmt::Display {
    at.strftime("%Y-%m-%dT%H:%M:%S.%6fZ")
}

/// Formats the sender and the receiver of a message.
fn endpoints(recorded: &MessageRecord) -> String {
    match recorded.direction {
        Direction::Sent => format!("{} > {}", recorded.local, recorded.remote),
        Direction::Received => format!("{} > {}", recorded.remote, recorded.local),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;

    use super::*;

    /// A writer into a shared buffer.
    #[derive(Clone, Default)]
    struct Buffer(Rc<RefCell<Vec<u8>>>);

    impl Write for Buffer {
        fn write(&mut self, octets: &[u8]) -> io::Result<usize> {
            self.0.borrow_mut().extend_from_slice(octets);
            Ok(octets.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn writer(format: MessageFormat) -> (MessageWriter, Buffer) {
        let buffer = Buffer::default();
        (MessageWriter { format, out: Box::new(buffer.clone()), messages: 0, missed: 0 }, buffer)
    }

    /// The line of a received KEEPALIVE, after `missed` missed messages.
    fn keepalive(missed: u64) -> String {
        serde_json::json!({
            "at": "2026-01-01T00:00:00.000042Z", "peer": "tor-1", "sent": false, "local": "192.0.2.1:40000",
            "remote": "192.0.2.2:179", "localAsn": 64512, "remoteAsn": 64601, "fourOctetAs": true, "addPath": false,
            "message": format!("{}001304", "ff".repeat(16)), "missed": missed,
        })
        .to_string()
    }

    #[test]
    fn a_message_is_a_line_as_tcpdump_prints_it_and_missed_messages_are_counted() {
        let (mut messages, buffer) = writer(MessageFormat::Text { verbose: false });
        messages.line(None, &keepalive(0)).unwrap();
        messages.line(Some("node-1"), &keepalive(3)).unwrap();
        let text = String::from_utf8(buffer.0.borrow().clone()).unwrap();
        assert_eq!(
            text,
            "2026-01-01T00:00:00.000042Z tor-1 192.0.2.2:179 > 192.0.2.1:40000 KEEPALIVE\n\
             node-1 tor-1 3 messages before this one were missed\n\
             2026-01-01T00:00:00.000042Z node-1 tor-1 192.0.2.2:179 > 192.0.2.1:40000 KEEPALIVE\n"
        );
        assert_eq!((messages.messages, messages.missed), (2, 3));
    }

    #[test]
    fn a_file_is_read_back_as_it_was_written() {
        let (mut mrt, buffer) = writer(MessageFormat::Mrt);
        mrt.line(None, &keepalive(0)).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("a.mrt");
        std::fs::write(&file, &*buffer.0.borrow()).unwrap();
        let (mut text, buffer) = writer(MessageFormat::Text { verbose: false });
        super::super::dump::read(&file, &mut text).unwrap();
        let printed = String::from_utf8(buffer.0.borrow().clone()).unwrap();
        assert_eq!(printed, "2026-01-01T00:00:00.000042Z 192.0.2.2 > 192.0.2.1 KEEPALIVE\n");
        std::fs::write(&file, "no records").unwrap();
        assert_eq!(super::super::dump::read(&file, &mut text).unwrap_err().code(), 2);
    }
}
