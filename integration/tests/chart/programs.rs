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
the [reasons](#reasons) that `ferrolb explain` gives. It ends with BGP's [JSON output](#bgp-in-the-json-output) and [RFCs](#supported-rfcs).
`make docs` generates the page from the source code.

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

On SIGTERM, a controller hands over its work and exits within 3 s. A speaker needs up to 3.5 s to hand over, and then cleans up.
A second SIGTERM stops the process immediately.

## Files

These rules apply to every file that ferrolb reads: manifests, values, key files, certificates and records.

- Files must be UTF-8, or UTF-16 with a byte order mark, with any line endings. For other encodings, the error names the line and the byte.
- Copy-and-paste mistakes are rejected if they change the meaning, and the error suggests a correction. This covers tabs as indentation,
  typographic dashes and quotes, no-break spaces, Markdown fences, and leading zeros in IPv4 addresses.
- YAML's aliases and merge keys (`<<`) work.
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
const TAIL: &str = "
## BGP in the JSON output

`ferrolb explain --output json` has the field `bgp` if the pool has a BGPAdvertisement, or if
[Calico's resources](calico.md#inspecting-routes) advertise a range that contains the address.

| Field of `bgp` | Meaning |
| --- | --- |
| `node`, `announce`, `reason` | whether this node may announce the Service, and why |
| `code` | a [failed condition](#reasons), `eligible`, `standingIn`, `draining`, `drained`, `coveredByRoute` or `noCoveringRoute` |
| `summary` | the result in one sentence |
| `advertisements` | the BGPAdvertisements that apply |
| `peers` | an entry for each router, and for each node that receives a route to the Service |

An entry of `peers` has `peer`, `announced`, `code`, `reason`, `prefixes` and `session` (`state`, `since`, `lastError`). It also has `node`
if the peer is a node. `announced` is true if the peer receives a route that covers an address of the Service.

| `code` of a peer | `announced` | Meaning |
| --- | --- | --- |
| `announced`, `standingIn`, `draining` | true | the peer receives the Service's own route |
| `coveredByRoute` | true | the peer receives one of Calico's service ranges, or another Service's aggregate or shared address |
| the node's `code` | false | the node does not announce the Service |
| `peerNotOnThisNode` | false | the BGPPeer does not select the node |
| `peerDisabled` | false | the BGPPeerOptions have `disabled: true` |
| `peerIncomplete` | false | a Secret or BFDProfile is missing |
| `notAdvertisedToPeer` | false | the advertisements' `peers` omit the peer |
| `rejectedByFilter` | false | a BGPFilter rejects the route |
| `familyNotCarried` | false | the BGPPeer does not carry the address family |
| `familyNotNegotiated` | false | the router did not negotiate the address family |
| `otherDaemon` | false | another BGP daemon has the session |
| `sessionDown` | false | the session is not Established |

## Supported RFCs

| Subject | RFCs |
| --- | --- |
| BGP-4, router IDs, default policy | 4271, 6286, 8212 |
| capabilities, address families | 4760, 5492, 8950, 9072 |
| AS numbers | 6793, 7607 |
| communities | 1997, 4360, 5668, 8092, 8326 |
| TCP MD5 with key changes | 2385, 4808 |
| route refresh | 2918, 7313 |
| Cease, error handling | 4486, 6608, 7606, 8538, 9003, 9384, 9687 |
| extended messages (received, never sent) | 8654 |
| enabled by [options](bgp.md#options) | 5082, 7911, 9234, 9494, 10005 |

TCP-AO (RFC 5925) is not supported. BFD has [its own page](bfd.md). See also the [tested daemons](interop.md) and the
[differences from MetalLB](metallb.md#bgp).

| RFC | Deviation |
| --- | --- |
| 2545, section 3 | On an interface without a global address, both next hop fields contain the link-local address, as in FRR |
| 4271, section 6.8 | If both sides connect, the speaker waits up to 1 s for an answer on its own connection before it answers on the peer's |
| 4724, section 4.2 | A second connection replaces a session younger than 30 s only if the peer signals a restart, and did not when that session began |
| 4724, section 4.2 | In the first 6 minutes of a peer's restart, its stale routes survive a session that ends before it has brought a route |
| 5492 | If a peer rejects a capability (2/7, 2/0), the speaker offers only address families and four-octet AS numbers |
| 5492 | If a peer supports no capabilities (2/4), the speaker omits them, but only for an IPv4-only session |
| 7911, section 4 | A capability with an unknown mode is not ignored as a whole |
| 9774 | AS_SET is accepted, because routers that aggregate still send it |
";

/// A table of the flags that `--help` lists.
fn flags(page: &mut String, program: &str, command: &Command) {
    write!(page, "\n## {program}\n\n| flag | variable | default | meaning |\n| --- | --- | --- | --- |\n").unwrap();
    for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
        let Some(name) = flag.get_long() else { continue };
        let code = |text: String| if text.is_empty() { text } else { format!("`{text}`") };
        let variable = flag.get_env().map_or_default(|name| name.to_string_lossy().into_owned());
        let default: Vec<_> = flag.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
        let (variable, default) = (code(variable), code(default.join(",")));
        writeln!(page, "| `--{name}` | {variable} | {default} | {} |", meaning(flag)).unwrap();
    }
}

/// The help of a flag as a cell of a table.
fn meaning(flag: &Arg) -> String {
    let help = flag.get_long_help().or(flag.get_help()).map_or_default(ToString::to_string);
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
        AwaitingOwner { owner: node() },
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
        NoLivingEndpoint,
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
    page.push_str(TAIL);
    current(PATH, &page);
}
