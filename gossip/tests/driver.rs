//! The driver over real sockets on the loopback interface.

#![cfg(feature = "driver")]
#![expect(clippy::unwrap_used, reason = "tests only")]

use std::error::Error as _;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ferrolb_gossip::driver::KeyFileError;
use ferrolb_gossip::{BgpFamilies, Config, Error, Facts, Handle, Input, Key, KeyRing, Profile, View, spawn};

/// Keeps a failing test from hanging.
const TIMEOUT: Duration = Duration::from_secs(60);

fn config(name: &str) -> Config {
    let anywhere: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let key = Key::from_bytes([1; 32]);
    Config::new(name.into(), anywhere, Profile::default(), "test".to_owned(), key).unwrap()
}

async fn wait_for(handle: &mut Handle, condition: impl FnMut(&std::sync::Arc<View>) -> bool) {
    tokio::time::timeout(TIMEOUT, handle.view.wait_for(condition)).await.unwrap().unwrap();
}

async fn cluster() -> Vec<Handle> {
    // No node is declared down because the machine is busy.
    let patient = |name: &str| Config { profile: "safe".parse().unwrap(), ..config(name) };
    let mut handles: Vec<Handle> = ["a", "b", "c"].into_iter().map(|name| spawn(patient(name)).unwrap()).collect();
    let addresses: Vec<SocketAddr> = handles.iter().map(Handle::advertised).collect();
    for handle in &handles {
        handle.send(Input::Seeds(addresses.clone())).await.unwrap();
    }
    for handle in &mut handles {
        wait_for(handle, |view| view.members.len() == 3 && view.ready).await;
    }
    handles
}

#[tokio::test]
async fn nodes_join_claim_and_leave() {
    let vip: IpAddr = "198.51.100.1".parse().unwrap();
    let mut handles = cluster().await;
    let mut c = handles.pop().unwrap();
    let mut b = handles.pop().unwrap();
    let mut a = handles.pop().unwrap();

    let facts = Facts {
        interfaces: [("eth0".to_owned(), [2, 0, 0, 0, 0, 1])].into(),
        draining: true,
        established: [("tor".to_owned(), BgpFamilies { ipv4: true, ipv6: false })].into(),
        mesh: ferrolb_gossip::MeshState::Down,
        ring: None,
        subnets: None,
        impairments: None,
        version: "0.1.0".to_owned(),
        ..Facts::default()
    };
    a.send(Input::Publish(facts.clone())).await.unwrap();
    for handle in [&mut a, &mut b, &mut c] {
        wait_for(handle, |view| view.facts.get("a").is_some_and(|known| **known == facts)).await;
    }

    a.send(Input::Claim { vips: vec![vip], view: None }).await.unwrap();
    for handle in [&mut a, &mut b, &mut c] {
        wait_for(handle, |view| view.owner(vip).is_some_and(|owner| owner.as_str() == "a")).await;
    }

    a.send(Input::Leave).await.unwrap();
    for handle in [&mut b, &mut c] {
        wait_for(handle, |view| view.members.len() == 2 && view.owner(vip).is_none()).await;
    }
    b.send(Input::Claim { vips: vec![vip], view: None }).await.unwrap();
    wait_for(&mut a, |view| view.owner(vip).is_some_and(|owner| owner.as_str() == "b")).await;
    tokio::time::timeout(TIMEOUT, a.stopped()).await.unwrap();
    a.shutdown().await.unwrap();

    c.send(Input::Release(vec![vip])).await.unwrap();
    b.send(Input::Release(vec![vip])).await.unwrap();
    wait_for(&mut c, |view| view.owner(vip).is_none()).await;
    assert_eq!(c.counters().send_errors, 0);
    assert!(c.counters().received > 0);
    for handle in [b, c] {
        handle.shutdown().await.unwrap();
    }
}

/// Waits until each node has received five more datagrams.
async fn exchange(handles: &[Handle]) {
    let targets: Vec<_> = handles.iter().map(|handle| handle.counters().received + 5).collect();
    for (handle, enough) in handles.iter().zip(targets) {
        let mut counters = handle.watch_counters();
        tokio::time::timeout(TIMEOUT, counters.wait_for(|counters| counters.received >= enough))
            .await
            .unwrap()
            .unwrap();
    }
}

