//! Manifests as people save and paste them.

use std::fs;
use std::path::Path;

use ferrolb_config::parse;
use ferrolb_source::{Cluster, directory};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

const MANIFESTS: &str = r#"# The LAN.
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata:
  name: lan
  namespace: lb
spec:
  addresses:
  - 192.0.2.10-192.0.2.20
  - "198.51.100.0/24"
  avoidBuggyIPs: true
---
apiVersion: metallb.io/v1beta1
kind: L2Advertisement
metadata:
  name: lan
  namespace: lb
spec:
  ipAddressPools: [lan]
  nodeSelectors:
  - matchLabels:
      kubernetes.io/hostname: node-a
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata:
  name: tor
  namespace: lb
spec:
  myASN: 64500
  peerASN: 64501
  peerAddress: 192.0.2.1
  holdTime: 90s
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  type: LoadBalancer
  ports:
  - port: 80
"#;

/// The state that a file leads to.
fn load(folder: &Path, name: &str, content: &[u8]) -> Cluster {
    fs::write(folder.join(name), content).unwrap();
    directory::load(folder, None).unwrap()
}

/// All problems and skipped objects of a state, as one text.
fn messages(cluster: &Cluster) -> String {
    let problems = parse(&cluster.resources).problems;
    let problems = cluster.problems.iter().chain(&problems).map(ToString::to_string);
    problems.chain(cluster.skipped.iter().map(ToString::to_string)).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_file_means_the_same_however_it_was_saved() {
    let folder = tempfile::tempdir().unwrap();
    let right = load(folder.path(), "all.yaml", MANIFESTS.as_bytes());
    assert_eq!(messages(&right), "");
    let windows = format!("\u{feff}{}", MANIFESTS.replace('\n', "\r\n"));
    let utf16 = |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for content in [
        windows.clone().into_bytes(),
        utf16(&windows, u16::to_le_bytes),
        utf16(&windows, u16::to_be_bytes),
        MANIFESTS.replace('\n', "\r").into_bytes(),
        MANIFESTS.replace("---", "\u{feff}---").into_bytes(),
    ] {
        assert!(load(folder.path(), "all.yaml", &content) == right, "{}", String::from_utf8_lossy(&content));
    }
}

#[test]
fn a_character_that_people_overlook_changes_nothing_in_silence() {
    const SEEDS: u64 = 500;
    let replaced = [(' ', "\u{a0}\t\u{2003}\u{3000}"), ('-', "–—\u{2011}−"), ('"', "“”"), (':', "："), ('.', "．。")];
    let folder = tempfile::tempdir().unwrap();
    let right = load(folder.path(), "all.yaml", MANIFESTS.as_bytes());
    for seed in 0..SEEDS {
        let mut random = StdRng::seed_from_u64(seed);
        let (usual, others) = *replaced.choose(&mut random).unwrap();
        let other = *others.chars().collect::<Vec<_>>().choose(&mut random).unwrap();
        let (place, _) = *MANIFESTS.match_indices(usual).collect::<Vec<_>>().choose(&mut random).unwrap();
        let text = MANIFESTS.char_indices().map(|(at, c)| if at == place { other } else { c }).collect::<String>();
        let state = load(folder.path(), "all.yaml", text.as_bytes());
        let name = if other == '\t' { "a tab".to_owned() } else { format!("U+{:04X}", u32::from(other)) };
        assert!(
            state == right || messages(&state).contains(&name),
            "seed {seed}: {name} in\n{text}\n{}",
            messages(&state)
        );
    }
}

#[test]
fn names_that_windows_gives_are_read_or_named() {
    let folder = tempfile::tempdir().unwrap();
    let right = load(folder.path(), "pool.yaml", MANIFESTS.as_bytes());
    fs::remove_file(folder.path().join("pool.yaml")).unwrap();
    let upper = load(folder.path(), "POOL.YML", MANIFESTS.as_bytes());
    assert_eq!((upper.resources, messages(&right)), (right.resources, String::new()));
    fs::remove_file(folder.path().join("POOL.YML")).unwrap();
    for name in ["pool.yaml.txt", "POOL.YML.BAK", "pool.yaml~"] {
        let state = load(folder.path(), name, MANIFESTS.as_bytes());
        assert!(
            state.services.is_empty() && messages(&state).contains(&format!("File {name}")),
            "{}",
            messages(&state)
        );
        fs::remove_file(folder.path().join(name)).unwrap();
    }
    assert_eq!(messages(&load(folder.path(), "notes.txt", b"```yaml\n")), "");
}
