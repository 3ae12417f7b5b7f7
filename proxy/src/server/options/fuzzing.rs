//! The properties of protected and redirected paths. An input is the target of a request.

use fuzz_target::{Target, texts};
use http::Uri;
use percent_encoding::percent_decode_str;

use super::{redirect, spelling};

pub const PATHS: Target = Target { name: "proxy-paths", seeds, check };

const PREFIX: &str = "/a/b";

/// The ways in which servers read a path. Each server takes some of these steps, in its own order.
const STEPS: [fn(&str) -> String; 5] = [
    |path| percent_decode_str(path).decode_utf8_lossy().into(),
    |path| path.replace('\\', "/"),
    |path| path.replace("//", "/"),
    |path| Vec::from_iter(path.split('/').filter_map(|segment| segment.split(';').next())).join("/"),
    str::to_lowercase,
];

fn seeds() -> Vec<Vec<u8>> {
    texts(&["//a/bc", "/a;x%2fy/cb", "/%2541%5cbb/", "/c/a/b", "/a/b/c/\\host?q"])
}

fn check(input: &[u8]) -> Option<()> {
    let uri = Uri::try_from(input).ok()?;
    let path = uri.path();

    if spelling::is_below(path, PREFIX) {
        let location = redirect::location("/", PREFIX, &uri);
        assert!(!location.starts_with("//") && !location.starts_with("/\\"), "{location}");
    } else if !spelling::evades(path, PREFIX) {
        check_readings(path, 4);
    }
    Some(())
}

fn check_readings(path: &str, steps_left: usize) {
    assert!(!spelling::is_below(path, PREFIX), "a task may read the path as {path}");
    if steps_left > 0 {
        for reading in STEPS.iter().map(|step| step(path)).filter(|reading| reading != path) {
            check_readings(&reading, steps_left - 1);
        }
    }
}
