//! `ferrolb metrics`: the metrics of the controller or speaker in this pod or on this host, without a token.

use std::fmt::Display;
use std::time::Duration;

use kube::Client;

use crate::output::{Failure, Printer};
use crate::speakers::{Speaker, exec};

/// Prints the metrics of the daemon that serves them on `port`: in the text format of Prometheus, or as one JSON or YAML string.
///
/// # Errors
/// No such daemon runs here, or it runs as another user.
pub fn metrics(port: u16, printer: Printer) -> Result<(), Failure> {
    let text = ferrolb_daemon::read_local_metrics(port).map_err(|error| {
        Failure::Failed(format!(
            "cannot read the metrics of a daemon with --port {port} in this pod or on this host: {error}"
        ))
    })?;
    printer.print(&text, |_| text.clone())
}

/// The metrics of a pod, by this command in it.
pub(crate) async fn of_pod(
    client: &Client,
    pod: &Speaker,
    port: impl Display,
    timeout: Duration,
) -> Result<String, String> {
    let command = ["metrics".to_owned(), format!("--port={port}")];
    let answer = exec(client, pod, &command, timeout).await.map_err(|error| error.message().to_owned())?;
    serde_json::from_value(answer).map_err(|error| error.to_string())
}
