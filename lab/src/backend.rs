//! Backends of a lab and of a cluster: the backend of a node, which answers every HTTP request with the node's name,
//! and the sandbox process of a pod, which holds its namespaces.
//!
//! After the answer to [`ECHO`] the connection stays open for as long as it is used: the backend returns every byte. After the answer to
//! [`DOWNLOAD`] only the backend sends. A datagram is answered like a request, and the answer names the process: a session does not
//! outlive its server.

use std::net::SocketAddr;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::error::{Error, system};

/// Length of the listen queue; a probe of 500 connections a second must never fill it.
const BACKLOG: u32 = 4096;
/// Timeout for the request on a connection.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without a byte after which an echoed connection is closed.
const IDLE: Duration = Duration::from_secs(600);
/// Request for a connection that stays open.
pub(crate) const ECHO: &[u8] = b"GET /echo HTTP/1.1\r\n\r\n";
/// Request for a [`CHUNK`] in each [`CHUNK_INTERVAL`], without end.
pub(crate) const DOWNLOAD: &[u8] = b"GET /download HTTP/1.1\r\n\r\n";
/// The start of a request for the same as the body of the response, which a proxy passes on.
const STREAM: &[u8] = b"GET /stream ";
const STREAM_HEAD: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n";
pub(crate) const CHUNK: usize = 2_000;
const CHUNK_INTERVAL: Duration = Duration::from_millis(20);
/// The header with the client's address, as the backend sees it.
pub(crate) const CLIENT_HEADER: &str = "X-Client: ";
/// Pause after a failed `accept`, as when file descriptors run out for a moment.
const ACCEPT_PAUSE: Duration = Duration::from_millis(5);
/// The longest request head that is read.
const HEAD_LIMIT: usize = 16 * 1024;

/// The hidden verb `backend`: serves until it is killed.
pub(crate) fn serve(listen: SocketAddr, answer: &str) -> Result<u8, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(system("start the asynchronous runtime"))?;
    runtime.block_on(async {
        let listener = bind(listen).map_err(system(format!("listen on {listen}")))?;
        let datagrams = UdpSocket::bind(listen).await.map_err(system(format!("bind {listen}")))?;
        let mut datagram = [0];
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((stream, client)) => drop(connections.spawn(respond(stream, response(answer, client)))),
                    Err(_) => sleep(ACCEPT_PAUSE).await,
                },
                Ok((_, client)) = datagrams.recv_from(&mut datagram) => {
                    let process = format!("process {}\n", std::process::id());
                    datagrams.send_to(&[response(answer, client), process.into_bytes()].concat(), client).await.ok();
                }
                Some(_) = connections.join_next() => {}
            }
        }
    })
}

/// The hidden subcommand `hold-pod`: waits for SIGTERM.
pub(crate) fn hold_pod() -> Result<u8, Error> {
    let mut end = SigSet::empty();
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        end.add(signal);
    }
    // The kernel delivers these signals to process 1 of a container only if it has a handler.
    end.thread_block().map_err(system("wait for signals"))?;
    end.wait().map_err(system("wait for signals"))?;
    Ok(0)
}

fn bind(listen: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if listen.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(listen)?;
    socket.listen(BACKLOG)
}

fn response(answer: &str, client: SocketAddr) -> Vec<u8> {
    let length = answer.len() + 1;
    format!(
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: {length}\r\nConnection: close\r\n\
         {CLIENT_HEADER}{client}\r\n\r\n{answer}\n"
    )
    .into_bytes()
}

/// Answers one request. A client that disconnects or sends no request gets no response.
async fn respond(mut stream: TcpStream, response: Vec<u8>) {
    let conversation = async {
        let mut head: Vec<u8> = Vec::new();
        while !head.windows(4).any(|window| window == b"\r\n\r\n") {
            let mut chunk = [0; 1024];
            let count = stream.read(&mut chunk).await?;
            if count == 0 || head.len() > HEAD_LIMIT {
                return Ok(Vec::new());
            }
            head.extend(chunk.iter().take(count));
        }
        let response = if head.starts_with(STREAM) { STREAM_HEAD } else { &response };
        stream.write_all(response).await.map(|()| head)
    };
    // After a timeout or an error, the connection is simply closed.
    let Ok(Ok(head)) = timeout(REQUEST_TIMEOUT, conversation).await else { return };
    if head.starts_with(ECHO) {
        echo(stream).await;
    } else if head.starts_with(DOWNLOAD) || head.starts_with(STREAM) {
        // Not the machine's default: after heavy loss, BBR can pause for half a minute between two packets. Every kernel permits Reno.
        SockRef::from(&stream).set_tcp_congestion(b"reno").ok();
        while stream.write_all(&[b'.'; CHUNK]).await.is_ok() {
            sleep(CHUNK_INTERVAL).await;
        }
    } else {
        stream.shutdown().await.ok();
    }
}

/// Echoes every byte until the client disconnects or is idle for too long.
async fn echo(mut stream: TcpStream) {
    stream.set_nodelay(true).ok();
    let mut bytes = vec![0; 1 << 16];
    while let Ok(Ok(count @ 1..)) = timeout(IDLE, stream.read(&mut bytes)).await {
        if stream.write_all(bytes.get(..count).unwrap_or_default()).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answer_is_a_complete_http_response() {
        let text = String::from_utf8(response("node-1", ([192, 0, 2, 1], 1).into())).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert_eq!(body, "node-1\n");
        assert!(head.contains("Content-Length: 7"), "{head}");
    }
}
