//! The routers of a lab: FRR and BIRD, configured like the top-of-rack switches of a data centre.
//!
//! A router is in an AS of its own ([`router_asn`]), the nodes in [`NODES_ASN`]. It takes what the nodes announce inside
//! the routed pool, puts it into the kernel with all next hops (ECMP), and detects by BFD when a node is gone.
//! It opens no session itself. In a fabric, [`leaves`] has the configuration.

use std::fmt::Write as _;
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MsFlags, mount};
use nix::unistd::User;

use super::leaves;
use super::processes::Spec;
use crate::error::{Error, system};
use crate::layout::{Host, HostKind, Layout, NODES_ASN, Router, router_asn};
use crate::namespaces::LAB_FOLDER;

/// Folder of FRR's daemons in Debian.
const FRR: &str = "/usr/lib/frr";
/// Folder of their crash logs, which all instances share; the lab has one of its own.
const FRR_CRASHES: &str = "/var/tmp/frr";
/// BFD interval on both sides: a silent node is down after 150 ms.
const BFD_INTERVAL_MS: u16 = 50;
const BFD_MULTIPLIER: u8 = 3;

/// Writes the configuration of every router, and returns the specifications of its processes.
///
/// # Errors
/// A file could not be written.
pub(super) fn specs(layout: &Layout) -> Result<Vec<Spec>, Error> {
    let mut specs = Vec::new();
    if layout.routers().any(|host| host.kind == HostKind::Router(Router::Frr)) {
        let crashes = Path::new(FRR_CRASHES);
        fs::create_dir_all(crashes).map_err(system(format!("make {FRR_CRASHES}")))?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("lab"), crashes, Some("tmpfs"), flags, None::<&str>)
            .map_err(system(format!("mount the lab's {FRR_CRASHES}")))?;
        give_to_frr(crashes)?;
    }
    for host in layout.hosts() {
        let router = match host.kind {
            HostKind::Router(router) => router,
            HostKind::Gateway if layout.fabric().is_some() => Router::Bird,
            HostKind::Gateway | HostKind::Control | HostKind::Node | HostKind::Client => continue,
        };
        let folder = folder(&host.name);
        fs::create_dir_all(&folder).map_err(system(format!("make {}", folder.display())))?;
        match router {
            Router::Frr => specs.extend(frr(host, layout, &folder)?),
            Router::Bird => specs.push(bird(host, layout, &folder)?),
        }
    }
    Ok(specs)
}

/// Folder with a router's configuration and control sockets.
fn folder(router: &str) -> PathBuf {
    Path::new(LAB_FOLDER).join(router)
}

fn write(path: &Path, text: &str) -> Result<(), Error> {
    fs::write(path, text).map_err(system(format!("write {}", path.display())))
}

fn router_id(host: &Host) -> IpAddr {
    let v4 = host.addresses.iter().find(|address| address.is_ipv4());
    // An IPv6-only lab has no IPv4 address, so the ID is derived from the host's hardware address.
    v4.copied().unwrap_or_else(|| IpAddr::from([10, 255, 0, *host.mac.0.last().unwrap_or(&1)]))
}

// --- FRR ---

