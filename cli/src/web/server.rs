//! HTTP: access control, headers and conditional requests.

use std::sync::Arc;

use bytes::Bytes;
use ferrolb_daemon::server::Handle;
use ferrolb_text::printable_lines;
use http::header::{self, HeaderName, HeaderValue};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

use super::collector::Collector;
use super::html;
use super::page::{Page, parameter};
use crate::output::Failure;

/// The headers of every response.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
];

const WITHOUT_KEY: &str = "This browser lacks the key, which changes with each start of ferrolb web. \
    Open the URL that the command printed, including its key, once in this browser. Then this link works.\n";

/// The handler of all requests.
pub(super) struct Site {
    collector: Arc<Collector>,
    port: u16,
    /// Keeps other users of this machine out.
    key: String,
}

impl Site {
    pub(super) fn new(collector: Arc<Collector>, port: u16) -> Result<Self, Failure> {
        let mut key = [0; 16];
        SystemRandom::new()
            .fill(&mut key)
            .map_err(|_unspecified| Failure::Failed("cannot generate a key".to_owned()))?;
        Ok(Self { collector, port, key: hex::encode(key) })
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/?key={}", self.port, self.key)
    }

    /// Compares digests, so that the time says nothing about the key.
    fn is_key(&self, text: &str) -> bool {
        digest(&SHA256, text.as_bytes()).as_ref() == digest(&SHA256, self.key.as_bytes()).as_ref()
    }

    /// The response to a request that gets no content; `None`: the request is admitted.
    fn admit(&self, request: &Request<Bytes>, page: Option<&Page>) -> Option<Response<Full<Bytes>>> {
        // Another site can point its own name at 127.0.0.1 (DNS rebinding). The port may differ behind `ssh -L`.
        let host = value(request, &header::HOST).split(':').next().unwrap_or_default();
        if !["127.0.0.1", "localhost"].contains(&host) {
            return Some(text(
                StatusCode::MISDIRECTED_REQUEST,
                "This page is served as 127.0.0.1 or localhost only.\n",
            ));
        }
        if request.method() != Method::GET {
            return Some(with(text(StatusCode::METHOD_NOT_ALLOWED, "This page is read-only.\n"), header::ALLOW, "GET"));
        }

        // Cookies do not tell ports apart (RFC 6265, 8.5), and two pages may run at once.
        let name = format!("ferrolb-{}=", self.port);
        if parameter(request.uri().query().unwrap_or_default(), "key").is_some_and(|key| self.is_key(&key)) {
            let redirect =
                with(text(StatusCode::SEE_OTHER, ""), header::LOCATION, &page.unwrap_or(&Page::Overview).to_string());
            // With `Strict`, a link on another site would arrive without the cookie. No request changes anything.
            return Some(with(
                redirect,
                header::SET_COOKIE,
                &format!("{name}{}; Path=/; HttpOnly; SameSite=Lax", self.key),
            ));
        }

        let cookies = String::from_utf8_lossy(request.headers().get(header::COOKIE).map_or(&[], HeaderValue::as_bytes));
        let has_key =
            cookies.split(';').filter_map(|cookie| cookie.trim().strip_prefix(&name)).any(|key| self.is_key(key));
        (!has_key).then(|| text(StatusCode::FORBIDDEN, WITHOUT_KEY))
    }
}

impl Handle for Site {
    async fn handle(&self, request: Request<Bytes>) -> Response<Full<Bytes>> {
        let page = Page::parse(request.uri().path(), request.uri().query().unwrap_or_default());
        if let Some(response) = self.admit(&request, page.as_ref()) {
            return response;
        }

        let (kind, body) = match (page, request.uri().path()) {
            (Some(page), _) => ("html", printable_lines(&html::render(&self.collector, &page).await.into_string())),
            (None, "/page.css") => ("css", include_str!("assets/page.css").to_owned()),
            (None, "/page.js") => ("javascript", include_str!("assets/page.js").to_owned()),
            (None, "/favicon.ico") => return text(StatusCode::NO_CONTENT, ""),
            (None, _) => return text(StatusCode::NOT_FOUND, "There is no such page.\n"),
        };

        let tag = format!("\"{}\"", hex::encode(digest(&SHA256, body.as_bytes())));
        let is_known = value(&request, &header::IF_NONE_MATCH) == tag;
        let response = if is_known { text(StatusCode::NOT_MODIFIED, "") } else { text(StatusCode::OK, body) };
        with(with(response, header::ETAG, &tag), header::CONTENT_TYPE, &format!("text/{kind}; charset=utf-8"))
    }
}

fn value<'a>(request: &'a Request<Bytes>, name: &HeaderName) -> &'a str {
    request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    for (name, value) in HEADERS {
        response = with(response, name, value);
    }
    with(response, header::CONTENT_TYPE, "text/plain; charset=utf-8")
}

fn with(mut response: Response<Full<Bytes>>, name: HeaderName, value: &str) -> Response<Full<Bytes>> {
    // All values are ASCII: names from the cluster are percent-encoded.
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
    response
}
