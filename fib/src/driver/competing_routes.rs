//! Routes of other programs that compete with those of this one, for an operator's diagnosis.

use std::io;

use ferrolb_table::Table;
use ipnet::IpNet;
use rtnetlink::packet_route::route::RouteMessage;

use super::route_filter::RouteFilter;
use super::route_message::entry;
use crate::links::Links;
use crate::routes::MAIN_TABLE;

/// The routes of other programs in the main table: for each prefix the lowest metric, and the route with that metric as text.
#[derive(Debug, Default)]
pub struct CompetingRoutes(Table<(u32, String)>);

// === impl CompetingRoutes ===

impl CompetingRoutes {
    /// Reads all routes but those with this protocol number. `links` name the interfaces.
    ///
    /// # Errors
    /// The netlink socket fails.
    pub async fn read(protocol: u8, links: &Links) -> io::Result<Self> {
        let mut routes = Table::<(u32, String)>::default();
        let add = |message: RouteMessage| {
            let Some(route) = entry(&message).filter(|route| route.table == MAIN_TABLE) else { return };
            if routes.get(&route.prefix).is_none_or(|(lowest, _)| route.metric < *lowest) {
                // Without the prefix, the routes of a full table share a few texts.
                let text = route.describe(links);
                let text = text.split_once(' ').map_or("", |(_prefix, rest)| rest);
                routes.set(route.prefix, Some((route.metric, text.to_owned())));
            }
        };
        RouteFilter::NotOf(&[protocol; 2]).for_each(add).await?;
        Ok(Self(routes))
    }

    /// The route to exactly this prefix with this metric or a lower one, as text.
    pub fn competing_with(&self, prefix: &IpNet, metric: u32) -> Option<String> {
        self.0.get(prefix).filter(|(lowest, _)| *lowest <= metric).map(|(_, text)| format!("{prefix} {text}"))
    }

    /// The longest prefix that contains a destination, and its route as text.
    pub fn lookup(&self, destination: &IpNet) -> Option<(IpNet, String)> {
        self.0.longest_match(destination).map(|(prefix, (_, text))| (prefix, format!("{prefix} {text}")))
    }
}
