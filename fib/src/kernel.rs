//! The requests of the [reconciler](crate::reconciler) to a kernel, and the kernel's answers and notifications.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_table::Table;
use ipnet::IpNet;

pub use crate::numbers::LOOP_TABLE;
use crate::plan::KernelPlan;
use crate::routes::{ANY_PROTOCOL, Family, Route, RouteEntry};

/// The routing tables and policy rules of a network namespace. An error means that the kernel cannot be asked; what a request has changed
/// is unknown then.
#[expect(clippy::missing_errors_doc, reason = "the same for all")]
pub trait Kernel {
    /// Takes notifications of changes that others have made. There are some from the first call on.
    fn notifications(&mut self) -> io::Result<Vec<Notification>>;

    /// Changes routes of a table, in order. Returns the changes that the kernel refuses, with its error numbers.
    fn write(&mut self, table: u32, protocol: u8, changes: &[Change]) -> io::Result<Vec<(Change, i32)>>;

    /// Lists routes.
    fn dump(&mut self, selection: &Selection) -> io::Result<Dump>;

    /// The route that packets to an address take, with all of its paths that are alive; `None`: they are not forwarded.
    fn covering_route(&mut self, address: IpAddr) -> io::Result<Option<RouteEntry>>;

    /// Lists the rules; `None`: the list was not complete.
    fn dump_rules(&mut self) -> io::Result<Option<BTreeSet<Rule>>>;

    /// Adds or removes a rule. Returns the error number if the kernel refuses.
    fn write_rule(&mut self, change: &RuleChange) -> io::Result<Option<i32>>;
}

/// A call of a [`Kernel`].
#[derive(Debug, Clone)]
pub enum Request {
    /// [`Kernel::write`].
    Write {
        /// Number of the table.
        table: u32,
        /// Protocol number of the routes.
        protocol: u8,
        /// The changes.
        changes: Vec<Change>,
    },
    /// [`Kernel::dump`].
    Dump(Selection),
    /// [`Kernel::covering_route`] for each address.
    Lookup(Vec<IpAddr>),
    /// [`Kernel::dump_rules`].
    DumpRules,
    /// [`Kernel::write_rule`].
    WriteRule(RuleChange),
}

/// The result of the [`Request`] of the same name.
#[derive(Debug)]
pub enum Answer {
    /// The refused changes.
    Write(Vec<(Change, i32)>),
    /// The routes.
    Dump(Box<Dump>),
    /// The covering route of each address.
    Lookup(Vec<(IpAddr, Option<RouteEntry>)>),
    /// The rules.
    DumpRules(Option<BTreeSet<Rule>>),
    /// The error number of a refusal.
    WriteRule(Option<i32>),
}

/// A change of one route. The kernel knows a route by its prefix and metric.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Add a route, unless there is one of any program.
    Add(IpNet, Arc<Route>),
    /// Add a route, in place of the first one of any program (Linux `fib_table_insert`, `fib6_add_rt2node`).
    Replace(IpNet, Arc<Route>),
    /// Remove the route with this metric, if it has the protocol number.
    Remove(IpNet, u32),
}

/// A policy rule, which looks up packets in a table before the main table.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    /// The family of the packets.
    pub family: Family,
    /// The packets.
    pub selector: Selector,
    /// Number of the table.
    pub table: u32,
}

/// The packets of a [`Rule`]. Each kind has its [priority](crate::numbers).
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Selector {
    /// `iif`, for loop prevention.
    Input(String),
    /// `oif`, for the tunnel.
    Output(String),
    /// `fwmark`, for the return path.
    Mark {
        /// The mark.
        value: u32,
        /// The bits that count.
        mask: u32,
    },
}

/// A change of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RuleChange {
    /// Add the rule.
    Add(Rule),
    /// Remove the rule.
    Remove(Rule),
}

/// A change that another program or the kernel itself has made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notification {
    /// A route was added, perhaps in place of another one.
    RouteAdded(RouteEntry),
    /// A route was removed, or one of its paths.
    RouteRemoved(RouteEntry),
    /// A policy rule was added or removed.
    Rule,
    /// The link with this index has changed or lost an address. The kernel may have removed IPv4 routes with it, and says nothing of them.
    Link(u32),
    /// Notifications were lost.
    Overrun,
}

/// The routes that a dump is for.
#[derive(Debug, Clone)]
pub struct Selection {
    /// Number of the table.
    pub table: u32,
    /// Protocol number.
    pub protocol: u8,
    /// Also the routes of other programs into the pod networks of this plan.
    pub others: Option<Arc<KernelPlan>>,
}

/// The routes of a [`Selection`].
///
/// While a table changes, the kernel may list a route twice or not at all, and does not say so (Linux `fib6_dump_table` starts again and
/// skips by count). So a route that is listed was there, but one that is not listed may be there too.
#[derive(Debug, Default)]
pub struct Dump {
    /// The first route to each prefix.
    pub(crate) routes: Table<Route>,
    /// Other routes to these prefixes.
    pub(crate) further: Vec<(IpNet, Route)>,
    /// The routes of other programs.
    pub(crate) others: Vec<RouteEntry>,
    /// Number of routes that the kernel has listed.
    pub(crate) listed: usize,
    /// The dump was interrupted, or has ended in an error.
    pub(crate) broken: bool,
}

// === impl Request ===

impl Request {
    /// Carries out the request.
    ///
    /// # Errors
    /// The kernel cannot be asked.
    pub fn send(self, kernel: &mut impl Kernel) -> io::Result<Answer> {
        Ok(match self {
            Self::Write { table, protocol, changes } => Answer::Write(kernel.write(table, protocol, &changes)?),
            Self::Dump(selection) => Answer::Dump(Box::new(kernel.dump(&selection)?)),
            Self::Lookup(addresses) => {
                let mut routes = Vec::with_capacity(addresses.len());
                for address in addresses {
                    routes.push((address, kernel.covering_route(address)?));
                }
                Answer::Lookup(routes)
            }
            Self::DumpRules => Answer::DumpRules(kernel.dump_rules()?),
            Self::WriteRule(change) => Answer::WriteRule(kernel.write_rule(&change)?),
        })
    }
}

// === impl Change ===

impl Change {
    /// The prefix of the route.
    pub const fn prefix(&self) -> IpNet {
        match self {
            Self::Add(prefix, _) | Self::Replace(prefix, _) | Self::Remove(prefix, _) => *prefix,
        }
    }
}

// === impl Dump ===

impl Dump {
    /// Adds a route that the kernel lists, if it is selected and no repetition.
    pub(crate) fn add(&mut self, selection: &Selection, entry: RouteEntry) {
        self.listed += 1;
        if entry.table != selection.table {
            return;
        }

        let prefix = entry.prefix;
        if [entry.protocol, ANY_PROTOCOL].contains(&selection.protocol)
            && let Some(route) = entry.route()
        {
            match self.routes.get(&prefix) {
                None => drop(self.routes.set(prefix, Some(route))),
                Some(first) if *first == route => {}
                Some(_) => self.further.push((prefix, route)),
            }
        } else if selection.others.as_ref().is_some_and(|plan| plan.pod_network_of(&prefix).is_some()) {
            self.others.push(entry);
        }
    }
}
