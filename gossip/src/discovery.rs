//! Discovery: how a node that knows only a shared address finds the members. It sends a challenge to that address, and the owner answers.
//!
//! ```text
//! answer = salt (16) | AES-256-GCM( entry ... )        key = HKDF(gossip key, salt, label | challenge | cluster ID)
//! entry  = kind (1) | IPv6 or IPv4-mapped address (16) | port (2)
//! ```
//!
//! The challenge keeps an answer from being replayed, and the salt keeps a repeated challenge from repeating the key.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use crate::crypto::{self, NONCE_LEN, SessionKey, TAG_LEN};
use crate::key::{Key, KeyRing};

/// Random bytes: a challenge or a salt.
pub type Nonce = [u8; 16];

/// Maximum number of entries in an answer. Further clients are left out.
const MAX_ENTRIES: usize = 20_000;
const ENTRY_LEN: usize = 19;
/// Maximum length of a sealed answer.
pub const MAX_ANSWER_LEN: usize = size_of::<Nonce>() + MAX_ENTRIES * ENTRY_LEN + TAG_LEN;

/// The kinds of entry. Others are skipped.
const MEMBER: u8 = 1;
const CLIENT: u8 = 2;

/// The answer of the owner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answer {
    /// The gossip addresses of the members.
    pub members: Vec<SocketAddr>,
    /// The other ends of the owner's connections, which the next owner resets.
    pub clients: Vec<SocketAddr>,
}

impl Answer {
    /// The answer to a challenge, encrypted with the first key.
    pub fn seal(&self, keys: &KeyRing, cluster_id: &str, challenge: &Nonce, salt: &Nonce) -> Option<Vec<u8>> {
        let members = self.members.iter().map(|address| (MEMBER, address));
        let clients = self.clients.iter().map(|address| (CLIENT, address));
        let mut bytes = salt.to_vec();
        for (kind, address) in members.chain(clients).take(MAX_ENTRIES) {
            bytes.push(kind);
            bytes.extend(match address.ip() {
                IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
                IpAddr::V6(ip) => ip.octets(),
            });
            bytes.extend(address.port().to_be_bytes());
        }

        let key = session_key(keys.iter().next()?, cluster_id, challenge, salt);
        key.seal([0; NONCE_LEN], &[], &mut bytes, salt.len()).then_some(bytes)
    }

    /// Reads the answer to a challenge; `None`: it is not authentic.
    pub fn open(keys: &KeyRing, cluster_id: &str, challenge: &Nonce, bytes: &[u8]) -> Option<Self> {
        let (salt, sealed) = bytes.split_first_chunk()?;
        let open = |key| session_key(key, cluster_id, challenge, salt).open([0; NONCE_LEN], &[], sealed.to_vec());
        let entries = keys.iter().find_map(open)?;

        let mut answer = Self::default();
        for &[kind, ip @ .., high, low] in entries.as_chunks::<ENTRY_LEN>().0 {
            let address = SocketAddr::new(Ipv6Addr::from(ip).to_canonical(), u16::from_be_bytes([high, low]));
            match kind {
                MEMBER => answer.members.push(address),
                CLIENT => answer.clients.push(address),
                _ => {}
            }
        }
        Some(answer)
    }
}

fn session_key(key: &Key, cluster_id: &str, challenge: &Nonce, salt: &Nonce) -> SessionKey {
    let info: [&[u8]; 3] = [b"ferrolb-gossip/1 discovery", challenge, cluster_id.as_bytes()];
    SessionKey::new(&crypto::derive(key.as_bytes(), salt, &info))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::strategy::ValueTree as _;
    use proptest::test_runner::TestRunner;

    use super::*;
    use crate::testing::{cases, origin};

    fn keys(bytes: &[u8]) -> KeyRing {
        KeyRing::new(bytes.iter().map(|byte| Key::from_bytes([*byte; Key::LEN])).collect()).unwrap()
    }

    fn answers() -> impl Strategy<Value = Answer> {
        let address = any::<(IpAddr, u16)>().prop_map(|(ip, port)| SocketAddr::new(ip.to_canonical(), port));
        let list = prop::collection::vec(address, 0..5);
        (list.clone(), list).prop_map(|(members, clients)| Answer { members, clients })
    }

    proptest! {
        #![proptest_config(cases())]

        #[test]
        fn an_answer_opens_only_with_its_key_cluster_and_challenge(answer in answers(), salt: Nonce) {
            let sealed = answer.seal(&keys(&[1, 2]), "a", &[1; 16], &salt).unwrap();
            prop_assert_eq!(Answer::open(&keys(&[3, 1]), "a", &[1; 16], &sealed), Some(answer));
            prop_assert_eq!(Answer::open(&keys(&[2]), "a", &[1; 16], &sealed), None);
            prop_assert_eq!(Answer::open(&keys(&[1]), "b", &[1; 16], &sealed), None);
            prop_assert_eq!(Answer::open(&keys(&[1]), "a", &[2; 16], &sealed), None);
        }
    }

    #[test]
    fn too_many_clients_displace_no_member() {
        let address = SocketAddr::from(([192, 0, 2, 1], 1));
        let answer = Answer { members: vec![address; 3], clients: vec![address; 30_000] };
        let sealed = answer.seal(&keys(&[1]), "a", &[0; 16], &[0; 16]).unwrap();
        assert_eq!(sealed.len(), MAX_ANSWER_LEN);
        assert_eq!(Answer::open(&keys(&[1]), "a", &[0; 16], &sealed).unwrap().members, answer.members);
    }

    /// `FUZZ_SECONDS=60` runs for that time.
    #[test]
    fn a_fuzzed_answer_is_refused() {
        let seconds = std::env::var("FUZZ_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
        let began = origin();
        let mut runner = TestRunner::default();
        let mutations = (answers(), any::<Index>(), 1..=u8::MAX);

        for _ in (0_u64..).take_while(|done| *done < 1_000 || began.elapsed().as_secs() < seconds) {
            let (answer, position, bits) = mutations.new_tree(&mut runner).unwrap().current();
            let mut sealed = answer.seal(&keys(&[1]), "a", &[0; 16], &[0; 16]).unwrap();
            let position = position.index(sealed.len());
            assert_eq!(Answer::open(&keys(&[1]), "a", &[0; 16], &sealed[..position]), None);
            sealed[position] ^= bits;
            assert_eq!(Answer::open(&keys(&[1]), "a", &[0; 16], &sealed), None);
        }
    }
}
