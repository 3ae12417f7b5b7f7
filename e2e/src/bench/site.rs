//! A site for proxies to forward to, and the kinds of load that clients put on it.

use std::fmt::Write as _;

use super::web::{Server, requests_for, write};
use crate::Lab;
use crate::command::run_in_netns;

/// The user `bench` with the password `bench`. SHA-1 is the cheapest hash for a proxy that checks each request anew.
pub const USER: &str = "bench:{SHA}5cicUp3MubQnFvTZEY1hB5yIPZ4=";
const AUTHORIZATION: &str = "Authorization: Basic YmVuY2g6YmVuY2g=";

const LARGE_BYTES: usize = 100_000_000;
const PAGE_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    Http1,
    Http2,
    NewConnections,
    Download,
    Upload,
    /// Requests for a page behind a login, with added headers and gzip.
    Options,
}

impl Server {
    /// Starts an nginx that answers every [`Load`].
    pub fn site(lab: &Lab, netns: &str, port: u16) -> Self {
        write(lab, "large", &"x".repeat(LARGE_BYTES));
        write(lab, "page.html", &page());

        let folder = lab.folder().display();
        let config = format!(
            "http {{
               access_log off; keepalive_requests 1000000000; sendfile on; open_file_cache max=10;
               root {folder}; client_body_temp_path {folder}/bodies; client_max_body_size 0; client_body_buffer_size 1m;
               server {{
                 listen {port} backlog=4096;
                 location = / {{ return 200 ok; }}
                 location = /upload {{ dav_methods PUT; }}
                 location = /page.html {{ sendfile off; }}
               }}
             }}"
        );
        Self::nginx(lab, netns, port, &config)
    }
}

fn page() -> String {
    let mut page = String::new();
    while page.len() < PAGE_BYTES {
        let item = page.len() * 7919 % 100_000;
        let _ = writeln!(page, "<li><a href=/items/{item:x}>Item {item}</a> costs {} cents</li>", item % 997);
    }
    page
}

impl Load {
    pub const ALL: [Self; 6] =
        [Self::Http1, Self::Http2, Self::NewConnections, Self::Download, Self::Upload, Self::Options];

    pub const fn heading(self) -> &'static str {
        match self {
            Self::Http1 => "requests/s",
            Self::Http2 => "with HTTP/2",
            Self::NewConnections => "new connections/s",
            Self::Download => "download, MB/s",
            Self::Upload => "upload, MB/s",
            Self::Options => "pages/s with options",
        }
    }

    /// Returns the throughput from the namespace `client`, in the unit of the heading.
    ///
    /// # Panics
    ///
    /// Panics if a request fails.
    pub fn measure(self, lab: &Lab, client: &str, origin: &str) -> f64 {
        let url = |path: &str| format!("{origin}/{path}");
        let large = lab.folder().join("large").display().to_string();

        match self {
            Self::Http1 => requests_for(lab, client, &url(""), &[]).per_second,
            Self::Http2 => http2_requests(client, &url("")),
            Self::NewConnections => requests_for(lab, client, &url(""), &["Connection: close"]).per_second,
            Self::Download => megabytes_per_second(client, &[&url("large")]),
            Self::Upload => megabytes_per_second(client, &["-T", &large, &url("upload")]),
            Self::Options => pages_with_options(lab, client, &url("page.html")),
        }
    }
}

fn http2_requests(client: &str, url: &str) -> f64 {
    let output = run_in_netns(client, "h2load", &["-c4", "-m4", "-D1", url]).ok();
    for expected in ["Application protocol: h2", " 0 failed, 0 errored"] {
        assert!(output.contains(expected), "{output}");
    }

    let rate = output.split(", ").find_map(|part| part.strip_suffix(" req/s")?.parse().ok());
    rate.unwrap_or_else(|| panic!("{output}"))
}

fn megabytes_per_second(client: &str, request: &[&str]) -> f64 {
    let seconds: f64 = curl(client, "%{time_total}", request).parse().expect("curl prints a number");
    LARGE_BYTES as f64 / 1e6 / seconds
}

fn pages_with_options(lab: &Lab, client: &str, url: &str) -> f64 {
    let gzip = "Accept-Encoding: gzip";
    let applied = "%header{content-encoding} %header{x-frame-options}";
    assert_eq!(curl(client, applied, &["-H", AUTHORIZATION, "-H", gzip, url]), "gzip DENY", "{url}");

    requests_for(lab, client, url, &[AUTHORIZATION, gzip]).per_second
}

fn curl(client: &str, format: &str, request: &[&str]) -> String {
    let options = ["-fsSk", "--http1.1", "--noproxy", "*", "-o", "/dev/null", "-w", format];
    run_in_netns(client, "curl", &[&options, request].concat()).ok()
}