#[tokio::test]
async fn a_key_is_replaced_while_the_cluster_runs_and_no_member_is_lost() {
    let handles = cluster().await;
    let key = |number: u8| Key::from_bytes([number; 32]);
    for keys in [vec![key(1), key(2)], vec![key(2), key(1)], vec![key(2)]] {
        let ring = KeyRing::new(keys).unwrap();
        for handle in &handles {
            handle.send(Input::Keys(ring.clone())).await.unwrap();
            exchange(&handles).await;
        }
    }
    for handle in &handles {
        let counters = handle.counters();
        assert_eq!((counters.members_down, counters.foreign_key, counters.forged), (0, 0, 0));
        assert!(counters.other_key > 0, "both keys were in use");
        assert_eq!(handle.view.borrow().members.len(), 3);
    }
    for handle in handles {
        handle.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_stopped_driver_closes_its_view_and_frees_its_port() {
    let handle = spawn(config("a")).unwrap();
    let port = handle.advertised();
    let mut view = handle.view.clone();
    handle.shutdown().await.unwrap();
    while tokio::time::timeout(TIMEOUT, view.changed()).await.unwrap().is_ok() {}
    let again = Config { advertise: port, ..config("a") };
    spawn(again).unwrap().shutdown().await.unwrap();
}

#[tokio::test]
async fn a_dropped_handle_stops_the_thread() {
    let handle = spawn(config("a")).unwrap();
    let mut view = handle.view.clone();
    drop(handle);
    while tokio::time::timeout(TIMEOUT, view.changed()).await.unwrap().is_ok() {}
}

#[tokio::test]
async fn an_unreachable_seed_does_not_stop_the_others() {
    let mut a = spawn(config("a")).unwrap();
    let mut b = spawn(config("b")).unwrap();
    // A socket that is bound to the loopback address cannot send to the outside.
    let unreachable: SocketAddr = "192.0.2.1:7946".parse().unwrap();
    a.send(Input::Seeds(vec![unreachable, b.advertised()])).await.unwrap();
    b.send(Input::Seeds(vec![a.advertised()])).await.unwrap();
    for handle in [&mut a, &mut b] {
        wait_for(handle, |view| view.members.len() == 2 && view.ready).await;
    }
    assert!(a.counters().send_errors > 0);
    for handle in [a, b] {
        handle.shutdown().await.unwrap();
    }
}

#[test]
fn errors_name_a_port_in_use_and_a_foreign_address_with_a_remedy() {
    let taken = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let bind = taken.local_addr().unwrap();
    let error = spawn(Config { advertise: bind, ..config("a") }).unwrap_err();
    assert!(matches!(error, Error::InUse { addr, .. } if addr == bind));
    assert!(error.to_string().contains(&format!("{bind} is in use")), "{error}");

    let bind: SocketAddr = "192.0.2.1:7946".parse().unwrap();
    let error = spawn(Config { advertise: bind, ..config("a") }).unwrap_err();
    assert!(matches!(error, Error::AddressNotLocal { .. }));
    assert!(error.to_string().contains("192.0.2.1:7946 is not an address of this node"), "{error}");
    assert!(error.source().is_some());
}

#[test]
fn a_key_file_is_read_and_errors_name_it_without_its_content() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    writeln!(file, "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=").unwrap();
    assert_eq!(KeyRing::from_file(file.path()).unwrap().len(), 1);

    let windows = "\u{feff}AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=\r\n";
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.as_bytes(), &utf16] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), saved).unwrap();
        assert_eq!(KeyRing::from_file(file.path()).unwrap().len(), 1);
    }
    let unmarked = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(unmarked.path(), &utf16[2..]).unwrap();
    let error = KeyRing::from_file(unmarked.path()).unwrap_err();
    assert!(error.source().and_then(|line| line.source()).unwrap().to_string().contains("UTF-16"), "{error:?}");

    let mut broken = tempfile::NamedTempFile::new().unwrap();
    writeln!(broken, "correct horse battery staple").unwrap();
    let error = KeyRing::from_file(broken.path()).unwrap_err();
    let cause = error.source().and_then(|line| line.source()).unwrap().to_string();
    assert!(error.to_string().contains(&broken.path().display().to_string()), "{error}");
    assert!(cause.contains("base64 of 32 bytes"), "{cause}");
    assert!(!format!("{error} {cause} {error:?}").contains("horse"));

    writeln!(file, "correct horse battery staple").unwrap();
    let error = KeyRing::from_file(file.path()).unwrap_err();
    assert_eq!(error.source().unwrap().to_string(), "line 2");
    assert!(!format!("{error} {error:?}").contains("horse"));

    let error = KeyRing::from_file("/nonexistent/key").unwrap_err();
    assert!(matches!(error, KeyFileError::Read { .. }));
    assert!(error.to_string().contains("/nonexistent/key"), "{error}");
}
