//! Many nodes, many Services, a narrow screen and the keyboard.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::browser::{Browser, ENTER, TAB, wait};
use crate::fleet::Fleet;
use crate::is_soak;
use crate::site::Site;

const HEALTHY: &str = "No faults. All";
const BROKEN: &str = "3 faults. 1 of";

#[test]
fn twenty_nodes_fit_on_one_screen_and_two_hundred_are_a_matrix() {
    let Some(browser) = Browser::start() else { return };
    for (nodes, router_down) in [(20, ".drawing .box.down"), (200, ".matrix tr:has(td.down) th")] {
        let fleet = Fleet::start(nodes, 42);
        let site = Site::of("--socket", fleet.folder.path());
        browser.open(&site.url);
        browser.shows("h1", &format!("{HEALTHY} 42 addresses are announced; {0} of {0} sessions up.", nodes * 2));
        browser.audit(&format!("{nodes}-healthy"));

        fleet.set_broken(true);
        browser.shows("h1", BROKEN);
        browser.shows("h1", "sessions up, 2 unknown");
        browser.shows(router_down, "tor-2");
        browser.audit(&format!("{nodes}-broken"));
        let fits =
            "[...document.querySelectorAll('html, #topology .scroll')].every(it => it.scrollHeight <= it.clientHeight)";
        if nodes <= 20 {
            wait(|| browser.evaluate(fits).to_string(), |fits| fits == "true");
        }
        browser.open("about:blank");
    }
}

#[test]
fn the_keyboard_suffices_updates_keep_focus_and_scrolling_and_a_dead_server_is_shown() {
    let Some(browser) = Browser::start() else { return };
    let fleet = Fleet::start(3, 100);
    let site = Site::of("--socket", fleet.folder.path());
    browser.open(&site.url);
    browser.shows("h1", HEALTHY);

    let next = || {
        browser.press(TAB);
        browser.text("a:focus")
    };
    wait(next, |text| text == "shop/web-1");
    browser.evaluate("document.querySelector('#addresses .scroll').scrollTop = 500");
    fleet.set_broken(true);
    browser.shows("h1", BROKEN);
    assert_eq!(browser.text("a:focus"), "shop/web-1");
    assert_eq!(browser.evaluate("document.querySelector('#addresses .scroll').scrollTop > 0"), true);

    browser.resize(375, 800);
    browser.audit("phone");
    browser.press(&format!("/198.18.0.4/31{ENTER}"));
    wait(|| browser.text("#addresses td:first-child"), |text| text == "198.18.0.4\n198.18.0.5");

    // The second search replaces the first, and finds the sessions of a node, which is dead.
    browser.press(&format!("/node-3{ENTER}"));
    browser.shows("h1", "Search: node-3");
    let sessions = browser.shows("#sessions tbody", "192.0.2.1:179");
    assert!(sessions.contains("unknown, was Established") && !sessions.contains("Up"), "{sessions}");

    browser.open(&site.url);
    drop(site);
    browser.shows("#offline:not([hidden])", "ferrolb web does not answer");
    browser.shows("title", "(stale)");

    let late = Site::of("--socket", fleet.folder.path());
    browser.open(&late.url);
    browser.shows("h1", "2 of 4 sessions up, those of 1 more node unknown");
}

#[test]
fn of_ten_thousand_services_the_faulty_and_the_first_are_shown_and_memory_stays_flat() {
    let Some(browser) = Browser::start() else { return };
    let fleet = Fleet::start(3, 10_000);
    let site = Site::of("--socket", fleet.folder.path());
    browser.open(&site.url);
    browser.shows("h1", HEALTHY);
    browser.open(&site.at("/search?q=web-9999"));
    browser.shows("#addresses", "198.18.39.15");

    browser.open(&site.at("/"));
    let paint = || browser.evaluate("performance.getEntriesByName('first-contentful-paint')[0]?.startTime").to_string();
    let paint: f64 = wait(paint, |time| time != "null").parse().unwrap();

    let memory_after_a_fault = || {
        fleet.set_broken(true);
        browser.shows("#addresses tbody tr:first-child", "shop/web-10000");
        fleet.set_broken(false);
        browser.shows("h1", HEALTHY);
        browser.devtools("HeapProfiler.collectGarbage", &json!({}));
        (site.resident_pages(), browser.devtools("Memory.getDOMCounters", &json!({}))["nodes"].as_u64().unwrap())
    };
    memory_after_a_fault();
    assert_eq!(browser.text("#addresses tbody tr").lines().count(), 200);
    browser.shows("#addresses", "The first 200 of 10000");

    if is_soak() {
        let begin = Instant::now();
        let before = memory_after_a_fault();
        let mut after = before;
        while begin.elapsed() < Duration::from_secs(600) {
            after = memory_after_a_fault();
        }
        println!("first picture after {paint} ms; pages of the server and DOM nodes: {before:?}, then {after:?}");
        assert!(paint <= 300.0 && after.0 <= before.0 * 3 / 2 && after.1 <= before.1 * 2);
    }
}
