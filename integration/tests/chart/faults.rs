//! `docs/faults.md`: the table of faults and remarks.

use std::fmt::Write;
use std::fs;

use ferrolb_speaker::admin::FaultCode;

use crate::helm::repository;
use crate::reference::current;

const HEAD: &str = "# Faults and remarks

A *fault* harms clients or will, and you can mend it. A *remark* describes something that works or that you chose. A healthy cluster has no
fault. `make docs` generates this page from the source code.
";

const REPORTS: &str = "## Alerts, logs and events

Each speaker updates its list every second, or at least every 6 s if it is busy. The list appears in these places:

- [`ferrolb status`](cli.md#faults) and the [live page](web.md) show faults and remarks at once.
- The gauge `ferrolb_faults` counts the faults by code. The table names the [alert](monitoring.md#alerts) that covers each fault.
- The speaker logs a fault, and sends its event, once the fault has lasted for the delay below. It also logs the fault's end. It logs at
  most ten faults of one code at a time. If the message changes, it is reported again after the delay. Events repeat every 30 minutes.

Only the command line and the page find `noController`, `noLeader`, `noAnswer` and `externalIp`, and `gossipBlocked` of the
speakers for Services. The speakers count the latter as `noSpeaker`. The alert for `noAnswer` fires only if the pod is not ready.
Remarks have no alert.
";

/// The faults that the rule `FerrolbFault` leaves to other alerts, in the order of its expression.
const OWN_ALERTS: [(FaultCode, &str); 5] = [
    (FaultCode::AddressInUse, "FerrolbAddressInUse"),
    (FaultCode::BfdDown, "FerrolbBFDSessionDown"),
    (FaultCode::Flapping, "FerrolbMemberFlapping"),
    (FaultCode::NotAnnounced, "FerrolbAddressesUnannounced"),
    (FaultCode::Pending, "FerrolbServicesPending"),
];

/// The alert that covers a fault.
fn alert(code: FaultCode) -> Option<&'static str> {
    // No speaker finds the first four codes, so `ferrolb_faults` does not count them.
    if matches!(code, FaultCode::NoController | FaultCode::NoLeader) {
        Some("FerrolbNoLeader")
    } else if code == FaultCode::NoAnswer {
        Some("FerrolbSpeakerMissing")
    } else if [FaultCode::ExternalIp, FaultCode::PolicyNotEnforced].contains(&code) {
        None
    } else {
        Some(OWN_ALERTS.iter().find(|(own, _)| *own == code).map_or("FerrolbFault", |(_, name)| *name))
    }
}

#[test]
fn the_alerts_of_faults_are_those_of_the_chart() {
    let rules = fs::read_to_string(repository("charts/ferrolb/templates/prometheus-rule.yaml")).unwrap();
    let excepted = OWN_ALERTS.map(|(code, _)| code.to_string()).join("|");
    assert!(rules.contains(&format!("code!~\"{excepted}\"")), "FerrolbFault should leave out exactly {excepted}");

    for name in FaultCode::ALL.iter().copied().filter_map(alert) {
        assert!(rules.contains(&format!("- alert: {name}\n")), "the chart has no alert {name}");
    }
}

#[test]
fn the_reference_of_faults_is_current() {
    let mut faults = "| fault | meaning | remedy |\n| --- | --- | --- |\n".to_owned();
    let mut reports = "| fault | alert | delay | event |\n| --- | --- | --- | --- |\n".to_owned();
    let mut remarks = "| remark | meaning | remedy |\n| --- | --- | --- |\n".to_owned();
    for &code in FaultCode::ALL {
        assert_eq!(serde_json::to_value(code).unwrap(), code.to_string());
        let row = code.definition();
        let (meaning, remedy) = (row.meaning.trim(), row.remedy.trim());

        if code.is_fault() {
            let alert = alert(code).map_or_else(|| "none".to_owned(), |name| format!("`{name}`"));
            let delay = row.delay.as_secs();
            let event = row.event.map_or_default(|(_, reason)| format!("`{reason}` "));
            writeln!(faults, "| `{code}` | {meaning} | {remedy} |").unwrap();
            writeln!(reports, "| `{code}` | {alert} | {delay} s | {event}|").unwrap();
        } else {
            writeln!(remarks, "| `{code}` | {meaning} | {remedy} |").unwrap();
        }
    }
    current("docs/faults.md", &format!("{HEAD}\n## Faults\n\n{faults}\n## Remarks\n\n{remarks}\n{REPORTS}\n{reports}"));
}
