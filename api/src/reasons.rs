//! Reasons of events, and types and reasons of conditions. Alerts and scripts match their names, so none may change.

use std::fmt;

use serde::{Serialize, Serializer};

/// Defines an enum whose variants have names in the API, and the list of all variants.
macro_rules! named_enum {
    ($(#[$enum_doc:meta])* $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)* }) => {
        $(#[$enum_doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum $name { $($(#[$doc])* $variant,)* }

        impl $name {
            /// Every variant.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The name in the API.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }
    };
}

named_enum! {
    /// `reason` of an event; MetalLB's spelling where MetalLB has the same event.
    EventReason {
        /// A Service has got its addresses.
        IpAllocated = "IPAllocated",
        /// A Service has lost its addresses.
        ClearAssignment = "ClearAssignment",
        /// A Service cannot get an address.
        AllocationFailed = "AllocationFailed",
        /// A Service that prefers both families cannot get its second address.
        AdditionalAssignFailed = "AdditionalAssignFailed",
        /// No pool has the address of a Service any more, which keeps it for a grace period.
        AddressNotInPool = "AddressNotInPool",
        /// The addresses or the pool that a Service asks for are invalid.
        LoadBalancerFailed = "LoadBalancerFailed",
        /// The addresses in a Service's status form no IP family.
        NoLbIpsIpFamily = "nolbIPsIPFamily",
        /// A Service requires both families and has one cluster IP.
        NotEnoughClusterIps = "not enough clusterips",
        /// The cluster IPs of a Service form no IP family.
        NoClusterIpsIpFamily = "noclusterIPsIPFamily",
        /// A Service shares its address, and an advertisement has `serviceSelectors`.
        SharedIpWithServiceSelector = "sharedIPWithServiceSelector",
        /// A Service has an annotation in its deprecated form.
        DeprecatedAnnotation = "deprecatedAnnotation",
        /// A Service has an annotation that has no effect.
        UnknownAnnotation = "unknownAnnotation",
        /// A Service holds an address that would not be assigned.
        UnusableAddress = "UnusableAddress",
        /// Another Service, or another host, uses the address of a Service.
        AddressInUse = "AddressInUse",
        /// The status of a Service cannot be written.
        UpdateStatusFailed = "UpdateStatusFailed",
        /// Another program keeps changing the status of a Service.
        StatusOverwritten = "StatusOverwritten",
        /// The controller has found its own state inconsistent.
        InternalError = "InternalError",
        /// A node announces a Service.
        NodeAssigned = "nodeAssigned",
        /// No node can announce a Service.
        AnnounceFailed = "announceFailed",
        /// Another host claims an address that a node announces.
        AddressConflict = "AddressConflict",
        /// The owner of a Service's address is outside that address's subnet.
        OutsideSubnet = "OutsideSubnet",
        /// A Service lists an address of a pool in `spec.externalIPs`, which announces nothing.
        ExternalIpInPool = "ExternalIPInPool",
        /// Two BGPAdvertisements give a route different attributes.
        ConflictingAdvertisements = "conflictingAdvertisements",
        /// The Pods of an unreachable node were made not ready.
        EndpointsFailed = "EndpointsFailed",
        /// The Pods of an unreachable node are left to Kubernetes.
        EndpointsNotFailed = "EndpointsNotFailed",
        /// A kernel setting of a node should be changed.
        KernelSettings = "KernelSettings",
        /// A speaker has found a fault of its node that has no reason of its own.
        NodeFault = "NodeFault",
        /// The pods of a node have no working route, or its Node object has a mistake.
        PodsUnreachable = "podsUnreachable",
        /// A node has become a route reflector, or is no longer one.
        RouteReflectorChanged = "RouteReflectorChanged",
        /// A draining node advertises with GRACEFUL_SHUTDOWN.
        BgpDraining = "BGPDraining",
        /// A draining node has withdrawn its routes.
        BgpDrained = "BGPDrained",
        /// A node advertises all its routes again.
        BgpDrainEnded = "BGPDrainEnded",
        /// An object of the configuration has a problem.
        ConfigurationError = "ConfigurationError",
        /// A setting of the configuration has no effect.
        WithoutEffect = "WithoutEffect",
    }
}

named_enum! {
    /// `type` of a condition.
    ConditionType {
        /// The controllers' configuration is in force; in their `ConfigurationState`.
        PoolReconcilerValid = "poolReconcilerValid",
        /// A speaker's configuration is in force; in its `ConfigurationState`.
        ConfigReconcilerValid = "configReconcilerValid",
        /// The kernel of a speaker's node needs no change; in its `ConfigurationState`, without influence on the result.
        KernelSettingsValid = "kernelSettingsValid",
        /// The condition of a Pod that EndpointSlices follow.
        Ready = "Ready",
    }
}

named_enum! {
    /// `reason` of a condition. A false `kernelSettingsValid` lists the kinds of the wrong settings instead.
    ConditionReason {
        /// The configuration is in force.
        Reconciled = "Reconciled",
        /// The configuration is refused, or in force in part.
        ConfigurationError = "ConfigurationError",
        /// The kernel's settings are right.
        AsNeeded = "AsNeeded",
        /// Most speakers cannot reach the node of the Pod.
        NodeFailed = "NodeFailed",
    }
}
