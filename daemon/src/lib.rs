//! Parts that controller and speaker share: flags, logs, metrics and health over HTTP, TLS, signals and shutdown.
//!
//! | noun | what it is | from |
//! | --- | --- | --- |
//! | [`DaemonArgs`], [`flags`] | flags, parsed with the rules of Go's `flag` package | MetalLB |
//! | [`run`] | runtime, signal handlers and shutdown of a daemon | |
//! | [`Probes`], [`Readiness`] | answers of `/healthz` and `/readyz` | Kubernetes probes |
//! | [`Watchdog`] | finds event loops that hang | |
//! | [`SecureServing`], [`Access`] | metrics over TLS, for bearer tokens with permission | TokenReview, SubjectAccessReview |
//! | [`server::Server`], [`server::Limits`] | HTTP/1.1 server with limits | |
//! | [`tls::Identity`] | certificate chain and private key | RFC 5280 |

mod allocator;
mod authorization;
mod error;
pub mod flags;
mod http;
mod local_metrics;
mod log_limit;
mod logging;
pub mod metrics;
mod observable_counter;
mod runtime;
pub mod server;
mod signals;
pub mod tls;
mod watchdog;

pub use allocator::trim_memory;
pub use authorization::{Access, Authorize, SecureServing, SecureServingArgs, SecureServingError, secure_serving};
use clap::Args;
pub use error::{error_chain, print_error, print_remarks};
pub use http::{HttpError, Probes, Readiness, serve, serve_secure};
pub use local_metrics::read_local_metrics;
pub use logging::{LogLevel, init as init_logging};
pub use observable_counter::observable_counter;
pub use runtime::{RuntimeError, Threads, block_on, run};
pub use watchdog::Watchdog;

/// Flags of both daemons.
#[derive(Debug, Clone, Args)]
pub struct DaemonArgs {
    /// Log level.
    #[arg(long, env = "FERROLB_LOG_LEVEL", value_enum, default_value_t = LogLevel::Info)]
    pub log_level: LogLevel,
    /// TCP port of /metrics; 0 disables it. In a cluster, the port requires TLS and a bearer token. With --source dir=PATH, it serves
    /// plain HTTP on 127.0.0.1.
    #[arg(long, default_value_t = 9120)]
    pub port: u16,
    /// TCP port of /healthz and /readyz; 0 disables it. A controller in a cluster listens on all addresses. Otherwise the port is on
    /// 127.0.0.1.
    #[arg(long, default_value_t = 17472)]
    pub health_probe_port: u16,
}
