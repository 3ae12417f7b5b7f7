//! Reads and writes the values of a service's own settings.

use std::fmt::Display;
use std::time::Duration;

use proto::model::{
    Autoscale, ContainerSpec, DataKind, Device, PolicyRule, Route, ScaleTarget, Schedule, Selector,
    ServiceSpec, Spelled,
};
use proto::units;

pub(super) fn set<T>(field: &mut T, value: T) -> Result<(), String> {
    *field = value;
    Ok(())
}

pub(super) fn add<T>(list: &mut impl Extend<T>, values: Vec<T>) -> Result<(), String> {
    list.extend(values);
    Ok(())
}

pub(super) fn optional<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<Option<T>, String> {
    if text.is_empty() { Ok(None) } else { parse(text).map(Some) }
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    units::parse_duration(text).ok_or_else(|| format!("{text:?} is not a duration such as 5m"))
}

pub(super) fn targets(list: &str) -> Result<Vec<ScaleTarget>, String> {
    optional(list, ScaleTarget::parse_list).map(Option::unwrap_or_default)
}

pub(super) fn routes(list: &str) -> Result<Vec<Route>, String> {
    let mut routes: Vec<Route> = Vec::new();
    for text in Route::split_list(list) {
        let follows_header = routes
            .last()
            .is_some_and(|last| !last.request_headers.is_empty() || !last.response_headers.is_empty());
        let hint = if follows_header { "; a header with a space needs double quotes" } else { "" };

        routes.push(text.parse().map_err(|error| format!("{text:?}: {error}{hint}"))?);
    }
    Ok(routes)
}

/// An empty list, such as an unset variable leaves, allows nothing.
pub(super) fn rules<E: Display>(
    list: &str,
    parse: fn(&str) -> Result<PolicyRule, E>,
) -> Result<Vec<PolicyRule>, String> {
    let rules = each_word(&list.replace(',', " "), parse)?;
    Ok(if rules.is_empty() { vec![PolicyRule { peer: Selector::None, ports: None }] } else { rules })
}

/// Its error offers no services or stacks, which only an inbound rule can name.
pub fn egress_rule(text: &str) -> Result<PolicyRule, &'static str> {
    text.parse().ok().ok_or(
        "expected an address, a subnet or any, with an optional :PORT[-PORT][/udp], or none; host names are \
         not supported",
    )
}

pub(super) fn devices(list: &str) -> Result<Vec<Spelled<Device>>, String> {
    each_word(list, str::parse)
        .map_err(|reason| format!("{reason}; expected PATH[:PATH][:rwm] or a CDI name"))
}

pub(super) fn names(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(String::from).collect()
}

fn each_word<T, E: Display>(list: &str, parse: fn(&str) -> Result<T, E>) -> Result<Vec<T>, String> {
    list.split_whitespace().map(|word| parse(word).map_err(|error| format!("{word:?}: {error}"))).collect()
}

pub(super) fn of_schedule(spec: &ServiceSpec, print: fn(&Schedule) -> String) -> String {
    spec.schedule.as_deref().map(print).unwrap_or_default()
}

pub(super) fn of_autoscale(spec: &ServiceSpec, print: fn(&Autoscale) -> String) -> String {
    spec.autoscale.as_deref().map(print).unwrap_or_default()
}

pub(super) fn down_delay(autoscale: &Autoscale) -> String {
    let delay = Some(autoscale.down_delay).filter(|delay| *delay != Autoscale::DEFAULT_DOWN_DELAY);
    delay.map(units::duration).unwrap_or_default()
}

pub(super) fn pinned(container: &ContainerSpec, kind: DataKind) -> String {
    let pinned = container.references_of(kind).filter(|reference| reference.is_pinned);
    Vec::from_iter(pinned.map(|reference| reference.name.as_str())).join(",")
}

pub(super) fn join(values: &[impl ToString]) -> String {
    Vec::from_iter(values.iter().map(ToString::to_string)).join(" ")
}
