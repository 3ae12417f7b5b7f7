//! Hides the values that may be passwords, for a screen that others see. The managers hide the same from a viewer.

use proto::model::Route;
use serde_json::Value;

pub const HIDDEN: &str = "[hidden]";
const CHANGED: &str = "[changed]";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    Shown,
    Hidden,
}

/// Marks each hidden value that differs from its value in the `earlier` file.
pub fn hide(file: &mut Value, earlier: &Value) {
    hide_below(&[], file, earlier);
}

fn hide_below(path: &[&str], value: &mut Value, earlier: &Value) {
    match path {
        ["services", _, "environment", _]
        | ["services", _, "post_start" | "pre_stop", .., "environment", _]
        | ["services", _, "logging", "options", _]
        | ["volumes", _, "driver_opts", _]
        | ["volumes", _, "x-swarmd", "before-copy" | "after-copy"] => {
            *value = placeholder(!earlier.is_null() && *earlier != *value).into();
        }
        ["services", _, "x-swarmd", "routes"] => {
            let earlier = routes(earlier);
            *value = routes(value).into_iter().map(|route| without_header_values(route, &earlier)).collect();
        }
        _ => {
            for (key, member) in value.as_object_mut().into_iter().flatten() {
                hide_below(&[path, &[key.as_str()]].concat(), member, &earlier[key]);
            }
        }
    }
}

const fn placeholder(has_changed: bool) -> &'static str {
    if has_changed { CHANGED } else { HIDDEN }
}

fn routes(list: &Value) -> Vec<Route> {
    list.as_array().into_iter().flatten().filter_map(|text| text.as_str()?.parse().ok()).collect()
}

/// A request header or the query of `forward-auth` may carry a credential. Every visitor sees the response headers.
fn without_header_values(mut route: Route, earlier: &[Route]) -> String {
    let earlier = earlier.iter().find(|other| other.location() == route.location());

    for header in route.request_headers.iter_mut().filter(|header| header.value.is_some()) {
        let has_changed = earlier.is_some_and(|earlier| !earlier.request_headers.contains(header));
        header.value = Some(placeholder(has_changed).into());
    }
    route.access = route.redacted().access;
    route.to_string()
}
