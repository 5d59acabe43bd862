//! `lab probe`: flags, and what is printed.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use clap::Args;
use ferrolb_config::duration;
use tokio::io::AsyncReadExt;

use super::common::exec;
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::SWITCH;
use crate::namespaces::{self, PORT_LEDGER};
use crate::probe::ports::Reservation;
use crate::probe::{self, ProbeLine, ProbeOptions, ProbeReport, Reset, leftovers};
use crate::report::{Format, print, print_json};
use crate::up::stdin_pipe;

/// Arguments of `lab probe`.
#[derive(Debug, Args)]
pub(super) struct ProbeArguments {
    #[command(flatten)]
    options: ProbeOptions,
    /// Interval of progress reports.
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    progress: Option<Duration>,
    /// Format of the output.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
    /// Driven by a program: ends with standard input.
    #[arg(long, hide = true)]
    managed: bool,
}

/// Probes from the client of the lab called `name`.
pub(super) fn run(name: &str, arguments: &ProbeArguments) -> Result<u8, Error> {
    let mut line = Lab::attach(name)?.probe_command(&arguments.options)?;
    line.extend(arguments.progress.map(|every| format!("--progress={}us", every.as_micros())));
    line.extend((arguments.output == Format::Json).then(|| "--output=json".to_owned()));
    exec(name, SWITCH, &line)
}

/// Probes from the client of the lab that this process is in. It starts in the switch, which has the rights to clean the nodes.
pub(super) fn here(arguments: &ProbeArguments) -> Result<u8, Error> {
    let options = arguments.options.clone();
    let ports = Reservation::take(Path::new(PORT_LEDGER), options.ports())?;
    leftovers::forget(&ports, &options)?;
    namespaces::enter("client")?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(system("start the asynchronous runtime"))?;
    let format = arguments.output;
    let mut succeeded = false;
    let used = runtime.block_on(async {
        let mut stdin = if arguments.managed { Some(stdin_pipe()?) } else { None };
        let stop = async {
            let closed = async {
                match &mut stdin {
                    Some(stdin) => while stdin.read(&mut [0; 64]).await.is_ok_and(|count| count > 0) {},
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = closed => {}
                // Where signals cannot be listened for, Ctrl-C ends the process as usual.
                Ok(()) = tokio::signal::ctrl_c() => {}
            }
        };
        let emit = |line: ProbeLine| {
            if let ProbeLine::Report(report) = &line {
                succeeded = report.successes > 0;
            }
            match format {
                Format::Json => print_json(&line),
                Format::Table => print(&text(&line)),
            }
        };
        probe::run(options, ports.first(), arguments.progress, stop, emit).await
    })?;
    ports.keep_only(used)?;
    Ok(u8::from(!succeeded))
}

fn text(line: &ProbeLine) -> String {
    match line {
        ProbeLine::Running { at } => format!("first connection after {at:.1?}\n"),
        ProbeLine::Progress(progress) => format!(
            "{:7.1?}  {} attempts, {} failed, longest gap {:.1?}\n",
            progress.at, progress.attempts, progress.failures, progress.longest_gap
        ),
        ProbeLine::Report(report) => summary(report),
    }
}

fn summary(report: &ProbeReport) -> String {
    let mut text = format!(
        "{}: {} connections in {:.1?}, {} succeeded, {} failed\n",
        report.target, report.attempts, report.ran_for, report.successes, report.failures
    );
    for (kind, count) in &report.failures_by_kind {
        writeln!(text, "  {count} {kind}").ok();
    }
    match report.gap {
        Some(gap) => writeln!(
            text,
            "longest time without success: {:.1?} (from {:.1?} to {:.1?}; the probe itself paused at most {:.1?})",
            gap.duration, gap.from, gap.to, report.longest_pause
        ),
        None => writeln!(text, "no success at all"),
    }
    .ok();
    for (backend, count) in &report.backends {
        writeln!(text, "  {count} answers by {backend}").ok();
    }
    writeln!(text, "{}", report.connections()).ok();
    for Reset { target, at, owner, backend, unavoidable } in &report.resets {
        let owner = owner.as_deref().unwrap_or("routers");
        let why = if *unavoidable { ", one of which was away" } else { "" };
        writeln!(text, "  {target} reset after {at:.1?}: by way of {owner} to {backend}{why}").ok();
    }
    text
}
