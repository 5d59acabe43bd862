//! `lab answers`, which shows the hosts that answer for an address, and the hidden subcommands of the observers.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use ferrolb_config::duration;

use crate::error::{Error, system};
use crate::lab::Lab;
use crate::observer;
use crate::report::{Format, print, print_json};

/// Arguments of `lab answers`.
#[derive(Debug, Args)]
pub(super) struct AnswersArguments {
    /// The addresses; default: those of all Services.
    addresses: Vec<IpAddr>,
    /// The host that sends the requests.
    #[arg(long, default_value = "client")]
    from: String,
    /// For how long answers are collected.
    #[arg(long = "for", value_name = "DURATION", default_value = "300ms", value_parser = duration::parse)]
    duration: Duration,
    /// Format of the output.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

/// Arguments of an observer that runs on a host.
#[derive(Debug, Args)]
pub(super) struct AskHere {
    addresses: Vec<IpAddr>,
    #[arg(long)]
    number: u8,
    #[arg(long = "for", value_parser = duration::parse)]
    duration: Duration,
}

/// Prints who answers for each address; exit code 0 when every address has an answer.
pub(super) fn show(lab: &Lab, arguments: &AnswersArguments) -> Result<u8, Error> {
    let mut addresses = arguments.addresses.clone();
    if addresses.is_empty() {
        addresses = lab.state()?.services.into_iter().flat_map(|service| service.addresses).collect();
    }
    let answers = lab.answers(&arguments.from, &addresses, arguments.duration)?;
    let mut named = BTreeMap::<IpAddr, Vec<String>>::new();
    for (address, answers) in &answers {
        let names = named.entry(*address).or_default();
        for answer in answers {
            let host = lab.host_with(answer.mac)?.unwrap_or_else(|| "no host of the lab".to_owned());
            names.push(format!("{host} ({})", answer.mac));
        }
    }
    match arguments.output {
        Format::Json => print_json(&answers)?,
        Format::Table => {
            for (address, names) in &named {
                let who = if names.is_empty() { "nobody".to_owned() } else { names.join(", ") };
                print(&format!("{address}  {who}\n"))?;
            }
        }
    }
    Ok(u8::from(named.values().any(Vec::is_empty)))
}

/// Sends ARP and NDP requests from the current network namespace.
pub(super) fn ask_here(arguments: &AskHere) -> Result<u8, Error> {
    let answers = observer::ask(&arguments.addresses, arguments.number, arguments.duration)?;
    print_json(&answers)?;
    Ok(0)
}

/// Captures announcements in the current network namespace until standard input ends.
pub(super) fn capture_here(protocol: observer::Protocol) -> Result<u8, Error> {
    let over = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&over);
    let listener = std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        // A read error counts as the end of input.
        io::stdin().lock().read_to_end(&mut Vec::new()).ok();
        flag.store(true, Ordering::Relaxed);
    });
    listener.map_err(system("start the thread that watches standard input"))?;
    observer::capture(
        protocol,
        || print("null\n"),
        || over.load(Ordering::Relaxed),
        |announcement| print_json(&announcement),
    )?;
    Ok(0)
}
