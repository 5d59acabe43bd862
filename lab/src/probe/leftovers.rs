//! Leftovers of earlier connections in the conntrack of nodes. A connection whose address moved away stays at its first owner: for
//! days if it was established, and for minutes if it was opening or closing. A new one from the same source port would go to its
//! endpoint, which may be long gone.

use std::net::{IpAddr, SocketAddr};
use std::process::Command;

use super::ProbeOptions;
use super::ports::Reservation;
use crate::error::{Error, system};
use crate::namespaces::netns;

/// The only states in which a SYN replaces an entry (`tcp_conntracks` in Linux's `nf_conntrack_proto_tcp.c`).
const ENDED: [&str; 2] = ["TIME_WAIT", "CLOSE"];

/// Original direction of a connection that has not ended.
#[derive(Debug, PartialEq, Eq)]
struct Flow {
    source: SocketAddr,
    destination: SocketAddr,
}

/// Deletes the nodes' conntrack entries from the run's source ports to its targets, but for connections that the client still has.
///
/// # Errors
/// [`Error::System`] when a command cannot run.
pub(crate) fn forget(ports: &Reservation, options: &ProbeOptions) -> Result<(), Error> {
    if !ports.are_used_again() {
        return Ok(());
    }
    let open = run("client", "ss", &["--no-header", "--tcp", "--numeric", "state", "established"])?;
    let open: Vec<SocketAddr> = open.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    for node in &options.nodes {
        for family in ["ipv4", "ipv6"] {
            let list = ["-L", "-f", family, "-p", "tcp"];
            for Flow { source, destination } in run(&node.name, "conntrack", &list)?.lines().filter_map(flow) {
                let is_target = destination == options.target || options.keep.contains(&destination);
                if is_target && ports.contains(source.port()) && !open.contains(&source) {
                    let words = ["-D", "-f", family, "-p", "tcp", "-s", &source.ip().to_string()].map(str::to_owned);
                    let ends = [("-d", destination.ip().to_string()), ("--sport", source.port().to_string())];
                    let ends = ends.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]);
                    run(&node.name, "conntrack", &words.into_iter().chain(ends).collect::<Vec<_>>())?;
                }
            }
        }
    }
    Ok(())
}

/// Runs a program on a host and returns its output. An entry that is gone already is no error.
fn run<S: AsRef<std::ffi::OsStr>>(host: &str, program: &str, arguments: &[S]) -> Result<String, Error> {
    let namespace = format!("--net={}", netns(host).display());
    let output = Command::new("nsenter").arg(namespace).arg(program).args(arguments).output();
    let output = output.map_err(system(format!("run {program}")))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A line of `conntrack -L`; its first addresses and ports are those of the original direction.
fn flow(line: &str) -> Option<Flow> {
    if line.split_whitespace().any(|word| ENDED.contains(&word)) {
        return None;
    }

    let value = |key: &str| line.split_whitespace().find_map(|word| word.strip_prefix(key));
    let address = |key: &str| value(key)?.parse::<IpAddr>().ok();
    let port = |key: &str| value(key)?.parse::<u16>().ok();
    Some(Flow {
        source: SocketAddr::new(address("src=")?, port("sport=")?),
        destination: SocketAddr::new(address("dst=")?, port("dport=")?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_original_direction_of_an_entry_is_read() {
        let line = "tcp      6 431989 ESTABLISHED src=10.10.0.100 dst=10.10.52.0 sport=20000 dport=80 src=10.244.1.8 \
                    dst=10.10.0.13 sport=8080 dport=32587 [ASSURED] mark=0 use=1";
        let flow = flow(line).unwrap();
        assert_eq!(
            (flow.source, flow.destination),
            ("10.10.0.100:20000".parse().unwrap(), "10.10.52.0:80".parse().unwrap())
        );
    }
}
