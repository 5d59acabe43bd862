//! When the certificate of the webhooks is kept, renewed and replaced.
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use ferrolb_controller::webhook::certificate::ca::{create, renew};
use ferrolb_controller::webhook::certificate::{Decision, Reason, SecretData, ServiceName, decide};
use jiff::{SignedDuration, Timestamp};

const DAY: SignedDuration = SignedDuration::from_hours(24);

fn service() -> ServiceName {
    ServiceName::new("metallb-webhook-service", "metallb-system")
}

fn start() -> Timestamp {
    "2026-01-01T00:00:00Z".parse().unwrap()
}

fn after(days: i32) -> Timestamp {
    start() + DAY * days
}

fn fresh() -> SecretData {
    create(&SecretData::default(), &service(), start()).unwrap()
}

fn until(data: &SecretData, now: Timestamp) -> Timestamp {
    let decision = decide(data, &service(), now);
    let Decision::Keep { until, .. } = decision else { unreachable!("{decision:?}") };
    until
}

#[test]
fn a_new_certificate_is_kept() {
    let until = until(&fresh(), start());
    let days = until.duration_since(start()).as_hours() / 24;
    assert_eq!(days, 243, "two thirds of a year");
}

#[test]
fn an_empty_secret_is_filled() {
    assert_eq!(decide(&SecretData::default(), &service(), start()), Decision::Create(Reason::Absent));
}

#[test]
fn a_certificate_is_renewed_when_a_third_of_its_validity_is_left() {
    let data = fresh();
    assert!(until(&data, after(243)) > after(243));
    assert_eq!(decide(&data, &service(), after(244)), Decision::Renew(Reason::Age));
    assert_eq!(decide(&data, &service(), after(1000)), Decision::Renew(Reason::Age));
    let renewed = renew(&data, &service(), after(244)).unwrap();
    assert_eq!(renewed.ca, data.ca);
    assert_ne!(renewed.certificate, data.certificate);
    assert!(until(&renewed, after(244)) > after(480));
}

#[test]
fn a_ca_is_replaced_when_a_third_of_its_validity_is_left_and_trusted_until_its_end() {
    let old = fresh();
    assert_eq!(decide(&old, &service(), after(2400)), Decision::Renew(Reason::Age));
    let now = after(2450);
    assert_eq!(decide(&old, &service(), now), Decision::Create(Reason::CaAge));
    let new = create(&old, &service(), now).unwrap();
    let bundle = String::from_utf8(new.ca.clone().unwrap()).unwrap();
    let former = String::from_utf8(old.ca.clone().unwrap()).unwrap();
    assert_eq!(bundle.matches("BEGIN CERTIFICATE").count(), 2);
    assert!(bundle.replace("\r\n", "\n").ends_with(&former.replace("\r\n", "\n")), "the new one comes first");
    until(&new, now);
    // The bundle does not grow for ever, and drops expired CAs.
    let next = create(&new, &service(), after(4900)).unwrap();
    assert_eq!(String::from_utf8(next.ca.unwrap()).unwrap().matches("BEGIN CERTIFICATE").count(), 2);
    let late = create(&old, &service(), after(4000)).unwrap();
    assert_eq!(String::from_utf8(late.ca.unwrap()).unwrap().matches("BEGIN CERTIFICATE").count(), 1);
}

#[test]
fn a_ca_that_is_not_valid_yet_is_replaced() {
    assert_eq!(decide(&fresh(), &service(), after(-1)), Decision::Create(Reason::CaAge));
}

#[test]
fn a_certificate_for_another_name_is_replaced() {
    let elsewhere = ServiceName::new("metallb-webhook-service", "elsewhere");
    assert_eq!(decide(&fresh(), &elsewhere, start()), Decision::Renew(Reason::Name));
    let renewed = renew(&fresh(), &elsewhere, start()).unwrap();
    assert!(matches!(decide(&renewed, &elsewhere, start()), Decision::Keep { .. }));
}

#[test]
fn a_certificate_of_another_ca_is_replaced() {
    let mixed = SecretData { ca: fresh().ca, ..fresh() };
    assert_eq!(decide(&mixed, &service(), start()), Decision::Renew(Reason::Foreign));
}

#[test]
fn an_invalid_certificate_is_replaced() {
    let broken = |change: fn(&mut SecretData)| {
        let mut data = fresh();
        change(&mut data);
        decide(&data, &service(), start())
    };
    assert_eq!(broken(|s| s.ca = Some(b"rubbish".to_vec())), Decision::Create(Reason::Unusable));
    assert_eq!(broken(|s| s.ca = s.certificate.clone()), Decision::Create(Reason::Unusable));
    assert_eq!(broken(|s| s.certificate = Some(b"rubbish".to_vec())), Decision::Renew(Reason::Unusable));
    assert_eq!(broken(|s| s.key = Some(b"rubbish".to_vec())), Decision::Renew(Reason::Unusable));
    assert_eq!(broken(|s| s.key = s.ca_key.clone()), Decision::Renew(Reason::Unusable));
    assert_eq!(broken(|s| s.key = None), Decision::Renew(Reason::Absent));
}

#[test]
fn without_the_key_of_the_ca_the_certificate_is_kept_as_long_as_it_is_good() {
    let data = SecretData { ca_key: None, ..fresh() };
    until(&data, start());
    assert_eq!(decide(&data, &service(), after(244)), Decision::Create(Reason::Age));
    assert!(renew(&data, &service(), after(244)).is_err());
}

#[test]
fn keys_are_never_shown() {
    let text = format!("{:?}", fresh());
    assert!(!text.contains("PRIVATE") && !text.contains("80, 82, 73"), "{text}");
}