fn frr(host: &Host, layout: &Layout, folder: &Path) -> Result<Vec<Spec>, Error> {
    let daemon = |name: &str, text: &str, after: &str, more: &[&str]| -> Result<Spec, Error> {
        let configuration = folder.join(format!("{name}.conf"));
        write(&configuration, text)?;
        let path = |file: &str| folder.join(file).to_string_lossy().into_owned();
        let wait = format!("until {after}; do sleep 0.05; done; exec \"$@\"");
        let mut command = ["sh", "-c", &wait, "sh"].map(str::to_owned).to_vec();
        command.extend([format!("{FRR}/{name}"), "-f".to_owned(), configuration.to_string_lossy().into_owned()]);
        command.extend(
            ["-z", &path("zserv"), "--vty_socket", &path(""), "-i", &path(&format!("{name}.pid"))].map(str::to_owned),
        );
        command.extend(["-P", "0", "--log", "stdout"].map(str::to_owned));
        command.extend(more.iter().map(|&word| word.to_owned()));
        Ok(Spec { name: format!("{name}-{}", host.name), place: host.name.clone(), command })
    };
    let control = folder.join("bfdd.sock").to_string_lossy().into_owned();
    // FRR 8 has a control socket, which routers would share. FRR 10.3 has none, and refuses the flag.
    let help = Command::new(format!("{FRR}/bfdd")).arg("--help").output().map_err(system("run bfdd"))?.stdout;
    let control: &[&str] =
        if String::from_utf8_lossy(&help).contains("--bfdctl") { &["--bfdctl", &control] } else { &[] };
    write(&folder.join("vtysh.conf"), "")?;
    // Start them in order, as FRR's own scripts do: a daemon that finds no zebra retries only after 10 s, and bgpd's requests
    // to a bfdd that does not run yet are lost.
    let clients = format!("vtysh --vty_socket {} -d zebra -c 'show zebra client summary'", folder.display());
    let (interval, bgp) = match layout.fabric() {
        Some(_) => (leaves::BFD_INTERVAL_MS, leaves::frr(host, layout)),
        None => (BFD_INTERVAL_MS, frr_configuration(host, layout)),
    };
    let daemons = vec![
        // Otherwise zebra deletes an IPv6 route before it adds the changed one, and clients get "no route" in between.
        daemon("zebra", "", "true", &["--v6-rr-semantics"])?,
        daemon("bfdd", &bfd_profile(interval), &format!("{clients} >/dev/null 2>&1"), control)?,
        daemon("bgpd", &bgp, &format!("{clients} 2>/dev/null | grep -q '^bfd '"), &[])?,
    ];
    give_to_frr(folder)?;
    Ok(daemons)
}

/// Makes the user `frr`, as which FRR's daemons run, the owner of `folder` and its files.
fn give_to_frr(folder: &Path) -> Result<(), Error> {
    let user = User::from_name("frr").ok().flatten().ok_or_else(|| Error::Refused {
        reason: "there is no user `frr`, as which FRR's daemons work: run `lab/setup.sh bgp`".to_owned(),
    })?;
    let entries = fs::read_dir(folder).map_err(system(format!("read {}", folder.display())))?;
    let paths = entries.flatten().map(|entry| entry.path());
    for path in paths.chain([folder.to_owned()]) {
        let owner = (Some(user.uid.as_raw()), Some(user.gid.as_raw()));
        chown(&path, owner.0, owner.1).map_err(system(format!("give {} to FRR", path.display())))?;
    }
    Ok(())
}

/// Configuration of `bfdd`.
fn bfd_profile(interval: u16) -> String {
    format!(
        "bfd\n\
         \x20profile nodes\n\
         \x20 receive-interval {interval}\n\
         \x20 transmit-interval {interval}\n\
         \x20 detect-multiplier {BFD_MULTIPLIER}\n\
         \x20exit\n\
         exit\n"
    )
}

