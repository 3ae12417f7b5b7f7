//! The standbys of a volume.

use maud::{Markup, html};
use proto::model::VolumeName;
use proto::standby::Listed;
use proto::stats::Severity;

use super::list::table;
use super::{badge, rough_duration, sentence, size, text};

pub fn of<'a>(standbys: &'a [Listed], volume: &VolumeName) -> Vec<&'a Listed> {
    standbys.iter().filter(|standby| standby.volumes.iter().any(|name| name == volume.as_str())).collect()
}

pub fn list(standbys: &[&Listed]) -> Markup {
    let rows = standbys.iter().map(|standby| {
        [
            html! { (text(&standby.node)) },
            html! { (state(standby)) small { (sentence(&standby.reason)) } },
            html! { (age(standby).unwrap_or_default()) },
            html! { (size(standby.sent_bytes)) },
            html! { (text(&standby.failover)) },
        ]
    });
    table(["Node", "State", "Age", "Last changes", "Failover"], rows)
}

pub fn summary(standby: &Listed) -> Markup {
    html! { div { (state(standby)) small { (text(&standby.node)) @if let Some(age) = age(standby) { ", " (age) " old" } } } }
}

pub fn age(standby: &Listed) -> Option<String> {
    standby.age?.try_into().ok().map(rough_duration)
}

fn state(standby: &Listed) -> Markup {
    let severity = match standby.state.as_str() {
        "fresh" => Severity::Healthy,
        "copying" => Severity::Changing,
        _ => Severity::Warning,
    };
    badge(severity, &standby.state)
}
