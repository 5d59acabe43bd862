//! Node events for route reflectors that come and go. A label makes one, and changes the sessions of all nodes.

use std::collections::BTreeSet;

use ferrolb_api::EventReason;
use ferrolb_config::ObjectRef;
use ferrolb_source::{Event, EventType};

use super::{COMPONENT, Reports};

// === impl Reports ===

impl Reports {
    /// Sets the route reflectors; `None`: there is no mesh. Every speaker logs a change, and the one that `sends` reports it for all.
    pub(in crate::node) fn reflectors(&mut self, reflectors: Option<&BTreeSet<String>>, sends: bool) {
        let before = std::mem::replace(&mut self.reflectors, reflectors.cloned());
        let (Some(before), Some(now)) = (before, reflectors) else { return };

        let topology = match now.len() {
            0 => "all nodes have BGP sessions with each other".to_owned(),
            count => {
                format!("the other nodes have BGP sessions only with the route reflectors, of which there are {count}")
            }
        };
        for node in before.symmetric_difference(now) {
            let change = if now.contains(node) { "has become" } else { "is no longer" };
            let message = format!("node \"{node}\" {change} a route reflector; {topology}");
            let reason = EventReason::RouteReflectorChanged;
            tracing::info!(reason = reason.as_str(), "{message}");
            if sends {
                let object = ObjectRef::new("Node", "", &**node);
                self.send(Event {
                    event_type: EventType::Normal,
                    reason,
                    message,
                    object,
                    source: COMPONENT,
                    details: None,
                });
            }
        }
    }
}
