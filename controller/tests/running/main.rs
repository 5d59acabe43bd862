//! The running controller: flags, its Lease, the gossip key, webhooks and their certificate.

mod api_server;
mod flags;
mod gossip_key;
mod lease;
mod lease_client;
mod once;
mod secure_serving;
mod support;
mod webhook;
mod webhook_certificate;
mod webhook_rotation;
