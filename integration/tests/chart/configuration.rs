//! Tests of the configuration that the chart renders, as controller and speaker read it.

use std::fs;

use ferrolb_config::legacy::ConfigMapData;
use ferrolb_config::{ObjectRef, SecretInfo, legacy, parse};
use serde_json::Value;

use crate::helm::{GOOD, Rendered, helm, values_file};

/// The text of the ConfigMap.
fn text(rendered: &Rendered) -> ConfigMapData<'_> {
    let data = &rendered.one("ConfigMap", "config")["data"];
    ConfigMapData::of("config", |key| data[key].as_str())
}

#[test]
fn the_map_says_the_same_as_the_file_of_values() {
    let Some(helm) = helm() else { return };
    for file in ["inline-layer2", "inline-bgp", "lists"] {
        let rendered = helm.template(&[file], &[]).unwrap();
        let object = ObjectRef::new("ConfigMap", "ferrolb-system", "config");
        let mapped = parse(&text(&rendered).read(&object).unwrap());
        let values = fs::read_to_string(values_file(file)).unwrap();
        let values = values.replace("password: \"0123\"", "password-secret: ferrolb-inline-peer-1");
        let values: Value = serde_yaml::from_str(&values).unwrap();
        let direct = parse(&legacy::from_values(&values, file).unwrap());
        assert_eq!(mapped.config, direct.config, "{file}");
        assert!(!mapped.config.pools.is_empty(), "{file}");
        let fields = |parsed: &ferrolb_config::ParseResult| {
            let field = |problem: &ferrolb_config::Problem| {
                let place = problem.field.replace("data.config", "configInline").replace("data.values.", "");
                (place, problem.message.clone())
            };
            parsed.problems.iter().map(field).collect::<Vec<_>>()
        };
        assert_eq!(fields(&mapped), fields(&direct), "{file}");
    }
}

#[test]
fn passwords_are_in_secrets_alone() {
    let Some(helm) = helm() else { return };
    let peer = "bgpPeers[0].name=tor,bgpPeers[0].myASN=1,bgpPeers[0].peerASN=2,bgpPeers[0].peerAddress=192.0.2.1";
    let rendered = helm.template(&["inline-bgp"], &[peer, "bgpPeers[0].password=hunter"]).unwrap();
    let others = rendered.0.iter().filter(|object| object["kind"] != "Secret");
    assert!(others.map(Value::to_string).all(|text| !text.contains("hunter") && !text.contains("\"0123")));

    let resources = text(&rendered).read(&ObjectRef::new("ConfigMap", "ferrolb-system", "config")).unwrap();
    let mut passwords = Vec::new();
    for reference in resources.bgp_peers.iter().filter_map(|peer| peer.spec.password_secret.as_ref()) {
        let secret = rendered.one("Secret", reference.name.as_ref().unwrap());
        assert_eq!(secret["type"], SecretInfo::BASIC_AUTH);
        passwords.push(secret["data"]["password"].as_str().unwrap());
    }
    assert_eq!(passwords, ["MDEyMw==", "aHVudGVy"]);

    for (wrong, words) in [
        (format!("bgpPeers[0].password={}", "hunter".repeat(14)), "bgpPeers[0].password: must have at most 80 octets"),
        ("bgpPeers[0].password=hunter,bgpPeers[0].passwordSecret.name=own".to_owned(), "keep one of them"),
    ] {
        let error = helm.template(&[], &[peer, &wrong]).unwrap_err();
        assert!(error.contains(words) && !error.contains("hunter"), "{error}");
    }
}

#[test]
fn both_forms_stand_side_by_side() {
    let Some(helm) = helm() else { return };
    let set = ["ipAddressPools[0].name=other,ipAddressPools[0].addresses={203.0.113.0/24}"];
    let rendered = helm.template(&["inline-layer2"], &set).unwrap();
    let object = ObjectRef::new("ConfigMap", "ferrolb-system", "config");
    let parsed = parse(&text(&rendered).read(&object).unwrap());
    assert_eq!(parsed.problems, []);
    assert_eq!(parsed.config.pools.keys().collect::<Vec<_>>(), ["default", "other", "special-pool"]);
}

#[test]
fn without_configuration_there_is_no_map_that_could_be_in_the_way_of_another() {
    let Some(helm) = helm() else { return };
    for files in GOOD {
        let rendered = helm.template(files, &[]).unwrap();
        let says = files.iter().any(|file| ["inline-layer2", "inline-bgp", "lists"].contains(file));
        assert_eq!(rendered.find("ConfigMap", "config").is_some(), says, "{files:?}");
    }
}

#[test]
fn interfaces_to_exclude_are_mounted_only_where_they_are_not_those_that_are_built_in() {
    let Some(helm) = helm() else { return };
    let excluded = |sets: &[&str]| {
        let rendered = helm.template(&[], sets).unwrap();
        let map = rendered.find("ConfigMap", "ferrolb-excludel2")?;
        serde_yaml::from_str::<Value>(map["data"]["excludel2.yaml"].as_str().unwrap()).ok()
    };
    assert_eq!(excluded(&[]), None);
    let list = excluded(&["speaker.excludeInterfaces.patterns={^docker.*,^a:b$}"]).unwrap();
    assert_eq!(list, serde_json::json!({ "announcedInterfacesToExclude": ["^docker.*", "^a:b$"] }));
    let none = excluded(&["speaker.excludeInterfaces.enabled=false"]).unwrap();
    assert_eq!(none, serde_json::json!({ "announcedInterfacesToExclude": [] }));
}

#[test]
fn the_key_of_gossip_is_no_part_of_the_release_and_the_controller_makes_the_one_that_speakers_mount() {
    let Some(helm) = helm() else { return };
    let secret_settings = |rendered: &Rendered| {
        let flags = rendered.arguments("controller").into_iter().filter(|flag| flag.contains("secret="));
        let flags: Vec<String> = flags.filter(|flag| !flag.contains("webhook")).map(str::to_owned).collect();
        (flags, rendered.pod("speaker")["spec"]["volumes"][1]["secret"]["secretName"].clone())
    };
    let rendered = helm.defaults();
    assert!(rendered.all("Secret").is_empty(), "each rendering would make another one");
    assert_eq!(
        secret_settings(&rendered),
        (vec!["--gossip-secret=ferrolb-gossip".to_owned()], "ferrolb-gossip".into())
    );
    let own = helm.template(&[], &["speaker.gossip.existingSecret=ring"]).unwrap();
    assert_eq!(secret_settings(&own), (vec![], "ring".into()));
}
