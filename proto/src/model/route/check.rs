//! Checks the values of a route's options, and refuses combinations in which an option would have no effect.

use std::time::Duration;

use super::answers::check_header_name;
use super::location::is_server_name;
use super::{Cors, HeaderEdit, Hsts, PORT, Redirect, Route, TIMEOUT, Tls, is_data_name, require};
use crate::field::Expected;

const MAX_ROUTE_BYTES: usize = 8192;

pub(super) const WEIGHT: Expected = Expected("a number from 0 to 1000 after weight=");
pub(super) const PLAIN_PORT: Expected = Expected("a port from 1 to 65535 after http-port=");

/// The options that need no look into an encrypted request.
const PASSTHROUGH_OPTIONS: [&str; 10] = [
    "tls",
    "allow",
    "proxy-protocol",
    "http-port",
    "weight",
    "log",
    "trust",
    "trust-header",
    "timeout",
    "idle-timeout",
];

/// The options that act only on a request to a task.
const TASK_OPTIONS: [&str; 9] = [
    "sticky",
    "strip-prefix",
    "h2c",
    "auth-header",
    "request-header",
    "compress",
    "task-tls",
    "proxy-protocol",
    "weight",
];

impl Route {
    pub fn check_options(&self) -> Result<(), Expected> {
        self.check_values()?;
        self.check_tls()?;
        self.check_combinations()?;
        require(self.to_string().len() <= MAX_ROUTE_BYTES, Expected("at most 8192 bytes"))
    }

    fn check_values(&self) -> Result<(), Expected> {
        require(self.port > 0 || self.redirect.is_some(), PORT)?;
        require(self.http_port != Some(0), PLAIN_PORT)?;
        require(is_timeout(self.timeout) && is_timeout(self.idle_timeout), TIMEOUT)?;
        require(self.weight.is_none_or(|weight| weight <= Self::MAX_WEIGHT), WEIGHT)?;
        require(
            self.data_names().all(|(_, name)| is_data_name(name)),
            Expected("the name of a secret or config"),
        )?;

        let task_name = self.task_tls.as_ref().and_then(|tls| tls.name.as_deref());
        require(task_name.is_none_or(is_server_name), Expected("a host name after task-tls-name="))?;

        self.trusted_headers.iter().try_for_each(|name| check_trusted_header(name))?;
        self.access.check()?;
        self.cors.iter().try_for_each(Cors::check)?;
        self.redirect.iter().try_for_each(Redirect::check)?;
        self.hsts.iter().try_for_each(Hsts::check)?;
        HeaderEdit::check_all(&self.request_headers)?;
        HeaderEdit::check_all(&self.response_headers)
    }

    fn check_tls(&self) -> Result<(), Expected> {
        if self.host.is_catch_all() && self.tls.has_own_certificate() {
            return Err(Expected(
                "tls=default, tls=passthrough or tls=none for the catch-all, which has no name to certify",
            ));
        }
        if self.host.is_wildcard() && self.tls == Tls::Acme {
            return Err(Expected("tls=acme-dns for a wildcard, which ACME cannot validate over HTTP"));
        }
        if self.tls != Tls::Passthrough {
            return require(self.http_port.is_none(), Expected("tls=passthrough together with http-port"));
        }

        require(
            self.path.is_empty(),
            Expected("no path with tls=passthrough, since requests stay encrypted"),
        )?;
        require(
            self.options().iter().all(|option| PASSTHROUGH_OPTIONS.contains(&option.name)),
            Expected(
                "only allow, proxy-protocol, http-port, weight, log, trust and timeouts with tls=passthrough, \
                 since requests stay encrypted",
            ),
        )
    }

    fn check_combinations(&self) -> Result<(), Expected> {
        if self.strips_prefix && self.path.is_empty() {
            return Err(Expected("a path together with strip-prefix, as in example.com/api:8000"));
        }
        if !self.trusted_headers.is_empty() && self.trusted.is_empty() {
            return Err(Expected("trust together with trust-header"));
        }
        if self.hsts.is_some() && self.tls == Tls::None && self.trusted.is_empty() {
            return Err(Expected(
                "HTTPS together with hsts: remove tls=none, or add trust= for the balancer that has TLS",
            ));
        }
        if self.redirect.is_none() {
            return Ok(());
        }

        require(
            self.port == 0 && !self.options().iter().any(|option| TASK_OPTIONS.contains(&option.name)),
            Expected(
                "no port, sticky, strip-prefix, h2c, auth-header, request-header, compress, task-tls, proxy-protocol \
                 or weight with redirect, since no task gets the request",
            ),
        )
    }
}

fn is_timeout(time: Duration) -> bool {
    !time.is_zero() && time.subsec_nanos() == 0 && time <= Route::MAX_TIMEOUT
}

fn check_trusted_header(name: &str) -> Result<(), Expected> {
    require(
        name.to_ascii_lowercase().starts_with("x-forwarded-"),
        Expected("a forwarding header, as in trust-header=X-Forwarded-Host or trust-header=X-Forwarded-*"),
    )?;
    check_header_name(name.strip_suffix("-*").unwrap_or(name))
}
