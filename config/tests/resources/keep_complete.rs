//! Configurations in which a referenced object is deleted.

use crate::support::{object, parsed, pool, secret};
use ferrolb_config::{Class, Config};

#[test]
fn an_object_that_lost_a_reference_stays_and_one_that_never_had_it_waits() {
    let rest = pool("a", "192.0.2.0/24")
        + &object("BGPAdvertisement", "a", "{ipAddressPools: [a], communities: [stay]}")
        + &object("BGPPeer", "tor", "{myASN: 64512, peerASN: 64601, peerAddress: 198.51.100.1, bfdProfile: fast}");
    let referred = object("BFDProfile", "fast", "{receiveInterval: 50}")
        + &object("Community", "ours", "{communities: [{name: stay, value: '65535:65281'}]}");
    let mut without = parsed(&rest);
    assert!(without.problems.len() == 2 && without.problems.iter().all(|it| it.class == Class::MissingReference));
    let complete = |config: &Config| (config.peers["tor"].is_complete(), config.bgp_advertisements[0].is_complete());
    without.config.keep_complete(&Config::default());
    assert_eq!(complete(&without.config), (false, false), "nothing to stay");

    let whole = parsed(&(rest + &referred)).config;
    without.config.keep_complete(&whole);
    assert_eq!((without.config.peers, without.config.bgp_advertisements), (whole.peers, whole.bgp_advertisements));
}

/// The texts are those that the end-to-end tests of `MetalLB` compare (`e2etest/configurationstatetests`).
#[test]
fn a_missing_object_without_which_something_is_left_out_has_the_error_summary_of_metallb() {
    let peer = |fields: &str| {
        object("BGPPeer", "tor", &format!("{{myASN: 64512, peerASN: 64513, peerAddress: 192.0.2.1, {fields}}}"))
    };
    let with_secret = |data: &str| peer("passwordSecret: {name: s}") + data;
    let of_secret = |why: &str| format!("parsing peer tor {why}\nfailed to parse peer tor password secret");
    for (yaml, expected) in [
        (with_secret(""), of_secret("secret ref not found for peer config \"lb\"/\"tor\"")),
        (
            with_secret(&secret("s", "Opaque", "password: eA==")),
            of_secret("secret type mismatch on \"lb\"/\"s\", type \"kubernetes.io/basic-auth\" is expected "),
        ),
        (
            with_secret(&secret("s", "kubernetes.io/basic-auth", "")),
            of_secret("password not specified in the secret \"lb\"/\"s\""),
        ),
        (peer("bfdProfile: fast"), "peer tor referencing non existing bfd profile fast".to_owned()),
        (
            object("BGPAdvertisement", "ad", "{communities: [mine]}"),
            "invalid community format: mine\ninvalid community \"mine\" in BGP advertisement".to_owned(),
        ),
    ] {
        let problems = parsed(&yaml).problems;
        let [problem] = problems.as_slice() else { panic!("{problems:?}") };
        assert_eq!(
            (problem.class, problem.error_summary.as_deref()),
            (Class::MissingReference, Some(expected.as_str()))
        );
        assert!(problem.is_error());
    }
    let elsewhere = parsed(&object("L2Advertisement", "ad", "{ipAddressPools: [none]}")).problems;
    assert!(!elsewhere[0].is_error(), "MetalLB takes a name without a pool for none");
}

#[test]
fn the_mesh_keeps_its_password_when_the_secret_is_deleted() {
    let config = |values: serde_json::Value, secrets: &str| {
        let values = serde_json::json!({ "routeDistribution": values });
        let mut resources = ferrolb_config::legacy::from_values(&values, "values.yaml").unwrap();
        resources.secrets = crate::support::resources(secrets).secrets;
        ferrolb_config::parse(&resources).config
    };
    let values = serde_json::json!({ "enabled": true, "passwordSecret": "mesh" });
    let whole = config(values.clone(), &secret("mesh", "kubernetes.io/basic-auth", "password: eA=="));
    let mut without = config(values, &pool("a", "192.0.2.0/24"));
    without.keep_complete(&Config::default());
    assert!(!without.route_distribution.as_ref().unwrap().has_mesh(), "no new session without the password");

    let unprotected = config(serde_json::json!({ "enabled": true }), &pool("a", "192.0.2.0/24"));
    let mut running = without.clone();
    running.keep_complete(&unprotected);
    assert_eq!(running.route_distribution, unprotected.route_distribution, "the sessions in force stay");

    without.keep_complete(&whole);
    assert_eq!(without.route_distribution, whole.route_distribution);
    assert!(whole.route_distribution.unwrap().has_mesh());
}
