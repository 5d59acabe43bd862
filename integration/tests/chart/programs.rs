//! `docs/reference.md`: the flags of speaker and controller, and the reasons that `ferrolb explain` gives.

use std::collections::BTreeMap;
use std::fmt::Write;

use clap::{Arg, Args, Command};
use ferrolb_config::{Conflict, Interfaces};
use ferrolb_controller::run::ControllerArgs;
use ferrolb_gossip::ImpairmentCause;
use ferrolb_speaker::Reason;
use ferrolb_speaker::plan::{CoveringRoute, DrainPhase, NetworkKind, UndefinedCommunity};
use ferrolb_speaker::run::SpeakerArgs;

use crate::reference::current;
use crate::variants::each_variant;

const PATH: &str = "docs/reference.md";
const HEAD: &str = "# Flags, files and reasons

This page lists the flags of the [speaker](#ferrolb-speaker) and the [controller](#ferrolb-controller), the rules for [files](#files), and
the [reasons](#reasons) that `ferrolb explain` gives. `make docs` generates the page from the source code.

## Flags

The chart sets the flags from its [values](values.md).

- Flags can have one dash or two. If a flag is repeated, the last value applies.
- MetalLB's flags are accepted. Flags that have no effect are logged once.
- The configuration's namespace is the first that is set: `--namespace`, `FERROLB_NAMESPACE`, `METALLB_NAMESPACE`, the pod's namespace,
  `ferrolb-system`.
- With `METALLB_POD_NAME`, a controller that restarts in the same pod keeps its Lease instead of waiting 15 s.
- Interface exclusions are regular expressions that match any part of a name. Without an exclusion file, MetalLB's default list and
  `^vxlan.*` apply.
- `--tls-curve-preferences` skips P-521 and ML-KEM curves with a warning.

To run the controller outside a pod, first run
`kubectl apply -f charts/manifests/namespace.yaml -f charts/ferrolb/files/crds -f charts/manifests/rbac.yaml`. Then start the controller
with `--kubeconfig PATH --webhook-mode=disabled`.

On SIGTERM, a speaker or controller hands over its work and exits within 3 s. A second SIGTERM stops the process immediately.

## Files

These rules apply to every file that ferrolb reads: manifests, values, key files, certificates and records.

- Files must be UTF-8 or UTF-16, with any line endings. For other encodings, the error names the line and the byte.
- Copy-and-paste mistakes are rejected if they change the meaning, and the error suggests a correction. This covers tabs as indentation,
  typographic dashes and quotes, no-break spaces, Markdown fences, and leading zeros in IPv4 addresses.
- In a manifest directory, ferrolb reads `*.yaml`, `*.yml` and `*.json`. It reports similar names, such as `pool.yaml.txt`, as ignored.

Input that exceeds one of these limits is rejected:

| quantity | limit |
| --- | --- |
| file size | 32 MiB |
| objects in a file, or in a directory | 50,000 |
| nesting depth | 128 levels |
| keys and values in one object, or in one item of a `List` | 250,000 |
| values in all pools, advertisements and peers together | 250,000 |
| data added by YAML aliases (`*name`) | 1 MiB plus ten times the file size |
";

/// A table of the flags that `--help` lists.
fn flags(page: &mut String, program: &str, command: &Command) {
    write!(page, "\n## {program}\n\n| flag | variable | default | meaning |\n| --- | --- | --- | --- |\n").unwrap();
    for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
        let Some(name) = flag.get_long() else { continue };
        let code = |text: String| if text.is_empty() { text } else { format!("`{text}`") };
        let variable = flag.get_env().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let default: Vec<_> = flag.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        let (variable, default) = (code(variable), code(default.join(",")));
        writeln!(page, "| `--{name}` | {variable} | {default} | {} |", meaning(flag)).unwrap();
    }
}

/// The help of a flag as a cell of a table.
fn meaning(flag: &Arg) -> String {
    let help = flag.get_long_help().or(flag.get_help()).map(ToString::to_string).unwrap_or_default();
    help.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

/// Every reason, about objects with the name of their kind.
fn reasons() -> Vec<Reason> {
    let node = || "NODE".into();
    Vec::from(each_variant![Reason:
        Owner,
        HandingOver { to: node() },
        InUse { by: "MAC".into() },
        OwnedBy { owner: node() },
        Vacant { expected: node() },
        Disputed { owner: node() },
        NotReady,
        NotAMember,
        NodeUnknown,
        IpNotAllowed,
        NotAdvertised { pool: "POOL".to_owned() },
        NoMatchingAdvertisement,
        NoMatchingBgpAdvertisement,
        NodeNotSelected,
        NoEndpoints,
        NoLocalEndpoints,
        SharedIpWithServiceSelector,
        NodeNetworkUnavailable,
        WaitingForFelix,
        PodsUnreachable,
        NodeLabeledExcludeBalancers,
        NoUsableInterface { allowed: Interfaces::All },
        NoQuorum { seen: 1, of: 3 },
        Minority { seen: 1, of: 3 },
        GossipAddressGone,
        NoEligibleNode,
        Eligible,
        StandingIn,
        Draining,
        Drained,
        Terminating(DrainPhase::Withdrawn),
        WaitingForProxy,
        Impaired(ImpairmentCause::FORWARDING_OFF, DrainPhase::Withdrawn),
        Covered(Box::new(CoveringRoute { prefix: "192.0.2.0/24".parse().unwrap(), kind: NetworkKind::ServiceRange })),
        NotCovered,
        LeftToBird,
        NotOnThisNode,
        UndefinedCommunity(Box::new(UndefinedCommunity {
            advertisement: "ADVERTISEMENT".to_owned(),
            communities: vec!["COMMUNITY".to_owned()],
        })),
        ConflictingAdvertisements {
            conflict: Conflict::LocalPref,
            advertisements: Box::new(["FIRST".to_owned(), "SECOND".to_owned()]),
        },
    ])
}

#[test]
fn the_reference_of_flags_and_reasons_is_current() {
    let mut page = HEAD.to_owned();
    flags(&mut page, "ferrolb-speaker", &SpeakerArgs::augment_args(Command::new("")));
    flags(&mut page, "ferrolb-controller", &ControllerArgs::augment_args(Command::new("")));

    let mut by_code: BTreeMap<&str, (bool, Vec<String>)> = BTreeMap::new();
    for reason in reasons() {
        let (announces, sentences) = by_code.entry(reason.code()).or_default();
        *announces |= reason.announces();
        sentences.push(reason.to_string());
    }
    page.push_str(
        "\n## Reasons\n\n`ferrolb explain` and `ferrolb status` give a reason for each node and address. `--output json` prints the code.\n\n\
         | code | announced | reason |\n| --- | --- | --- |\n",
    );
    for (code, (announces, sentences)) in by_code {
        let announced = if announces { "yes" } else { "no" };
        writeln!(page, "| `{code}` | {announced} | {} |", sentences.join("; or: ")).unwrap();
    }
    current(PATH, &page);
}
