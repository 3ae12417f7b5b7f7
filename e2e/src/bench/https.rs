//! Runs nginx, Caddy and Traefik as HTTPS proxies for `localhost`, with the lab's `bundle.pem`.
//!
//! Each uses all CPUs, keeps its connections to the backend open, sets forwarding headers and logs no request.
//! nginx and Traefik serve `/page.html` with a login, added headers and gzip.

use std::net::SocketAddr;

use serde_json::json;

use super::site::USER;
use super::web::{Server, write};
use crate::Lab;

impl Server {
    pub fn nginx_https(lab: &Lab, netns: &str, port: u16, to: SocketAddr) -> Self {
        write(lab, "nginx-users", USER);
        let folder = lab.folder().display();
        let config = format!(
            "daemon off; user root; worker_processes auto; pid {folder}/nginx-https.pid; error_log stderr; events {{}}
             http {{
               access_log off; keepalive_requests 1000000000;
               upstream task {{ server {to}; keepalive 256; keepalive_requests 1000000000; }}
               server {{
                 listen {port} ssl http2 reuseport; ssl_protocols TLSv1.3;
                 ssl_certificate {folder}/bundle.pem; ssl_certificate_key {folder}/bundle.pem;
                 proxy_http_version 1.1; proxy_set_header Connection ''; include /etc/nginx/proxy_params;
                 client_max_body_size 0; proxy_request_buffering off; client_body_buffer_size 128k;
                 proxy_max_temp_file_size 0; proxy_buffers 8 64k;
                 location / {{ proxy_pass http://task; }}
                 location /page.html {{
                   proxy_pass http://task; auth_basic bench; auth_basic_user_file {folder}/nginx-users; gzip on;
                   add_header X-Frame-Options DENY; add_header Strict-Transport-Security max-age=31536000;
                 }}
               }}
             }}"
        );
        Self::start(netns, port, "nginx", &["-e", "stderr", "-c"], &write(lab, "nginx-https.conf", &config))
    }

    pub fn caddy(lab: &Lab, netns: &str, port: u16, to: SocketAddr) -> Self {
        let bundle = lab.folder().join("bundle.pem");
        let server = json!({
            "listen": [format!(":{port}")],
            "automatic_https": { "disable": true },
            "tls_connection_policies": [{}],
            "routes": [{ "handle": [{ "handler": "reverse_proxy", "upstreams": [{ "dial": to }] }] }],
        });
        let config = json!({
            "admin": { "disabled": true, "config": { "persist": false } },
            "storage": { "module": "file_system", "root": lab.folder().join("caddy") },
            "apps": {
                "tls": { "certificates": { "load_files": [{ "certificate": bundle, "key": bundle }] } },
                "http": { "servers": { "proxy": server } },
            },
        });
        Self::start(
            netns,
            port,
            "caddy",
            &["run", "--config"],
            &write(lab, "caddy.json", &config.to_string()),
        )
    }

    pub fn traefik(lab: &Lab, netns: &str, port: u16, to: SocketAddr) -> Self {
        let bundle = lab.folder().join("bundle.pem");
        let config = json!({
            "tls": { "certificates": [{ "certFile": bundle, "keyFile": bundle }] },
            "http": {
                "routers": {
                    "web": { "rule": "Host(`localhost`)", "service": "web", "tls": {} },
                    "page": {
                        "rule": "Host(`localhost`) && PathPrefix(`/page.html`)",
                        "middlewares": ["login", "headers", "gzip"],
                        "service": "web",
                        "tls": {},
                    },
                },
                "middlewares": {
                    "login": { "basicAuth": { "users": [USER] } },
                    "headers": { "headers": { "frameDeny": true, "stsSeconds": 31_536_000 } },
                    "gzip": { "compress": {} },
                },
                "services": { "web": { "loadBalancer": { "servers": [{ "url": format!("http://{to}") }] } } },
            },
        });
        let arguments = [
            "--global.checknewversion=false",
            &format!("--entrypoints.web.address=:{port}"),
            "--providers.file.filename",
        ];
        Self::start(netns, port, "traefik", &arguments, &write(lab, "traefik.yaml", &config.to_string()))
    }
}
