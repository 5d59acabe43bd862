//! No address is ever held twice, lost or changed without cause: the short version of what `make soak` runs.

use ferrolb_lab::apiserver;
use ferrolb_lab::consistency::{self, Plan};

#[tokio::test(flavor = "multi_thread")]
async fn no_address_is_held_twice_lost_or_changed_without_cause() {
    let Some(programs) = apiserver::available().unwrap() else { return };
    let seed = std::env::var("SEED").ok().map_or(1, |text| text.parse().unwrap());
    eprintln!("SEED={seed}");
    let report = consistency::run(programs, Plan::SHORT, seed).await.unwrap_or_else(|error| panic!("{error}"));
    eprintln!("{report}");
    // The run must have covered the cases that the checker is for.
    let statistics = report.statistics;
    assert!(statistics.given > 100 && statistics.shared > 0 && statistics.taken > 0, "{report}");
}
