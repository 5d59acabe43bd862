//! Reader of objects from an API server, page by page and within limits.

use std::time::Duration;

use http::Request;
use kube::Client;
use serde_json::{Value, json};

use crate::api_server::failed_to;

/// Time for the API server to answer a request.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Objects per page.
const PAGE_SIZE: usize = 500;
/// Maximum number of objects of a kind: ten thousand Services have a few times as many EndpointSlices.
const MAX_OBJECTS: usize = 50_000;
/// Unanswered requests in a row after which no more are sent.
const MAX_UNANSWERED: u32 = 3;

/// Client that gives up when the API server stops answering.
pub(super) struct Reader {
    client: Client,
    unanswered: u32,
}

// === impl Reader ===

impl Reader {
    pub(super) fn new(client: Client) -> Self {
        Self { client, unanswered: 0 }
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Gets a path as text.
    pub(super) async fn text(&mut self, path: &str) -> Result<String, String> {
        if self.unanswered >= MAX_UNANSWERED {
            return Err("not requested: the API server has stopped answering".to_owned());
        }
        let request = Request::get(path).body(Vec::new()).map_err(|error| error.to_string())?;
        match tokio::time::timeout(TIMEOUT, self.client.request_text(request)).await {
            Ok(Ok(text)) => {
                self.unanswered = 0;
                Ok(text)
            }
            Ok(Err(error)) => {
                let answered = matches!(error, kube::Error::Api(_));
                self.unanswered = if answered { 0 } else { self.unanswered + 1 };
                Err(failed_to("get it", &error))
            }
            Err(_elapsed) => {
                self.unanswered += 1;
                Err(format!("no answer within {} s", TIMEOUT.as_secs()))
            }
        }
    }

    /// Gets a path as JSON.
    pub(super) async fn value(&mut self, path: &str) -> Result<Value, String> {
        let text = self.text(path).await?;
        serde_json::from_str(&text).map_err(|error| format!("the response is not valid JSON: {error}"))
    }

    /// Lists the objects of a path for which `keep` returns true. Also returns the reason if the list is incomplete.
    pub(super) async fn list(
        &mut self,
        path: &str,
        mut keep: impl FnMut(&mut Value) -> bool,
    ) -> Result<(Value, Option<String>), String> {
        let (mut kept, mut read) = (Vec::new(), 0);
        let mut next = String::new();
        let mut head = Value::Null;
        let mut incomplete = None;
        loop {
            let separator = if path.contains('?') { '&' } else { '?' };
            let page = self.value(&format!("{path}{separator}limit={PAGE_SIZE}{next}")).await;
            let mut page = match page {
                Ok(page) => page,
                Err(why) if read > 0 => {
                    incomplete = Some(format!("only the first {read}: {why}"));
                    break;
                }
                Err(why) => return Err(why),
            };
            let items = page.get_mut("items").and_then(Value::as_array_mut).map_or_default(std::mem::take);
            read += items.len();
            kept.extend(items.into_iter().filter_map(|mut item| keep(&mut item).then_some(item)));
            let token = page.pointer("/metadata/continue").and_then(Value::as_str).unwrap_or_default().to_owned();
            head = json!({ "apiVersion": page.get("apiVersion"), "kind": page.get("kind") });
            if token.is_empty() {
                break;
            }
            if read >= MAX_OBJECTS {
                incomplete = Some(format!("only the first {read}"));
                break;
            }
            next = format!("&continue={token}");
        }
        if let Some(fields) = head.as_object_mut() {
            fields.insert("items".to_owned(), Value::Array(kept));
        }
        Ok((head, incomplete))
    }
}

/// Text at a JSON pointer; empty where it is absent.
pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The objects of a list.
pub(super) fn items(list: &Value) -> &[Value] {
    list.get("items").and_then(Value::as_array).map_or_default(Vec::as_slice)
}
