//! The faults and remarks that one speaker sees. The command line merges those of all speakers.
//!
//! ```text
//! Node, DriverState ──> of_node ──> FaultList ─┬─ its content ──> status, the page, ferrolb_faults
//!                                              └─ its changes ──> log, events
//! ```
//!
//! A new fault is a row of [`FaultCode`](crate::admin::FaultCode) and a check in one of these files.

mod addresses;
mod avoidance;
mod checks;
mod configuration;
mod control_plane;
mod driver_state;
mod kernel;
mod list;
mod nodes;
mod pods;
mod return_path;
mod sessions;
mod speaker;
mod stale_routes;
mod subnets;
mod uplinks;

pub(crate) use self::addresses::in_use;
pub use self::avoidance::AvoidanceState;
pub use self::driver_state::{ControlPlaneState, DriverState, Feature, Sysctls};
pub use self::kernel::{failed_settings, forwarding_off, kernel_settings};
pub use self::list::FaultList;
pub(crate) use self::nodes::without_serving_pod;
pub(crate) use self::return_path::ReturnRoutes;
pub(crate) use self::sessions::awaited_compat;
pub use self::sessions::of_sessions;
pub(crate) use self::speaker::waiting;
use crate::admin::Fault;
use crate::node::{Node, Time};

/// All faults and remarks of a node, in order.
pub fn of_node(now: Time, node: &Node, drivers: &DriverState) -> Vec<Fault> {
    let mut faults = Vec::new();
    speaker::check(node, drivers, &mut faults);
    configuration::check(node, &mut faults);
    kernel::check(node, drivers, &mut faults);
    avoidance::check(node, &drivers.avoidance, &mut faults);
    pods::check(node, drivers, &mut faults);
    sessions::check(node, drivers, &mut faults);
    faults.extend(uplinks::masquerading(node, drivers));
    checks::check(now, node, &mut faults);
    control_plane::check(node, drivers, &mut faults);

    // A speaker that is not ready does not know the other members, nor what they announce.
    if node.waits_for().is_none() {
        nodes::check(node, drivers, &mut faults);
        addresses::check(now, node, drivers, &mut faults);
        stale_routes::check(now, node, &drivers.bgp, &mut faults);
        subnets::check(node, &mut faults);
        faults.extend(uplinks::unanswered_address(node));
    }

    faults.sort();
    faults.dedup();
    faults
}
