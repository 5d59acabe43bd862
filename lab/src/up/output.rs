//! Output of `lab up`: lines for a person with the time since the start, or events as JSON lines for a program.

use std::fmt::Write as _;
use std::time::Instant;

use super::UpOptions;
use crate::clock;
use crate::error::Error;
use crate::layout::{Family, Layout};
use crate::protocol::Event;
use crate::report::{print, print_json};

/// Prints the events of a lab.
pub(super) struct EventPrinter<'a> {
    up: &'a UpOptions,
    began: Instant,
}

impl<'a> EventPrinter<'a> {
    pub(super) fn new(up: &'a UpOptions) -> Self {
        Self { up, began: clock::now() }
    }

    /// Prints what happened.
    pub(super) fn event(&mut self, event: &Event) -> Result<(), Error> {
        if self.up.managed {
            return print_json(event);
        }
        let mut text = format!("{:8.3}  {event}\n", self.began.elapsed().as_secs_f64());
        if let Event::Ready { layout } = event {
            text.push_str(&hosts(layout));
            text.push_str(&match self.up.cluster {
                None => how_to_use_lab(&self.up.name, layout),
                Some(_) => how_to_use_cluster(&self.up.name),
            });
        }
        print(&text)
    }

    /// Prints that the lab is gone.
    pub(super) fn down(&mut self) -> Result<(), Error> {
        if self.up.managed {
            return Ok(());
        }
        self.event(&Event::Progress { text: "down: nothing is left".to_owned() })
    }
}

fn hosts(layout: &Layout) -> String {
    let mut text = String::from("\n");
    for host in layout.hosts() {
        let addresses: Vec<String> = host.addresses.iter().map(ToString::to_string).collect();
        let pods = host.pod.as_ref().map_or_default(|pod| format!("  pods {}", pod.cidrs.join(", ")));
        writeln!(text, "    {:<9} {}  {}{pods}", host.name, host.mac, addresses.join("  ")).ok();
    }
    text
}

fn how_to_use_lab(name: &str, layout: &Layout) -> String {
    let vip = match (layout.family() == Family::Ipv6, layout.firewall().is_some()) {
        (false, false) => "10.10.52.0",
        (false, true) => "10.30.0.128",
        (true, false) => "[fd00:10:10::52:0]",
        (true, true) => "[fd00:10:30::52:0]",
    };
    let option = if name == "lab" { String::new() } else { format!(" --name {name}") };
    format!(
        "\n  In another terminal:\n\
         \x20   cargo lab{option} status\n\
         \x20   cargo lab{option} exec client curl --no-progress-meter http://{vip}\n\
         \x20   cargo lab{option} kill node-1        cargo lab{option} heal node-1\n\
         \x20   cargo lab{option} probe {vip}:80 --for 5s\n\
         \x20 Ctrl-C here, or cargo lab{option} down, ends it.\n\n"
    )
}

fn how_to_use_cluster(name: &str) -> String {
    let option = if name == "cluster" { String::new() } else { format!(" --name {name}") };
    format!(
        "\n  In another terminal:\n\
         \x20   cargo lab cluster{option} kubectl get nodes\n\
         \x20   cargo lab cluster{option} helm install ferrolb charts/ferrolb -n ferrolb-system --create-namespace \\\n\
         \x20     --set image.pullPolicy=Never,routeDistribution.enabled=true -f values.yaml --wait\n\
         \x20   cargo lab cluster{option} crash node-1        cargo lab cluster{option} restore node-1\n\
         \x20   cargo lab --name {name} exec client curl --no-progress-meter http://10.10.52.0\n\
         \x20 Ctrl-C here, or cargo lab cluster{option} down, ends it.\n\n"
    )
}
