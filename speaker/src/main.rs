//! `ferrolb-speaker`: announces the addresses of Services from a node.

use std::process::ExitCode;

use clap::{CommandFactory as _, Parser};
use ferrolb_daemon::Threads;
use ferrolb_speaker::run::{RunError, SpeakerArgs, defaults_of_source, run};

const EXAMPLES: &str = "Examples:
  # On a host without Kubernetes
  ferrolb-speaker --source dir=manifests --node-name node-1 --gossip-key-file gossip.key";

/// Announces the addresses of Services from this node.
#[derive(Debug, Parser)]
#[command(version, name = "ferrolb-speaker", after_help = EXAMPLES)]
struct Cli {
    #[command(flatten)]
    args: SpeakerArgs,
}

fn main() -> ExitCode {
    let Cli { args }: Cli =
        ferrolb_daemon::flags::try_parse_by(defaults_of_source(Cli::command()), std::env::args_os())
            .unwrap_or_else(|error| error.exit());
    match serve(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            ferrolb_daemon::print_error("ferrolb-speaker", &error, []);
            ExitCode::from(code(&error))
        }
    }
}

fn serve(args: &SpeakerArgs) -> Result<(), RunError> {
    ferrolb_daemon::init_logging(args.daemon.log_level, "ferrolb-speaker", env!("CARGO_PKG_VERSION"));
    ferrolb_daemon::run(Threads::Three, |tasks, shutdown| async move { run(args, &tasks, shutdown).await })
}

/// The exit code: 2 for wrong flags or configuration, else 1.
fn code(error: &RunError) -> u8 {
    match error {
        RunError::Source(_)
        | RunError::ControlPlane(_)
        | RunError::Key(_)
        | RunError::Profile(_)
        | RunError::Exclusion(_)
        | RunError::Guard(_)
        | RunError::NoAddress(_)
        | RunError::Admin(_)
        | RunError::Http(_)
        | RunError::Gossip(ferrolb_gossip::Error::InUse { .. } | ferrolb_gossip::Error::AddressNotLocal { .. }) => 2,
        RunError::Gossip(_)
        | RunError::Renumbered { .. }
        | RunError::L2(_)
        | RunError::Record(_)
        | RunError::Thread(_)
        | RunError::Metrics(_)
        | RunError::Runtime(_)
        | RunError::Bgp(_)
        | RunError::Ended(_) => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_parse() {
        for example in EXAMPLES.lines().skip(1).filter(|line| !line.is_empty() && !line.contains('#')) {
            ferrolb_daemon::flags::try_parse::<Cli>(example.split_whitespace()).unwrap();
        }
    }
}
