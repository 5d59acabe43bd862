//! The nftables of a node, seen from outside.

use std::fs::File;
use std::io::{self, Read as _};
use std::thread;

use nix::sched::{CloneFlags, setns};
use socket2::{Domain, Socket, Type};

use crate::cluster::successful;
use crate::error::{Error, system};
use crate::lab::Lab;

/// `NFNL_SUBSYS_NFTABLES` and `NFT_MSG_GETGEN`.
const GET_GENERATION: u16 = (10 << 8) | 16;
const NLM_F_REQUEST: u16 = 1;

/// Runs `action` on a thread in a network namespace.
pub(super) fn within<T: Send>(namespace: &File, action: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    thread::scope(|scope| {
        let thread = scope.spawn(|| {
            setns(namespace, CloneFlags::CLONE_NEWNET)?;
            action()
        });
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// The number that each transaction in a network namespace increases.
pub(super) fn generation(namespace: &File) -> Result<u32, Error> {
    let request = [&20_u32.to_ne_bytes()[..], &GET_GENERATION.to_ne_bytes(), &NLM_F_REQUEST.to_ne_bytes(), &[0; 12]];
    let generation = within(namespace, || {
        let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::RAW, Some(libc::NETLINK_NETFILTER.into()))?;
        socket.send(&request.concat())?;
        // The generation is the first attribute of the answer.
        let mut answer = [0; 28];
        socket.read_exact(&mut answer)?;
        let [.., a, b, c, d] = answer;
        Ok(u32::from_be_bytes([a, b, c, d]))
    });
    generation.map_err(system("ask for the generation of nftables"))
}

/// Deletes ferrolb's tables on a node.
pub(super) fn delete_tables(lab: &Lab, node: &str) -> Result<(), Error> {
    let script = "nft list tables | sed -n 's/^table .* ferrolb-.*/delete &/p' | nft --file -";
    successful("sh", &[script], &lab.exec(node, &["sh", "-ec", script])?).map(drop)
}
