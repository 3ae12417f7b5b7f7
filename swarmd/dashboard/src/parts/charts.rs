//! Graphs of the managers' history. The SVG stretches to any width, so all text is HTML beside it.

use std::time::{Duration, UNIX_EPOCH};

use maud::{Markup, html};
use proto::latency;
use proto::stats::history::Point;
use proto::stats::history_request::Subject;
use proto::stats::{History, HistoryRequest, Resources};
use proto::units::{rounded, rounded_bytes};

use super::{NONE, empty};
use crate::api::Result;
use crate::visit::Visit;

/// The value of the parameter `period`, the title, and the seconds.
const PERIODS: [(&str, &str, u64); 2] = [("", "15 minutes", 15 * 60), ("day", "24 hours", 24 * 3600)];
const MAX_POINTS: usize = 100;
/// Room above the highest value.
const HEADROOM: f32 = 1.2;

struct Chart {
    title: &'static str,
    /// `None` leaves a gap.
    value: fn(&Point) -> Option<f32>,
    format: fn(f32) -> String,
    /// Picks the reservation or limit that the value is compared with.
    bound: fn(Resources) -> f32,
}

const LOAD: [Chart; 5] = [
    Chart {
        bound: |it| it.cpus,
        ..Chart::new("CPUs", |point| Some(point.usage?.cpus), |cpus| format!("{cpus:.2}"))
    },
    Chart {
        bound: |it| it.memory_bytes,
        ..Chart::new("Memory", |point| Some(point.usage?.memory_bytes), rounded_bytes)
    },
    Chart::new(
        "Traffic",
        |point| point.usage.map(|usage| usage.received_bytes + usage.sent_bytes),
        |bytes| rounded_bytes(bytes) + "/s",
    ),
    Chart::new("New connections", |point| Some(point.usage?.connections), per_second),
    Chart::new("Tasks", |point| Some(point.tasks), rounded),
];

const TRAFFIC: [Chart; 6] = [
    Chart::new("Requests", |point| Some(point.traffic?.requests), per_second),
    Chart::new("Client errors (4xx)", |point| Some(point.traffic?.client_errors), per_second),
    Chart::new("Server errors (5xx)", |point| Some(point.traffic?.errors), per_second),
    Chart::new("Median latency", |point| Some(point.traffic?.latency?.p50), latency::rounded),
    Chart::new("95th percentile", |point| Some(point.traffic?.latency?.p95), latency::rounded),
    Chart::new("99th percentile", |point| Some(point.traffic?.latency?.p99), latency::rounded),
];

pub fn per_second(rate: f32) -> String {
    rounded(rate) + "/s"
}

/// The points with their time axis, which begins at the first one.
struct Timeline<'a> {
    points: Vec<&'a Point>,
    step: u64,
    start: u64,
    end: u64,
}

/// `bounds` are named amounts, such as the limit.
pub async fn section(
    visit: &Visit,
    subject: Subject,
    bounds: &[(&str, Option<Resources>)],
) -> Result<Markup> {
    let request = HistoryRequest { subject: Some(subject), ..Default::default() };
    draw(visit, "Load", request, &LOAD, bounds).await
}

/// `route` is a host name, maybe with a path. If it is empty, the graphs cover all routes that the user may see.
pub async fn traffic(visit: &Visit, route: &str) -> Result<Markup> {
    let request = HistoryRequest {
        subject: Some(Subject::Stack(String::new())),
        route: Some(route.into()),
        ..Default::default()
    };
    draw(visit, "Traffic", request, &TRAFFIC, &[]).await
}

async fn draw(
    visit: &Visit,
    heading: &str,
    mut request: HistoryRequest,
    charts: &[Chart],
    bounds: &[(&str, Option<Resources>)],
) -> Result<Markup> {
    let chosen =
        PERIODS.into_iter().find(|(name, ..)| *name == visit.address.get("period")).unwrap_or(PERIODS[0]);
    request.period = Duration::from_secs(chosen.2).try_into().ok();
    let history = visit.api.summaries().get_history(request).await?.into_inner();

    Ok(html! {
        section data-key=(heading.to_lowercase()) {
            div.heading {
                h2 { (heading) }
                nav.tools.segments aria-label="Period" {
                    @for period @ (name, title, _) in PERIODS {
                        a href=(visit.address.with("period", name)) aria-current=[(period == chosen).then_some("true")] { (title) }
                    }
                }
            }
            @match Timeline::of(&history) {
                Some(timeline) => div.charts { @for chart in charts { (chart.render(&timeline, bounds)) } },
                None => (empty("No measurements yet", "The graphs begin shortly after the first task runs.")),
            }
        }
    })
}