/// Configuration of `bgpd`.
fn frr_configuration(host: &Host, layout: &Layout) -> String {
    let mut text = format!(
        "router bgp {asn}\n\
         \x20bgp router-id {id}\n\
         \x20no bgp default ipv4-unicast\n\
         \x20bgp bestpath as-path multipath-relax\n\
         \x20neighbor nodes peer-group\n\
         \x20neighbor nodes remote-as {NODES_ASN}\n\
         \x20neighbor nodes passive\n\
         \x20neighbor nodes bfd\n\
         \x20neighbor nodes bfd profile nodes\n",
        asn = router_asn(&host.name),
        id = router_id(host),
    );
    // FRR 8.4 has no BFD for neighbours that it only listens for (`bgp listen range`).
    let speakers = layout.hosts().iter().filter(|host| host.kind == HostKind::Node || host.pod.is_some());
    let is_on_lan = host.second_addresses.is_empty();
    for address in speakers.flat_map(|node| if is_on_lan { &node.addresses } else { &node.second_addresses }) {
        writeln!(text, " neighbor {address} peer-group nodes").ok();
    }
    for prefix in layout.routed() {
        let family = family(prefix);
        write!(
            text,
            " address-family {family} unicast\n\
             \x20 neighbor nodes activate\n\
             \x20 neighbor nodes route-map from-nodes-{family} in\n\
             \x20 neighbor nodes route-map nothing out\n\
             \x20 neighbor nodes soft-reconfiguration inbound\n\
             \x20 maximum-paths 64\n\
             \x20exit-address-family\n"
        )
        .ok();
    }
    text.push_str("exit\n");
    for prefixes in layout.advertised() {
        let (family, list, longest) =
            if prefixes.iter().any(|prefix| prefix.contains(':')) { ("ipv6", "ipv6", 128) } else { ("ipv4", "ip", 32) };
        for prefix in prefixes {
            writeln!(text, "{list} prefix-list pool permit {prefix} le {longest}").ok();
        }
        write!(
            text,
            "route-map from-nodes-{family} permit 10\n\
             \x20match {list} address prefix-list pool\n\
             exit\n"
        )
        .ok();
    }
    text.push_str("route-map nothing deny 10\nexit\n");
    text
}

// --- BIRD ---

fn bird(host: &Host, layout: &Layout, folder: &Path) -> Result<Spec, Error> {
    let configuration = folder.join("bird.conf");
    let text = match layout.fabric() {
        Some(_) if host.kind == HostKind::Gateway => leaves::spine(host, layout),
        Some(_) => leaves::bird(host, layout),
        None => bird_configuration(host, layout),
    };
    write(&configuration, &format!("log stderr all;\n{text}"))?;
    let path = |file: &str| folder.join(file).to_string_lossy().into_owned();
    let command = ["bird", "-f", "-c", &path("bird.conf"), "-s", &path("bird.ctl"), "-P", &path("bird.pid")];
    Ok(Spec {
        name: format!("bird-{}", host.name),
        place: host.name.clone(),
        command: command.map(str::to_owned).to_vec(),
    })
}

fn bird_configuration(host: &Host, layout: &Layout) -> String {
    let mut text = format!(
        "router id {id};\n\
         protocol device {{ scan time 10; }}\n\
         protocol bfd {{\n\
         \x20 interface \"*\" {{ interval {BFD_INTERVAL_MS} ms; multiplier {BFD_MULTIPLIER}; }};\n\
         }}\n",
        id = router_id(host),
    );
    // A session carries the family that it runs over: next hops of the other one need agreement on both sides. After a failure
    // BIRD by default refuses a peer for a minute or more; a node that is back must be accepted sooner.
    for (number, (lan, prefixes)) in layout.peering_networks(host).into_iter().zip(layout.advertised()).enumerate() {
        let family = family(lan);
        let accepted = prefixes.iter().map(|prefix| format!("{prefix}+")).collect::<Vec<_>>().join(", ");
        write!(
            text,
            "filter from_nodes_{family} {{\n\
             \x20 if net !~ [ {accepted} ] then reject;\n\
             \x20 if (65535, 0) ~ bgp_community then bgp_local_pref = 0;\n\
             \x20 accept;\n\
             }}\n\
             protocol kernel kernel_{family} {{ merge paths on limit 64; {family} {{ import none; export all; }}; }}\n\
             protocol bgp nodes{number} {{\n\
             \x20 local as {asn};\n\
             \x20 neighbor range {lan} as {NODES_ASN};\n\
             \x20 dynamic name \"nodes{number}_\";\n\
             \x20 passive on;\n\
             \x20 error wait time 1, 5;\n\
             \x20 bfd on;\n\
             \x20 {family} {{ import filter from_nodes_{family}; export none; import table on; }};\n\
             }}\n",
            asn = router_asn(&host.name),
        )
        .ok();
    }
    text
}

/// The word for the family of a prefix.
fn family(prefix: &str) -> &'static str {
    if prefix.contains(':') { "ipv6" } else { "ipv4" }
}
