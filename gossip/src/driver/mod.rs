//! Driver: runs the state machine [`Gossip`] with a UDP socket on a thread of its own, so that a busy speaker does not
//! delay the answers to probes.
//!
//! The thread inherits priority and CPU affinity from the caller of [`spawn`]. All queues are bounded; only the latest
//! [`View`] is kept.

mod error;
mod handle;
mod run;

use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Instant, SystemTime};

use ring::rand::{SecureRandom, SystemRandom};

pub use self::error::{Error, KeyFileError, NotRunning};
pub use self::handle::Handle;

use self::run::Driver;
use crate::config::Config;
use crate::identity::{Identity, NodeName, canonical};
use crate::key::KeyRing;
use crate::machine::Gossip;
use crate::profile::Profile;
use crate::view::View;

/// Requested size of the socket's receive buffer in bytes: room for the datagrams of a few hundred nodes that join at
/// once. The kernel caps it at `net.core.rmem_max`.
const RECEIVE_BUFFER: usize = 1 << 20;

/// Binds a UDP socket to `config.advertise` and starts the thread. Port 0 takes any free port and advertises that one.
///
/// # Errors
/// When the socket cannot be bound or the thread cannot be started. Nothing runs then.
pub fn spawn(mut config: Config) -> Result<Handle, Error> {
    let (socket, advertise) = bind(config.advertise)?;
    config.advertise = advertise;

    let gossip = Gossip::new(config, now());
    start(gossip.view(), socket, |driver| driver.run(gossip))
}

/// Like [`spawn`], for a node that has no keys yet. The state machine starts at the first [`Input::Keys`](crate::Input::Keys).
/// Until then nothing is sent and the view is not [ready](View::ready), however long that takes: the other members are unknown.
///
/// # Errors
/// As [`spawn`].
pub fn spawn_without_keys(
    name: NodeName,
    advertise: SocketAddr,
    profile: Profile,
    cluster_id: String,
) -> Result<Handle, Error> {
    let (socket, advertise) = bind(advertise)?;
    let view = Arc::new(View::new(Identity::new(name.clone(), advertise, boot_stamp())));

    start(view, socket, move |mut driver| {
        let Some((keys, commands)) = driver.wait_for_keys() else { return };
        // The boot stamp is taken only now: the machine derives its wall clock from it.
        let config = match Config::new(name, advertise, profile, cluster_id, keys) {
            Ok(config) => config,
            Err(error) => return tracing::error!(error = &error as &dyn std::error::Error, "gossip cannot start"),
        };

        let mut gossip = Gossip::new(config, now());
        driver.views.send_replace(gossip.view());
        for command in commands {
            gossip.handle(now(), command);
        }
        driver.run(gossip);
    })
}

/// Binds the non-blocking gossip socket; also returns its address.
fn bind(addr: SocketAddr) -> Result<(UdpSocket, SocketAddr), Error> {
    let unusable = |source| Error::Socket { addr, source };
    let socket = UdpSocket::bind(addr).map_err(|source| Error::from_bind(addr, source))?;
    socket.set_nonblocking(true).map_err(unusable)?;
    let advertise = canonical(socket.local_addr().map_err(unusable)?);
    // With a smaller buffer, rare bursts lose datagrams; push-pull repairs that.
    socket2::SockRef::from(&socket).set_recv_buffer_size(RECEIVE_BUFFER).ok();
    Ok((socket, advertise))
}

/// Starts the thread, which calls `run`.
fn start(view: Arc<View>, socket: UdpSocket, run: impl FnOnce(Driver) + Send + 'static) -> Result<Handle, Error> {
    let advertise = view.me.addr;
    let no_thread = |source| Error::Thread { source };
    let (driver, commands) = Driver::new(view, socket).map_err(no_thread)?;
    let (view, counters, turns) =
        (driver.views.subscribe(), driver.counters.subscribe(), Arc::downgrade(&driver.turns));
    let thread = thread::Builder::new().name("gossip".to_owned()).spawn(|| run(driver)).map_err(no_thread)?;
    Ok(Handle { view, turns, counters, commands: Arc::new(commands), thread, advertise })
}

// === impl Config ===

impl Config {
    /// Configuration for this start of the process: draws session and seed, and reads the wall clock for the boot
    /// stamp.
    ///
    /// # Errors
    /// When the system's random number generator fails.
    pub fn new(
        name: NodeName,
        advertise: SocketAddr,
        profile: Profile,
        cluster_id: String,
        keys: impl Into<KeyRing>,
    ) -> Result<Self, Error> {
        let mut session = [0; 16];
        let mut seed = [0; 8];
        let random = SystemRandom::new();
        random.fill(&mut session).and_then(|()| random.fill(&mut seed)).or(Err(Error::NoRandomNumbers))?;
        let (keys, boot, seed) = (keys.into(), boot_stamp(), u64::from_ne_bytes(seed));
        Ok(Self { name, advertise, profile, cluster_id, keys, boot, session, seed })
    }
}

// === impl KeyRing ===

impl KeyRing {
    /// Reads a key file: one base64 key of 32 bytes per line, and the first key encrypts; see [`KeyRing::from_lines`].
    ///
    /// # Errors
    /// When the file cannot be read, a line is not a key, or there are none or too many. The message names the path and
    /// the expected format, and never shows the file's content.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, KeyFileError> {
        let path = path.as_ref();
        let bytes = std::fs::read(path).map_err(|source| KeyFileError::Read { path: path.into(), source })?;
        // Lossy conversion is safe: invalid UTF-8 is not base64 either.
        Self::from_lines(&String::from_utf8_lossy(&ferrolb_text::to_utf8(bytes)))
            .map_err(|source| KeyFileError::Ring { path: path.into(), source })
    }
}

/// Boot stamp of this start: milliseconds since the Unix epoch.
#[expect(clippy::disallowed_methods, reason = "the driver reads the clock for the state machine")]
fn boot_stamp() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[expect(clippy::disallowed_methods, reason = "the driver reads the clock for the state machine")]
fn now() -> Instant {
    Instant::now()
}