impl<'a> Timeline<'a> {
    fn of(history: &'a History) -> Option<Self> {
        let last = history.points.last()?.time;
        let stride = history.points.len().div_ceil(MAX_POINTS);
        let mut points = Vec::from_iter(history.points.iter().rev().step_by(stride));
        points.reverse();
        let (step, now) =
            (history.step_seconds.max(1) * stride as u64, UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        let end = if last + 3 * step >= now { last } else { now };
        Some(Self { start: points[0].time.saturating_sub(step), end, step, points })
    }

    /// In percent of the width.
    fn x(&self, time: u64) -> f32 {
        100.0 * time.saturating_sub(self.start) as f32 / (self.end - self.start) as f32
    }

    fn age(&self, time: u64) -> String {
        match self.end - time {
            0 => "now".into(),
            seconds @ ..120 => format!("{seconds} s ago"),
            seconds @ ..7200 => format!("{} min ago", seconds / 60),
            seconds => format!("{} h ago", seconds / 3600),
        }
    }
}

impl Chart {
    const fn new(title: &'static str, value: fn(&Point) -> Option<f32>, format: fn(f32) -> String) -> Self {
        Self { title, value, format, bound: |_| 0.0 }
    }

    fn render(&self, timeline: &Timeline<'_>, bounds: &[(&str, Option<Resources>)]) -> Markup {
        let points =
            Vec::from_iter(timeline.points.iter().copied().filter(|point| (self.value)(point).is_some()));
        let value = |point: &Point| (self.value)(point).unwrap_or_default();
        let bounds = Vec::from_iter(
            bounds
                .iter()
                .filter_map(|(name, all)| Some((name, (self.bound)((*all)?))).filter(|it| it.1 > 0.0)),
        );
        let peak = points.iter().map(|point| value(point)).fold(0.0, f32::max);
        // A bound far above the values would flatten the curve.
        let lines =
            Vec::from_iter(bounds.iter().map(|(_, amount)| *amount).filter(|amount| *amount < 4.0 * peak));
        let top = HEADROOM * lines.iter().copied().fold(peak.max(0.01), f32::max);
        let y = |amount: f32| 100.0 - 100.0 * amount / top;
        let current =
            points.last().filter(|last| last.time == timeline.end).map(|last| (self.format)(value(last)));
        let width = timeline.x(timeline.start + timeline.step);
        html! {
            figure.card.chart {
                figcaption {
                    span.muted { (self.title) }
                    strong { (current.as_deref().unwrap_or(NONE)) }
                    small {
                        @if !points.is_empty() { "peak " ((self.format)(peak)) }
                        @for (name, amount) in &bounds { " · " span.drawn[lines.contains(amount)] { (name) " " ((self.format)(*amount)) } }
                    }
                }
                svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true" {
                    @for run in points.chunk_by(|a, b| b.time - a.time <= 2 * timeline.step) {
                        @let left = timeline.x(run[0].time) - width;
                        @let curve = String::from_iter(run.iter().map(|it| format!("L{:.1} {:.1}", timeline.x(it.time), y(value(it)))));
                        @let curve = format!("M{left:.1} {:.1}{curve}", y(value(run[0])));
                        path.area d=(format!("{curve}V100H{left:.1}z")) {}
                        path.line d=(curve) {}
                    }
                    @for amount in lines { path.bound d=(format!("M0 {:.1}H100", y(amount))) {} }
                    @for point in &points {
                        rect x=(format!("{:.1}", timeline.x(point.time) - width / 2.0)) width=(format!("{width:.1}")) height="100" {
                            title { ((self.format)(value(point))) ", " (timeline.age(point.time)) }
                        }
                    }
                }
                small.axis { span { (timeline.age(timeline.start)) } span { "now" } }
            }
        }
    }
}
