//! The lab: nodes, a client, a gateway and routers as network namespaces, with real ferrolb processes in them.
//!
//! ```text
//!   your terminal            mount + pid + network (+ user) namespace of the lab
//!  ┌────────────┐  control  ┌──────────────────────────────────────────────────────────────┐
//!  │ lab up     ├───────────┤ supervisor     switch: bridge br0, 10.10.0.0/16              │
//!  │ lab kill … │  socket   │                ├── gateway  10.10.0.1                        │
//!  │ a test     │           │                ├── control  10.10.0.2   (ferrolb-controller) │
//!  └────────────┘           │                ├── node-1   10.10.0.11  (ferrolb-speaker)    │
//!                           │                ├── node-2   10.10.0.12     10.244.2.2:8080   │
//!                           │                └── client   10.10.0.100                      │
//!                           └──────────────────────────────────────────────────────────────┘
//! ```
//!
//! | noun | what it is | from |
//! | --- | --- | --- |
//! | [`Lab`] | the handle to a running lab: faults, manifests, commands on hosts | |
//! | [`Layout`], [`Host`] | the hosts with their names and addresses | |
//! | supervisor | the process that makes the network and runs the daemons | |
//! | [`Fault`] | a crash, cut, drain or pause, or its repair | |
//! | [`Probe`] | new TCP connections every few milliseconds; its figure is the [`Gap`] without a success | |
//! | long-lived connection | a TCP connection that the probe keeps to each address of a Service; its end is a [`Reset`] | |
//! | observer | sends ARP requests and neighbor solicitations, captures [`Announcement`]s | RFC 826, 5227, 4861 |
//! | [`apiserver::ControlPlane`] | etcd and kube-apiserver alone | Kubernetes |
//! | [`cluster::Cluster`] | a lab whose hosts run kubelet, containerd and kube-proxy, or are kind's nodes | Kubernetes |
//! | [`chaos`] | random faults; after each, exactly one node answers for an address | |
//! | [`chaos::compare`] | the same events with ferrolb and with MetalLB, and what clients lose | |
//! | [`Fabric`], [`fabric`] | nodes behind two leaves and a spine; the events of such a network, and what clients lose | RFC 7938 |
//! | [`consistency`] | random edits of Services while controllers are killed, with a checker of invariants | |
//! | [`image`] | a container image without a container engine | OCI image layout |
//!
//! ```no_run
//! use ferrolb_lab::{Lab, Options};
//!
//! let lab = Lab::up(Options::default())?;
//! let address = lab.wait_for_address("default/web")?;
//! let owner = lab.wait_for_owner(address)?;
//! let report = lab.gap((address, 80), |lab| lab.kill(&owner))?;
//! assert!(report.attempts > 0);
//! # Ok::<(), ferrolb_lab::Error>(())
//! ```
//!
//! Everything is in namespaces of its own: when `lab up` ends, in whatever way, the kernel removes all of it. Nothing is named,
//! mounted or written outside, but for the control groups of a cluster's pods and the folder of a control plane, which `cleanup`
//! removes.

mod apibench;
pub mod apiserver;
mod backend;
mod bench;
mod binaries;
pub mod chaos;
mod cleanup;
pub mod cli;
mod client;
mod clock;
pub mod cluster;
mod conntrack;
pub mod consistency;
pub mod control_plane;
mod defect;
mod demo;
mod error;
pub mod fabric;
mod flows;
pub mod host_tools;
mod id_map;
pub mod image;
mod image_root;
mod lab;
mod layout;
mod libraries;
mod missing;
mod namespaces;
mod observer;
mod options;
pub mod ordinary;
mod pools;
mod privileges;
mod probe;
mod protocol;
pub mod releases;
mod report;
mod requirements;
mod skip;
mod supervisor;
mod table;
mod up;
mod usage;
mod variant;

pub use self::binaries::lab as program;
pub use self::clock::{polling_interval, throughout};
pub use self::defect::{Defect, FAULTS_SHOW_WITHIN};
pub use self::error::Error;
pub use self::flows::{Flow, Traffic};
pub use self::lab::{Capture, Flows, Lab, Packets, Ping, Probe};
pub use self::layout::{Fabric, Family, Host, HostKind, Layout, Mac, Pod, RouteMode, Router};
pub use self::missing::Missing;
pub use self::namespaces::{KUBECONFIG, KUBECTL};
pub use self::observer::{Announcement, Answer};
pub use self::options::{Api, Options};
pub use self::probe::{Gap, NodeAddress, ProbeLine, ProbeOptions, ProbeReport, Progress, Reset};
pub use self::protocol::{Carrier, Event, Exit, Fault, Groups, HostState, ProcessState, ServiceState, State};
pub use self::report::{Connections, Durations};
pub use self::requirements::{
    missing_command, missing_for, missing_for_host, missing_requirements, missing_rewriting, missing_routers,
};
pub use self::skip::skip;
pub use self::variant::HostVariant;
