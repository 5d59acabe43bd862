//! Implementation of the subcommands.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use clap::ValueEnum as _;

use super::common::{check, exec, init_pid, options_of_program};
use super::{UpArguments, Verb, answers, chaos, cluster, probe, status};
use crate::chaos::compare;
use crate::consistency::{self, Plan};
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::{Router, SWITCH};
use crate::namespaces::{KUBECONFIG, KUBECTL, LAB_FOLDER, LOG_FOLDER, SOURCE_FOLDER, enter_mounts};
use crate::options::read;
use crate::protocol::Fault;
use crate::report::print;
use crate::requirements::{missing_for_host, missing_requirements, missing_rewriting, missing_routers};
use crate::up::{self, UpOptions};
use crate::variant::HostVariant;
use crate::{apibench, apiserver, bench, binaries, demo};

/// Runs a verb for the lab called `name`; the exit code.
pub(super) fn run(name: &str, verb: Verb) -> Result<u8, Error> {
    let lab = || Lab::attach(name);
    match verb {
        Verb::Up(arguments) => return up(name, arguments),
        Verb::Status { output } => return status::show(name, output),
        Verb::Web { port } => return web(name, port),
        Verb::Fault(Fault::Stop { node }) => {
            let exit = lab()?.stop(&node)?;
            print(&format!("{} after {:.0?}\n", exit.status, exit.took))?;
        }
        Verb::Fault(fault) => lab()?.inject(fault)?,
        Verb::Endpoints { nodes } => lab()?.endpoints_on(&nodes)?,
        Verb::Apply { file, called } => apply(&lab()?, &file, called)?,
        Verb::Remove { manifest } => lab()?.remove(&manifest)?,
        Verb::Exec { place, command } => return exec(name, &place, &command),
        Verb::Kubectl { arguments } => return kubectl(name, arguments),
        Verb::Probe(arguments) => return probe::run(name, &arguments),
        Verb::Answers(arguments) => return answers::show(&lab()?, &arguments),
        Verb::Logs { process, follow } => return logs(name, &process, follow),
        Verb::Events { follow } => return events(name, follow),
        Verb::Down => lab()?.down()?,
        Verb::Demo { api } => return Ok(u8::from(!demo::demo(api)?)),
        Verb::Bench(options) => return Ok(u8::from(!bench::bench(&options)?)),
        Verb::Chaos(arguments) => return chaos::run(&arguments),
        Verb::Compare(options) => return Ok(u8::from(!compare::run(&options)?)),
        Verb::BenchPage(options) => return Ok(u8::from(!bench::write_page(&options)?)),
        Verb::Apibench(options) => return Ok(u8::from(!apibench::apibench(&options)?)),
        Verb::Churn { seed, short } => return churn(seed, short),
        Verb::Cluster { verb } => return cluster::run(name, verb),
        Verb::Check => return check_lab(),
        Verb::Internal(internal) => return internal.run(),
    }
    Ok(0)
}

/// Prints whether a lab can run, and which of its options cannot; returns the exit code.
fn check_lab() -> Result<u8, Error> {
    let code = check(&missing_requirements(), "a lab")?;
    if code != 0 {
        return Ok(code);
    }

    for &router in Router::value_variants() {
        for missing in missing_routers(&[router]) {
            print(&format!("but not with --router {}: {missing}\n", router.name()))?;
        }
    }
    for &variant in HostVariant::value_variants() {
        if let Some(missing) = missing_for_host(variant) {
            print(&format!("but not with --host {variant}: {missing}\n"))?;
        }
    }
    if let Some(missing) = missing_rewriting() {
        print(&format!("but {missing}\n"))?;
    }
    Ok(code)
}

fn up(name: &str, UpArguments { mut options, managed }: UpArguments) -> Result<u8, Error> {
    if managed {
        options = options_of_program()?;
    }
    up::up(&UpOptions { name: name.to_owned(), options, cluster: None, managed })
}

/// Becomes `ferrolb web` with the files of the lab, where the admin sockets are, and the network of this machine, where the browser is.
fn web(name: &str, port: u16) -> Result<u8, Error> {
    let mut command = Command::new(binaries::ferrolb()?);
    enter_mounts(init_pid(name, SWITCH)?)?;
    Err(system("run ferrolb web")(command.args(["web", "--socket", LAB_FOLDER, "--port", &port.to_string()]).exec()))
}

fn apply(lab: &Lab, file: &Path, called: Option<String>) -> Result<(), Error> {
    let own_name = || file.file_name().map(|name| name.to_string_lossy().into_owned());
    let name = called.or_else(own_name).filter(|name| name != "-");
    let Some(name) = name else {
        return Err(Error::Refused {
            reason: "a manifest from standard input needs a name: --as NAME.yaml".to_owned(),
        });
    };
    lab.apply(&name, &read(&file.to_string_lossy()).map_err(system(format!("read {}", file.display())))?)
}

fn kubectl(name: &str, arguments: Vec<String>) -> Result<u8, Error> {
    if Lab::attach(name)?.state()?.api_server.is_none() {
        return Err(Error::Refused {
            reason: "this lab has no API server: start one with `cargo lab up --api kube`".to_owned(),
        });
    }
    // kubectl's cache would otherwise be in the caller's home.
    let cache = format!("{LAB_FOLDER}/kubectl-cache");
    let mut command = [KUBECTL, "--kubeconfig", KUBECONFIG, "--cache-dir", &cache].map(str::to_owned).to_vec();
    command.extend(arguments);
    exec(name, SWITCH, &command)
}

fn logs(name: &str, process: &str, follow: bool) -> Result<u8, Error> {
    let lab = Lab::attach(name)?;
    let Some(text) = lab.logs(process)? else {
        let known: Vec<String> = lab.state()?.processes.into_iter().map(|process| process.name).collect();
        let reason = format!("there is no process {process}: choose one of {}", known.join(", "));
        return Err(Error::Refused { reason });
    };
    if follow {
        return tail(name, &format!("{LOG_FOLDER}/{process}.log"));
    }
    print(&text)?;
    Ok(0)
}

fn events(name: &str, follow: bool) -> Result<u8, Error> {
    const FILE: &str = "status/events.jsonl";
    if follow {
        return tail(name, &format!("{SOURCE_FOLDER}/{FILE}"));
    }
    print(&Lab::attach(name)?.read(FILE)?.unwrap_or_default())?;
    Ok(0)
}

/// Follows a file of the lab by name, so that it survives rotation.
fn tail(name: &str, path: &str) -> Result<u8, Error> {
    exec(name, SWITCH, &["tail", "-n", "+1", "-F", path].map(str::to_owned))
}

fn churn(seed: Option<u64>, short: bool) -> Result<u8, Error> {
    let seed = seed.unwrap_or_else(rand::random);
    print(&format!("SEED={seed}\n"))?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(system("start a runtime"))?;
    let Some(programs) = apiserver::available()? else { return Ok(1) };
    let plan = if short { Plan::SHORT } else { Plan::LONG };
    let report = runtime.block_on(consistency::run(programs, plan, seed))?;
    print(&format!("{report}\n"))?;
    Ok(0)
}
