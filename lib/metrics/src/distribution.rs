//! Histograms whose buckets are already counted. The histograms of `prometheus` take only single observations.

use std::collections::HashMap;

use prometheus::core::{Collector, Desc};
use prometheus::proto::{Bucket, Histogram, LabelPair, Metric, MetricFamily, MetricType};

pub struct Distribution {
    /// The upper bounds in ascending order, each with the number of observations up to it.
    pub buckets: Vec<(f64, u64)>,
    pub count: u64,
    pub sum: f64,
}

#[derive(Clone)]
pub(crate) struct Family {
    description: Desc,
    metrics: MetricFamily,
}

impl Family {
    pub fn new<'a, const N: usize>(
        name: &str,
        help: &str,
        labels: [&str; N],
        series: impl Iterator<Item = ([&'a str; N], Distribution)>,
    ) -> prometheus::Result<Self> {
        let mut metrics = MetricFamily::default();
        metrics.set_name(name.into());
        metrics.set_help(help.into());
        metrics.set_field_type(MetricType::HISTOGRAM);

        for (values, distribution) in series {
            let mut metric = Metric::from_label(labels.into_iter().zip(values).map(label).collect());
            metric.set_histogram(histogram(distribution));
            metrics.mut_metric().push(metric);
        }

        let description =
            Desc::new(name.into(), help.into(), labels.map(String::from).into(), HashMap::new())?;
        Ok(Self { description, metrics })
    }
}

impl Collector for Family {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.description]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        vec![self.metrics.clone()]
    }
}

fn label((name, value): (&str, &str)) -> LabelPair {
    let mut pair = LabelPair::default();
    pair.set_name(name.into());
    pair.set_value(value.into());
    pair
}

fn histogram(distribution: Distribution) -> Histogram {
    let buckets = distribution.buckets.into_iter().map(|(bound, count)| {
        let mut bucket = Bucket::default();
        bucket.set_upper_bound(bound);
        bucket.set_cumulative_count(count);
        bucket
    });

    let mut histogram = Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_count(distribution.count);
    histogram.set_sample_sum(distribution.sum);
    histogram
}
