//! Examples at the end of each command's help.

use clap::Command;

/// Purpose and arguments of each example. A command shows those whose arguments begin with its name.
const EXAMPLES: &[(&str, &str)] = &[
    ("Show what is wrong, and what is announced", "status"),
    ("Show one node, for a script", "status --node node-1 --output json"),
    ("Find out which nodes announce a Service", "explain default/web"),
    ("Check manifests before applying them", "validate manifests/"),
    ("The same for the address in an alert", "explain 192.0.2.10"),
    ("The same with the namespace as for kubectl", "explain web -n shop"),
    ("Print the metrics, inside a pod of ferrolb", "metrics"),
    ("List the nodes that node-1 considers alive", "members --node node-1"),
    ("See whether ARP and NDP requests reach a node", "l2 --node node-1"),
    ("List the moves of addresses, and how long each took", "moves"),
    ("Wait after `kubectl drain`, before a reboot", "wait node-1 --timeout 5m"),
    ("The same, and end the connections that remain", "wait node-1 --timeout 5m --reset"),
    ("Count the connections, inside a speaker's pod", "drain-status"),
    ("List the nodes that are down, inside a speaker's pod", "down-nodes"),
    ("Print the kernel's state, inside a speaker's pod", "kernel-state --output yaml"),
    ("Print the version, for a script", "version --output json"),
    ("Watch the cluster in a browser", "web"),
    ("Look at a support bundle in a browser", "web --bundle support.tar.gz"),
    ("Relay requests inside a speaker's pod", "relay"),
    ("List all sessions, and why any is down", "bgp summary"),
    ("Show the timers and capabilities of a session", "bgp peers tor-1"),
    ("List the routes advertised to a router", "bgp routes --advertised tor-1"),
    ("Find out why a router lacks a route", "bgp routes --not-advertised tor-1"),
    ("List the routes in a node's kernel", "bgp fib --node node-1"),
    ("Watch the messages of one peer", "bgp dump --peer tor-1"),
    ("Record all messages for a minute", "bgp dump --mrt --duration 60 --file messages.mrt"),
    ("Print a recording", "bgp dump --read messages.mrt"),
    ("Reset one node's session with a router", "bgp reset tor-1 --node node-1"),
    ("Send all routes again, after a change of the router's filter", "bgp reset tor-1 --soft"),
    ("Compare a node's BIRD with the plan of its speaker", "bgp takeover --node node-1 --output json"),
    ("Find the route from a node to a pod", "explain-route 10.244.2.7 --node node-1"),
    ("Show how many routes would be removed", "remove-routes --dry-run"),
    ("Remove the routes to pods from all nodes", "remove-routes --namespace ferrolb-system"),
    ("Show how full each pool is", "pools"),
    ("List the Services of one pool", "pools default"),
    ("Collect from a cluster", "support-bundle --file support.tar.gz"),
    ("Collect from a host without Kubernetes", "support-bundle --source dir=/etc/ferrolb/manifests"),
    ("Show what a node would announce", "plan manifests/ --node node-1"),
    ("The same with only two nodes alive", "plan manifests/ --node node-1 --members node-1,node-2"),
    ("Find where this build's outputs differ from a record", "replay /var/lib/ferrolb/record --differences"),
    ("Print configInline as custom resources", "convert values.yaml --namespace ferrolb-system"),
    ("Print the static pod for /etc/kubernetes/manifests", "control-plane --address 192.0.2.5"),
    ("Print a systemd unit, for both address families", "control-plane --address 192.0.2.5,2001:db8::5 --as systemd"),
    ("Show what replacing MetalLB would change", "migrate metallb"),
    ("Apply these changes", "migrate metallb --apply"),
    ("Remove MetalLB once ferrolb announces", "migrate metallb --uninstall --apply"),
    ("Restore deleted pools and peers from the backup", "migrate metallb --restore --apply"),
    ("Move one node from BIRD to ferrolb", "migrate calico --apply --node node-1"),
    ("Return all nodes to BIRD", "migrate calico --rollback --apply"),
    ("Print the script for /etc/bash_completion.d/ferrolb", "completions bash"),
];
/// Maximum number of examples in one help text.
const LIMIT: usize = 4;

/// Adds examples to the help of a command and of all its subcommands. `program` is the name that the user types.
pub fn add(command: Command, program: &str) -> Command {
    add_recursively(command, program, "")
}

/// Adds examples recursively. `path` holds the names of the subcommands that lead to `command`, each followed by a space.
fn add_recursively(mut command: Command, program: &str, path: &str) -> Command {
    let names: Vec<String> = command.get_subcommands().map(|subcommand| subcommand.get_name().to_owned()).collect();
    for name in names {
        command =
            command.mut_subcommand(&name, |subcommand| add_recursively(subcommand, program, &format!("{path}{name} ")));
    }
    let examples: Vec<String> = EXAMPLES
        .iter()
        .filter(|(_, arguments)| format!("{arguments} ").starts_with(path))
        .take(LIMIT)
        .map(|(purpose, arguments)| format!("  # {purpose}\n  {program} {arguments}"))
        .collect();
    command.after_help(format!("Examples:\n{}", examples.join("\n\n")))
}
