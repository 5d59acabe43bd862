//! The time to an address, for Services that are created one after the other.

use std::time::Duration;

use kube::Client;

use super::fixture::{SAMPLES, create_service, name};
use super::observer::Observer;
use crate::clock;
use crate::error::Error;

/// Services that come first and are not measured: they wait for the Lease and for new connections.
pub(super) const WARM_UP: usize = 3;

/// The time that each Service waited for its address.
#[derive(Debug, Default)]
pub(super) struct Latencies {
    /// From the watch event of the new Service.
    pub(super) from_watch: Vec<Duration>,
    /// From the create request.
    pub(super) from_request: Vec<Duration>,
}

/// Creates Services in the namespace [`SAMPLES`], each when the last one has its address.
pub(super) async fn measure(client: &Client, count: usize) -> Result<Latencies, Error> {
    let mut observer = Observer::open(client.clone(), SAMPLES).await?;
    let mut latencies = Latencies::default();
    for number in 0..WARM_UP + count {
        let name = name(number);
        let asked = clock::now();
        let seen = async {
            let appeared = observer.until(|seen| seen.name == name).await?;
            let addressed = if appeared.has_address { appeared.clone() } else { observer.address_of(&name).await? };
            Ok::<_, Error>((appeared, addressed))
        };
        let ((), (appeared, addressed)) = tokio::try_join!(create_service(client, SAMPLES, &name), seen)?;
        if number >= WARM_UP {
            latencies.from_request.push(addressed.at - asked);
            latencies.from_watch.push(addressed.at - appeared.at);
        }
    }
    Ok(latencies)
}
