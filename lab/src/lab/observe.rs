//! Observation of a [`Lab`](super::Lab) from its LAN: hosts that answer for an address, and announcements with their times.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::Lab;
use super::background::Background;
use crate::binaries;
use crate::error::Error;
use crate::observer::{Announcement, Answer};

/// Time for which [`Lab::answerers`] collects answers. A node answers within a few milliseconds; the rest allows for a busy
/// machine and for lost requests.
const ANSWERS: Duration = Duration::from_millis(250);

/// The announcements on a LAN since [`Lab::capture`] returned. Dropping it ends the capture.
#[derive(Debug)]
pub struct Capture(Background<CaptureState>);

/// The announcements captured so far.
#[derive(Debug, Default)]
struct CaptureState {
    listening: bool,
    announcements: Vec<Announcement>,
}

// === impl Lab ===

impl Lab {
    /// Sends ARP or NDP requests for `addresses` on the LAN of the host `from`, with the addresses of a separate observer, and
    /// collects every answer within `duration`. No neighbour table is touched.
    ///
    /// # Errors
    /// [`Error::Refused`] for a name that is no host, or when its interface is missing.
    pub fn answers(
        &self,
        from: &str,
        addresses: &[IpAddr],
        duration: Duration,
    ) -> Result<BTreeMap<IpAddr, Vec<Answer>>, Error> {
        let program = binaries::lab()?.to_string_lossy().into_owned();
        // Observers that may run at the same time have different numbers, and so different addresses.
        let number = match from {
            "client" => "200",
            "gateway" => "201",
            _ => "202",
        };
        let duration = format!("{}us", duration.as_micros());
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        let mut command = vec![program.as_str(), "ask-here", "--number", number, "--for", &duration];
        command.extend(addresses.iter().map(String::as_str));
        let output = self.exec(from, &command)?;
        if !output.status.success() {
            let reason = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(Error::Refused { reason });
        }
        Ok(serde_json::from_slice(&output.stdout)?)
    }

    /// The hosts that answer for each of `addresses` when `from` asks; an unknown host is named by its hardware address.
    ///
    /// # Errors
    /// As [`Lab::answers`].
    pub fn answerers(&self, from: &str, addresses: &[IpAddr]) -> Result<BTreeMap<IpAddr, BTreeSet<String>>, Error> {
        let mut hosts = BTreeMap::<IpAddr, BTreeSet<String>>::new();
        for (address, answers) in self.answers(from, addresses, ANSWERS)? {
            let of_address = hosts.entry(address).or_default();
            for answer in answers {
                of_address.insert(self.host_with(answer.mac)?.unwrap_or_else(|| answer.mac.to_string()));
            }
        }
        Ok(hosts)
    }

    /// Listens to announcements on the LAN of the host `from`: gratuitous ARP, or unsolicited neighbor advertisements
    /// with `v6`. It captures frames from the return of this function on.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn capture(&self, from: &str, v6: bool) -> Result<Capture, Error> {
        self.listen(from, if v6 { "ndp" } else { "arp" })
    }

    /// Captures BGP UPDATEs that advertise an IPv4 address, on the link of the host `from`.
    ///
    /// # Errors
    /// When it cannot be started.
    pub(crate) fn capture_updates(&self, from: &str) -> Result<Capture, Error> {
        self.listen(from, "bgp")
    }

    fn listen(&self, from: &str, what: &str) -> Result<Capture, Error> {
        let program = binaries::lab()?.to_string_lossy().into_owned();
        let words = [program.as_str(), "capture-here", what];
        // The first line, `null`, says that the socket is open.
        let update = |state: &mut CaptureState, line: Option<Announcement>| match line {
            None => state.listening = true,
            Some(announcement) => state.announcements.push(announcement),
        };
        let capture = Capture(Background::start(self.command(from, &words)?, "", update)?);
        capture.0.wait_for(|state| state.listening.then_some(()))?;
        Ok(capture)
    }
}

// === impl Capture ===

impl Capture {
    /// The announcements so far, in the order of their arrival.
    pub fn seen(&self) -> Vec<Announcement> {
        self.0.read(|state| state.announcements.clone())
    }
}
