//! ferrolb on a real Kubernetes cluster: the chart installed by helm, the image in pods, kube-proxy's rules, and what
//! happens there when nodes, cables, etcd and the API server go.
//!
//! One cluster serves most tests, one after the other; each finds it installed, whole, and with `web` beside the ordinary Services.
//! Objects that a test has added are deleted. After a failure, or a change that remains, the next test gets a new cluster.

mod bgp;
#[path = "../web/browser.rs"]
#[expect(dead_code, reason = "the tests of the page use the rest")]
mod browser;
mod calico;
mod cautious;
mod chaos;
mod checks;
mod cni;
mod common;
mod configuration;
mod conformance;
mod connections;
mod controllers;
mod dead_endpoints;
mod fabric;
mod failover;
mod faults;
mod fixed_addresses;
mod flannel;
mod forgotten_values;
mod ingress;
mod installation;
mod interruptions;
mod invalid_values;
mod inventory;
mod kind;
mod kube_proxy;
mod kube_router;
mod lifetime;
mod manual;
mod migration;
mod monitoring;
mod networks;
mod new_cluster;
mod node_failure;
mod nodes;
mod openshift;
mod passwords;
mod planned;
mod plugin;
mod pod_network;
mod pods;
mod quic;
mod quickstart;
mod routes;
mod scraping;
mod security;
#[path = "../web/site.rs"]
#[expect(dead_code, reason = "the tests of the page use the rest")]
mod site;
mod stale_cni;
#[path = "../manual/text.rs"]
mod text;
mod upgrade;
mod web;
