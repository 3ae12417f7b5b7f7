//! Decides how long a request may pause. A gRPC call follows its own deadline, since its stream may be silent for hours.

use std::time::Duration;

use http::{HeaderMap, HeaderValue, Request, Version};
use proto::model::Route;

use super::headers::is_grpc;

/// The client reports its own deadline as DEADLINE_EXCEEDED, but would take a 504 for UNAVAILABLE.
const DEADLINE_GRACE: Duration = Duration::from_secs(1);

/// The longest pause until the response begins.
pub fn before_response<B>(route: &Route, request: &Request<B>) -> Duration {
    choose(request, route.timeout, Route::DEFAULT_TIMEOUT)
}

/// The longest pause within the response.
pub fn within_response<B>(route: &Route, request: &Request<B>) -> Duration {
    choose(request, route.idle_timeout, Route::DEFAULT_IDLE_TIMEOUT)
}

fn choose<B>(request: &Request<B>, configured: Duration, default: Duration) -> Duration {
    if request.version() != Version::HTTP_2 || !is_grpc(request.headers()) {
        return configured;
    }

    match grpc_timeout(request.headers()) {
        Some(timeout) => (timeout + DEADLINE_GRACE).min(Route::MAX_TIMEOUT),
        None if configured == default => Route::MAX_TIMEOUT,
        None => configured,
    }
}

fn grpc_timeout(headers: &HeaderMap) -> Option<Duration> {
    let (unit, digits) = headers.get("grpc-timeout").map(HeaderValue::as_bytes)?.split_last()?;
    let count: u32 = str::from_utf8(digits).ok()?.parse().ok()?;

    let unit = match unit {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit * count)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 24 * 3600;

    #[test]
    fn only_grpc_follows_its_own_deadline() {
        for (route, content_type, deadline, expected_secs) in [
            ("web:80", "text/plain", "2M", [60, 600]),
            ("web:80", "application/grpc", "2M", [121, 121]),
            ("web:80", "application/grpc", "", [DAY, DAY]),
            ("web:80", "application/grpc+proto", "4294967295H", [DAY, DAY]),
            ("web:80,timeout=5s", "application/grpc", "70000000u", [71, 71]),
            ("web:80,timeout=5s", "application/grpc", "-1S", [5, DAY]),
            ("web:80,idle-timeout=5s", "application/grpc", "é", [DAY, 5]),
        ] {
            let route: Route = route.parse().unwrap();
            let request = Request::post("/")
                .version(Version::HTTP_2)
                .header("content-type", content_type)
                .header("grpc-timeout", deadline)
                .body(())
                .unwrap();

            let timeouts = [before_response(&route, &request), within_response(&route, &request)];
            assert_eq!(timeouts, expected_secs.map(Duration::from_secs), "{route} {request:?}");
        }
    }
}
