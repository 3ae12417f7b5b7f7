//! Sends requests through the proxies that the environment names. As in Docker, those to this machine never use one.

use reqwest::{ClientBuilder, NoProxy, Proxy};

const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// `variable` reads the environment.
pub(super) fn configure(
    builder: ClientBuilder,
    variable: impl Fn(&str) -> Option<String>,
) -> reqwest::Result<ClientBuilder> {
    let read = |name: &str| {
        [name, &name.to_ascii_lowercase()].into_iter().filter_map(&variable).find(|value| !value.is_empty())
    };
    let exceptions =
        read("NO_PROXY").map_or_else(|| LOOPBACK.to_owned(), |list| format!("{list},{LOOPBACK}"));
    let mut builder = builder.no_proxy();
    // The library would apply `*` to names only.
    if exceptions.split(',').any(|exception| exception.trim() == "*") {
        return Ok(builder);
    }
    let proxies = [
        read("HTTP_PROXY").map(Proxy::http),
        read("HTTPS_PROXY").map(Proxy::https),
        read("ALL_PROXY").map(Proxy::all),
    ];
    for proxy in proxies.into_iter().flatten() {
        builder = builder.proxy(proxy?.no_proxy(NoProxy::from_string(&exceptions)));
    }
    Ok(builder)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn requests_to_this_machine_use_no_proxy() {
        let _ = rustls::crypto::ring::default_provider().install_default();
        let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (proxy, registry) = (listen().await, listen().await);
        let variable = |name: &str| (name == "http_proxy").then(|| proxy.local_addr().unwrap().to_string());
        let address = registry.local_addr().unwrap();
        let builder =
            reqwest::Client::builder().resolve("registry.test", address).resolve("localhost", address);
        let client = configure(builder, variable).unwrap().tls_certs_only([]).build().unwrap();
        for (host, expected) in
            [("registry.test", "proxy"), ("localhost", "registry"), ("127.0.0.1", "registry")]
        {
            let reached = tokio::select! {
                _ = proxy.accept() => "proxy",
                _ = registry.accept() => "registry",
                answer = client.get(format!("http://{host}:{}/v2/", address.port())).send() => panic!("{answer:?}"),
            };
            assert_eq!(reached, expected, "{host}");
        }
    }
}
