//! Requests that are rejected.

use std::process::Command;

use crate::browser::{Browser, wait};
use crate::fleet::Fleet;
use crate::site::Site;

/// The response, with its headers.
fn curl(arguments: &[&str]) -> String {
    let output = Command::new("curl").args(["--silent", "--include", "--noproxy", "*"]).args(arguments).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

fn header<'a>(response: &'a str, name: &str) -> &'a str {
    response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap()
}

#[test]
fn a_wrong_key_a_foreign_host_and_another_method_are_rejected() {
    let Some(browser) = Browser::start() else { return };
    let fleet = Fleet::start(1, 1);
    let site = Site::of("--socket", fleet.folder.path());
    let home = site.at("/");
    browser.open(&site.at("/?key=wrong"));
    browser.shows("body", "including its key");
    for url in [&site.url, &home] {
        browser.follow_from_elsewhere(url);
        browser.shows("h1", "No faults.");
        assert_eq!(browser.evaluate("location.href + document.cookie"), home, "the key is in neither");
    }

    let redirect = curl(&[&site.url]);
    let (cookie, attributes) = header(&redirect, "set-cookie").split_once("; ").unwrap();
    assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Lax");
    for (arguments, status) in [
        (&[&*home][..], 403),
        (&["--cookie", &format!("{cookie}0"), &home], 403),
        (&["--header", "Host: 127.0.0.1.example.com", &site.url], 421),
        (&["--cookie", cookie, "--header", "Host: example.com", &home], 421),
        (&["--cookie", cookie, "--request", "POST", &home], 405),
        (&["--cookie", cookie, "--request", "OPTIONS", &home], 405),
        (&["--cookie", cookie, &site.at("/move?id=x")], 404),
    ] {
        let response = curl(arguments);
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{arguments:?}: {response}");
        assert!(["node-1", "set-cookie", "access-control"].iter().all(|text| !response.contains(text)), "{response}");
    }

    let page = wait(|| curl(&["--cookie", cookie, &home]), |page| page.contains("No faults."));
    assert!(header(&page, "content-security-policy").starts_with("default-src 'none'; script-src 'self';"));
    let condition = format!("If-None-Match: {}", header(&page, "etag"));
    wait(|| curl(&["--cookie", cookie, "--header", &condition, &home]), |page| page.starts_with("HTTP/1.1 304"));
}
