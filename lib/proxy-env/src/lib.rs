//! Sends HTTP requests through the proxies that the environment names.
//!
//! Operators copy these variables from dockerd's unit, so they mean what they mean to programs written in Go.
//! reqwest's own reading of `NO_PROXY` knows neither wildcards nor ports.

mod exceptions;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use reqwest::{ClientBuilder, Proxy};

use exceptions::Exceptions;

/// Applies `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`, or their lower-case forms.
///
/// # Errors
/// Fails if the address of a proxy is invalid.
pub fn configure(builder: ClientBuilder) -> reqwest::Result<ClientBuilder> {
    configure_from(builder, |name| std::env::var(name).ok())
}

fn configure_from(
    builder: ClientBuilder,
    variable: impl Fn(&str) -> Option<String>,
) -> reqwest::Result<ClientBuilder> {
    let read = |name: &str| {
        [name, &name.to_ascii_lowercase()].into_iter().filter_map(&variable).find(|value| !value.is_empty())
    };
    let exceptions = Exceptions::parse(&read("NO_PROXY").unwrap_or_default());

    let mut builder = builder.no_proxy();
    for (scheme, name) in [("http", "HTTP_PROXY"), ("https", "HTTPS_PROXY")] {
        let Some(address) = read(name).or_else(|| read("ALL_PROXY")) else { continue };
        // A custom proxy with an invalid address would silently be bypassed.
        Proxy::all(&address)?;

        let exceptions = exceptions.clone();
        builder = builder.proxy(Proxy::custom(move |url| {
            (url.scheme() == scheme && !exceptions.contains(url)).then(|| address.clone())
        }));
    }
    Ok(builder)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn requests_to_exceptions_and_to_this_machine_use_no_proxy() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = listen().await;
        let registry = listen().await;
        let variable = |name: &str| match name {
            "http_proxy" => Some(proxy.local_addr().unwrap().to_string()),
            "NO_PROXY" => Some("*.corp.test".to_owned()),
            _ => None,
        };
        let address = registry.local_addr().unwrap();
        let builder = reqwest::Client::builder()
            .resolve("registry.test", address)
            .resolve("a.corp.test", address)
            .resolve("localhost", address);
        let client = configure_from(builder, variable).unwrap().tls_certs_only([]).build().unwrap();
        for (host, expected) in [
            ("registry.test", "proxy"),
            ("a.corp.test", "registry"),
            ("localhost", "registry"),
            ("127.0.0.1", "registry"),
        ] {
            let reached = tokio::select! {
                _ = proxy.accept() => "proxy",
                _ = registry.accept() => "registry",
                answer = client.get(format!("http://{host}:{}/v2/", address.port())).send() => panic!("{answer:?}"),
            };
            assert_eq!(reached, expected, "{host}");
        }
    }
}
