//! `docs/faults.md`: the table of faults and remarks.

use std::fmt::Write;

use ferrolb_speaker::admin::FaultCode;

use crate::reference::current;

const HEAD: &str = "# Faults and remarks

A *fault* harms clients or will, and you can mend it. A *remark* describes something that works or that you chose. A healthy cluster has no
fault. `make docs` generates this page from the source code.

Each speaker updates its list every second, or at least every 6 s if it is busy. The list appears in these places:

- [`ferrolb status`](cli.md#faults) and the [live page](web.md) show faults and remarks at once.
- The gauge `ferrolb_faults` counts the faults by code, for the [alert](monitoring.md#alerts) `FerrolbFault`.
- The speaker logs a fault, and sends its event, once the fault has lasted for the delay below. It also logs the fault's end. It logs at
  most ten faults of one code at a time. If the message changes, it is reported again after the delay. Events repeat every 30 minutes.

Only the command line and the page find `noController`, `noLeader`, `noAnswer` and `externalIp`, and `gossipBlocked` of the
speakers for Services.
";

#[test]
fn the_reference_of_faults_is_current() {
    let mut faults = "| fault | meaning | delay | event |\n| --- | --- | --- | --- |\n".to_owned();
    let mut remarks = "| remark | meaning |\n| --- | --- |\n".to_owned();
    for code in FaultCode::ALL {
        assert_eq!(serde_json::to_value(code).unwrap(), code.to_string());
        let row = code.definition();
        let event = row.event.map(|(_, reason)| format!("`{reason}` ")).unwrap_or_default();
        if code.is_fault() {
            writeln!(faults, "| `{code}` |{} | {} s | {event}|", row.meaning, row.delay.as_secs()).unwrap();
        } else {
            writeln!(remarks, "| `{code}` |{} |", row.meaning).unwrap();
        }
    }
    current("docs/faults.md", &format!("{HEAD}\n## Faults\n\n{faults}\n## Remarks\n\n{remarks}"));
}
