//! Client of a speaker's admin socket.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use ferrolb_speaker::admin::{Request, Response};
use serde_json::Value;

use crate::output::Failure;

/// Time for the speaker to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest list of routes in octets, about 200,000 routes. A table takes 30 times as much memory, and that in the speaker's container.
const MAX_ROUTE_LIST: u64 = 32 << 20;

/// Sends a request and returns the response.
pub(crate) fn request(socket: &Path, request: &Request) -> Result<Value, Failure> {
    send(socket, request).map(|(value, _stream)| value)
}

/// Sends a request. Returns the response and the lines that follow it until the speaker closes the connection or `time` has passed.
pub(crate) fn request_lines(
    socket: &Path,
    request: &Request,
    time: Option<Duration>,
) -> Result<(Value, Lines), Failure> {
    let (value, reader) = send(socket, request)?;
    #[expect(clippy::disallowed_methods, reason = "the duration is an option of the command")]
    let until = time.and_then(|time| Instant::now().checked_add(time));
    Ok((value, Lines { reader, until, closed_by_speaker: false }))
}

/// Lines that follow a response.
pub(crate) struct Lines {
    reader: BufReader<UnixStream>,
    until: Option<Instant>,
    closed_by_speaker: bool,
}

// === impl Lines ===

impl Lines {
    /// The next line; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<String>, Failure> {
        let failed = |error: std::io::Error| Failure::Failed(format!("reading from the speaker failed: {error}"));
        let mut line = Vec::new();
        loop {
            #[expect(clippy::disallowed_methods, reason = "the duration is an option of the command")]
            let left = self.until.map(|until| until.saturating_duration_since(Instant::now()));
            if left.is_some_and(|left| left.is_zero()) {
                return Ok(None);
            }
            self.reader.get_ref().set_read_timeout(left).map_err(failed)?;
            match self.reader.read_until(b'\n', &mut line) {
                Ok(_) if line.ends_with(b"\n") => return Ok(Some(String::from_utf8_lossy(&line).into_owned())),
                Ok(_) => {
                    self.closed_by_speaker = true;
                    return Ok(None);
                }
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(error) => return Err(failed(error)),
            }
        }
    }

    /// Closes the connection when standard input ends, which is how a command in a pod learns that its client has disconnected.
    pub(crate) fn end_with_stdin(&self) -> Result<(), Failure> {
        let failed = |error: std::io::Error| Failure::Failed(format!("cannot watch standard input: {error}"));
        let stream = self.reader.get_ref().try_clone().map_err(failed)?;
        let watch = move || {
            let mut discarded = [0; 64];
            while std::io::stdin().read(&mut discarded).is_ok_and(|read| read > 0) {}
            // Fails if the speaker has closed the connection already.
            stream.shutdown(Shutdown::Both).ok();
        };
        std::thread::Builder::new().name("stdin".to_owned()).spawn(watch).map(drop).map_err(failed)
    }

    /// Whether the speaker closed the connection.
    pub(crate) fn closed_by_speaker(&self) -> bool {
        self.closed_by_speaker
    }
}

/// Connects and sends a request that is already encoded.
pub(crate) fn connect(socket: &Path, request: &str) -> std::io::Result<UnixStream> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(format!("{request}\n").as_bytes())?;
    Ok(stream)
}

/// The meaning of an error of the socket.
pub(crate) fn failure(socket: &Path, error: &std::io::Error) -> Failure {
    let path = socket.display();
    let is = |kinds: &[ErrorKind]| kinds.contains(&error.kind());
    Failure::Failed(if is(&[ErrorKind::NotFound, ErrorKind::ConnectionRefused]) {
        format!("no speaker listens on {path}; is it running on this node? Use --socket for another path")
    } else if is(&[ErrorKind::PermissionDenied]) {
        format!("{path} may only be used by the speaker's user; try as root")
    } else if is(&[ErrorKind::WouldBlock, ErrorKind::TimedOut]) {
        format!("the speaker at {path} does not answer")
    } else {
        format!("{path}: {error}")
    })
}

/// Sends a request. Returns the response and the stream with any further lines.
fn send(socket: &Path, request: &Request) -> Result<(Value, BufReader<UnixStream>), Failure> {
    let failed = |error| failure(socket, &error);
    let text = serde_json::to_string(request).map_err(|error| Failure::Failed(error.to_string()))?;
    let mut reader = BufReader::new(connect(socket, &text).map_err(failed)?);
    let mut line = String::new();
    let is_list = matches!(request, Request::KernelRoutes | Request::BgpRoutes { .. });
    let mut limited = (&mut reader).take(if is_list { MAX_ROUTE_LIST } else { u64::MAX });
    limited.read_line(&mut line).map_err(failed)?;
    if limited.limit() == 0 {
        return Err(Failure::Failed(format!(
            "the list of routes is longer than {} MiB; look up one with `ferrolb explain-route`, or save all with \
             `ferrolb bgp dump --mrt --rib received` or `ip route show proto 179`",
            MAX_ROUTE_LIST >> 20
        )));
    }
    match serde_json::from_str(&line) {
        Ok(Response::Ok(value)) => Ok((value, reader)),
        Ok(Response::Error(message)) => Err(Failure::BadInput(message)),
        Ok(Response::Unavailable(message)) => Err(Failure::Failed(message)),
        Err(_) if line.is_empty() => Err(Failure::Failed(format!(
            "the speaker at {} has not answered: it hangs, or is stopping",
            socket.display()
        ))),
        Err(error) => Err(Failure::Failed(format!("cannot parse the speaker's answer: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn a_list_of_routes_past_the_limit_is_refused_with_what_to_use_instead() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("speaker.sock");
        let listener = UnixListener::bind(&socket).unwrap();
        let speaker = std::thread::spawn(move || {
            // Ends when the client disconnects.
            std::io::copy(&mut std::io::repeat(b' '), &mut listener.accept().unwrap().0).unwrap_err();
        });
        let message = request(&socket, &Request::KernelRoutes).unwrap_err().to_string();
        assert!(message.contains("longer than 32 MiB") && message.contains("explain-route"), "{message}");
        speaker.join().unwrap();
    }
}
