//! `kubectl ferrolb web` in Chromium, and `moves`, through real kubelets.

use ferrolb_lab::cluster::NAMESPACE;

use crate::browser::Browser;
use crate::common::{WEB, stage};
use crate::site::Site;

#[test]
fn the_page_follows_a_replaced_speaker_and_a_bundle_shows_its_move() {
    let Some(stage) = stage() else { return };
    let address = stage.address(WEB);
    let owner = stage.owner(address);
    let Some(browser) = Browser::start_in(Some(stage.cluster.lab().name())) else { return };
    let serve = |more: &[&str]| Site::start(stage.cluster.kubectl_command(&["ferrolb", "web"]).unwrap().args(more));
    let speakers = "--selector=app.kubernetes.io/component=speaker";
    let delete_speaker = |node: &str| {
        let on_node = format!("--field-selector=spec.nodeName={node}");
        stage.cluster.kubectl(&["delete", "pod", "--namespace", NAMESPACE, speakers, &on_node]).unwrap();
    };

    // After an earlier test has replaced speakers, the address could be rebalanced before its speaker is deleted.
    let others = stage.others(&owner).join(" ");
    stage.cluster.paste(&format!("kubectl cordon {others}")).unwrap();
    let site = serve(&[]);
    browser.open(&site.url);
    // Of the ordinary Services, one has no pod.
    browser.shows("h1 a", "not announced");
    browser.audit("cluster");
    browser.follow("#addresses a[href$='default%2Fweb']");
    browser.shows("#explanation", &format!("announced from {owner} (the other nodes have a lower priority)"));

    delete_speaker(&owner);
    browser.shows("#moves", "update");
    stage.cluster.paste(&format!("kubectl uncordon {others}")).unwrap();
    stage.speakers_are_whole();
    browser.open(&site.at(&format!("/node?name={owner}")));
    browser.shows("#speaker .badge.up", "ready");

    let bundle = tempfile::NamedTempFile::new().unwrap();
    let bundle = bundle.path().to_str().unwrap();
    stage.cluster.kubectl(&["ferrolb", "support-bundle", "--file", bundle]).unwrap();
    let saved = serve(&["--bundle", bundle]);
    browser.open(&saved.url);
    browser.follow("#addresses a[href$='default%2Fweb']");
    browser.shows("#explanation", "L2Advertisements");
    browser.shows("#moves", "update");

    let successor_in_moves = || {
        let moves = String::from_utf8(stage.cluster.ferrolb(&["moves"]).unwrap().stdout).unwrap();
        let mut rows = moves.lines().rev().map(|row| row.split_whitespace().collect::<Vec<_>>());
        let successor = rows.find_map(|row| match row[..] {
            [_, _, services, from, to, "update", "none"] if services.contains(WEB) && from == owner => Some(to),
            _ => None,
        });
        successor.expect(&moves).to_owned()
    };
    let successor = successor_in_moves();

    // The journal ends with its speaker, and the event remains.
    delete_speaker(&successor);
    stage.speakers_are_whole();
    assert_eq!(successor_in_moves(), successor);
}
