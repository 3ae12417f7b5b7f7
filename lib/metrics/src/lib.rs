//! Metrics in Prometheus' text format. See `docs/internals/metrics.md`.
//!
//! ```
//! let scrape = metrics::Scrape::default();
//! let replicas = scrape.gauge("replicas", "Running tasks.", ["service"]);
//! replicas.add(["a \"name\"\n"], 1.0);
//! replicas.add(["a \"name\"\n"], 2.0);
//! assert!(scrape.encode().contains(r#"replicas{service="a \"name\"\n"} 3"#));
//! ```

mod distribution;

use std::time::{Duration, SystemTime};

use prometheus::core::Collector;
use prometheus::{
    CounterVec, GaugeVec, HistogramOpts, HistogramVec, Opts, Registry, TextEncoder, default_registry,
};

pub use self::distribution::Distribution;
use self::distribution::Family;

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The metrics that are read for one scrape.
#[derive(Clone, Default)]
pub struct Scrape(Registry);

impl Scrape {
    pub fn gauge<const N: usize>(&self, name: &str, help: &str, labels: [&str; N]) -> Gauge<N> {
        Gauge(register(&self.0, GaugeVec::new(Opts::new(name, help), &labels)))
    }

    /// For a total that is kept elsewhere, such as in the kernel.
    pub fn counter<const N: usize>(&self, name: &str, help: &str, labels: [&str; N]) -> Counter<N> {
        Counter(register(&self.0, CounterVec::new(Opts::new(name, help), &labels)))
    }

    /// For a histogram that is kept elsewhere. No two series may have the same labels.
    pub fn histogram<'a, const N: usize>(
        &self,
        name: &str,
        help: &str,
        labels: [&str; N],
        series: impl Iterator<Item = ([&'a str; N], Distribution)>,
    ) {
        register(&self.0, Family::new(name, help, labels, series));
    }

    /// Includes the global metrics.
    pub fn encode(&self) -> String {
        let mut families = self.0.gather();
        families.extend(prometheus::gather());
        TextEncoder.encode_to_string(&families).expect("gathered families have a name and a series")
    }
}

/// A gauge with `N` labels.
pub struct Gauge<const N: usize>(GaugeVec);

impl<const N: usize> Gauge<N> {
    pub fn add(&self, labels: [&str; N], value: f64) {
        self.0.with_label_values(&labels).add(value);
    }
}

/// A counter with `N` labels.
pub struct Counter<const N: usize>(CounterVec);

impl<const N: usize> Counter<N> {
    /// Its series last as long as the process, so each label must have only a few values.
    pub fn global(name: &str, help: &str, labels: [&str; N]) -> Self {
        Self(register(default_registry(), CounterVec::new(Opts::new(name, help), &labels)))
    }

    pub fn add(&self, labels: [&str; N], value: f64) {
        self.0.with_label_values(&labels).inc_by(value);
    }
}

/// A histogram of durations with `N` labels.
pub struct Histogram<const N: usize>(HistogramVec);

impl<const N: usize> Histogram<N> {
    /// Like [`Counter::global`].
    pub fn global(name: &str, help: &str, labels: [&str; N], buckets_seconds: &[f64]) -> Self {
        let options = HistogramOpts::new(name, help).buckets(buckets_seconds.into());
        Self(register(default_registry(), HistogramVec::new(options, &labels)))
    }

    pub fn observe(&self, labels: [&str; N], duration: Duration) {
        self.0.with_label_values(&labels).observe(duration.as_secs_f64());
    }
}

/// Prometheus expresses a moment as seconds since 1970.
pub fn timestamp(time: SystemTime) -> f64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

fn register<C: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<C>) -> C {
    let metric = metric.expect("the names of a metric and its labels are valid constants");
    registry.register(Box::new(metric.clone())).expect("each metric is declared once");
    metric
}
