//! The proxy between a client and the API server.
//!
//! The variables are read as by kubectl (Go's `x/net/http/httpproxy`). kube-client 5.0 compares `NO_PROXY` with the proxy's own address and
//! refuses entries that kubectl skips, so its support for proxies is not compiled in.

use std::net::IpAddr;

use http::Uri;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _};

/// A connector whose streams lead to the server.
pub(super) type Connector = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;

/// The proxy that the environment names for a server. `variable` reads the environment.
pub(super) fn of_environment(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Uri> {
    let read =
        |name: &str| [name, &name.to_lowercase()].into_iter().filter_map(&variable).find(|text| !text.is_empty());
    let (name, default_port) =
        if server.scheme_str() == Some("http") { ("HTTP_PROXY", 80) } else { ("HTTPS_PROXY", 443) };
    let proxy = read(name)?;

    let host = server.host()?.trim_matches(['[', ']']).to_lowercase();
    let port = server.port_u16().unwrap_or(default_port);
    let exceptions = read("NO_PROXY").unwrap_or_default().to_lowercase();
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if is_local || exceptions.split(',').any(|entry| matches(entry.trim(), &host, port)) {
        return None;
    }
    if proxy.contains("://") { proxy.parse().ok() } else { format!("http://{proxy}").parse().ok() }
}

/// Whether an entry of `NO_PROXY` covers a server.
fn matches(entry: &str, host: &str, port: u16) -> bool {
    let pattern = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry).trim_matches(['[', ']']);
    if entry == "*" {
        return true;
    }
    if let Ok(ip) = host.parse::<IpAddr>() {
        return entry.parse::<IpNet>().is_ok_and(|network| network.contains(&ip))
            || [entry, pattern].iter().any(|text| text.parse().is_ok_and(|it: IpAddr| it.to_canonical() == ip));
    }
    match pattern.strip_prefix("*.").or(pattern.strip_prefix('.')) {
        Some(domain) => host.ends_with(&format!(".{domain}")),
        None => !pattern.is_empty() && (host == pattern || host.ends_with(&format!(".{pattern}"))),
    }
}

/// A connector through a proxy. Its errors name the proxy, without the password.
pub(super) fn connector(proxy: &Uri, tcp: HttpConnector, tls: ClientConfig) -> Result<Connector, BoxError> {
    let parsed = Matcher::builder().all(proxy.to_string()).build_lossy().intercept(&Uri::from_static("https://server"));
    let proxy = parsed.ok_or("the proxy's URL must begin with http://, https:// or socks5://")?;
    let uri = proxy.uri().clone();
    let name = format!("the proxy {uri} does not connect to the API server (NO_PROXY lists exceptions)");
    let named = move |error: BoxError| BoxError::from(ProxyError { name: name.clone(), source: error });

    if matches!(uri.scheme_str(), Some("http" | "https")) {
        let mut tunnel = Tunnel::new(uri, HttpsConnector::from((tcp, tls)));
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        return Ok(Connector::new(tunnel.map_err(move |error| named(error.into()))));
    }
    let mut socks = SocksV5::new(uri, tcp);
    if let Some((user, password)) = proxy.raw_auth() {
        socks = socks.with_auth(user.to_owned(), password.to_owned());
    }
    Ok(Connector::new(socks.map_response(MaybeHttpsStream::Http).map_err(move |error| named(error.into()))))
}

#[derive(Debug, thiserror::Error)]
#[error("{name}")]
struct ProxyError {
    name: String,
    source: BoxError,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn proxy(server: &str, variables: &[(&str, &str)]) -> Option<String> {
        let variable = |name: &str| Some(variables.iter().find(|(key, _)| *key == name)?.1.to_owned());
        Some(of_environment(&server.parse().unwrap(), variable)?.to_string())
    }

    #[test]
    fn no_proxy_covers_the_servers_that_it_covers_for_kubectl() {
        for (server, covering, others) in [
            (
                "https://192.0.2.10:6443",
                &["192.0.2.10", "192.0.2.10:6443", "a, 192.0.2.0/28 ,", "192.0.2.1/24", "a,*", "::ffff:192.0.2.10"][..],
                &["", ",", "192.0.2.1", "192.0.2.10:443", ".10", "192.0.2.*", "192.0.2.16/28", "proxy"][..],
            ),
            ("https://[fd00::1]:6443", &["fd00::1", "[FD00:0::1]:6443", "fd00::/64"], &["[fd00::1]:443", "fd00::2"]),
            (
                "https://API.example.com",
                &["api.example.com", "Example.com", ".example.com", "*.example.com", "example.com:443"],
                &["ample.com", ".api.example.com", "example.com:6443", "10.0.0.0/8", ":443"],
            ),
        ] {
            for list in covering.iter().chain(others) {
                let found = proxy(server, &[("HTTPS_PROXY", "http://proxy:3128"), ("no_proxy", list)]);
                assert_eq!(found.is_none(), covering.contains(list), "{server} with {list:?}");
            }
        }
    }

    #[test]
    fn the_scheme_of_the_server_selects_the_variable_and_loopback_needs_no_proxy() {
        let variables = [("HTTPS_PROXY", ""), ("https_proxy", "secure:3128"), ("HTTP_PROXY", "socks5://plain:1080")];
        assert_eq!(proxy("https://api", &variables).as_deref(), Some("http://secure:3128/"));
        assert_eq!(proxy("http://api", &variables).as_deref(), Some("socks5://plain:1080/"));
        for server in ["https://localhost:6443", "https://127.0.0.1:6443", "http://[::1]:8001"] {
            assert_eq!(proxy(server, &variables), None);
        }
    }

    proptest! {
        #[test]
        fn fuzz_no_other_entry_hides_one_that_covers_the_server(others in ".{0,30}") {
            let list = format!("{others},192.0.2.0/24,{others}");
            prop_assert_eq!(proxy("https://192.0.2.10", &[("HTTPS_PROXY", "proxy"), ("NO_PROXY", &list)]), None);
        }
    }
}
