//! The history of one node or service: each sample for 15 minutes, and averages for a day.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use proto::stats::Usage;
use proto::stats::history::Point;

/// The time for which samples are kept, and the time that one average covers.
pub const RECENT: Duration = Duration::from_secs(RECENT_SECONDS as u64);
const RECENT_SECONDS: u32 = 15 * 60;
const AVERAGES: usize = 24 * 3600 / RECENT_SECONDS as usize;

/// The sum over the tasks of a service, or the use of a machine.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// Since 1970.
    seconds: u32,
    pub usage: Usage,
    pub tasks: u32,
    /// Every running task is in the sum, and so is every entry node if the service scales on requests.
    pub is_complete: bool,
}

impl Sample {
    pub fn empty(time: SystemTime) -> Self {
        let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64().round() as u32;
        Self { seconds, usage: Usage::default(), tasks: 0, is_complete: true }
    }

    pub fn time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(self.seconds.into())
    }

    pub fn add(&mut self, tasks: u32, usage: Usage) {
        self.tasks = self.tasks.saturating_add(tasks);
        self.usage += usage;
    }

    /// The average, if this is the sum of `count` samples.
    fn point(&self, count: u16) -> Point {
        let count = f32::from(count);
        Point {
            time: self.seconds.into(),
            usage: Some(self.usage.map(|sum| sum / count)),
            tasks: self.tasks as f32 / count,
            traffic: None,
        }
    }
}

#[derive(Default)]
pub struct Series {
    recent: VecDeque<Sample>,
    /// Sums of samples, with their number.
    day: VecDeque<(Sample, u16)>,
}

impl Series {
    /// A sample that is not newer than the last one is dropped, which bounds the size whatever the clock does.
    pub fn push(&mut self, sample: Sample) {
        if self.recent.back().is_some_and(|last| last.seconds >= sample.seconds) {
            return;
        }
        while self.recent.pop_front_if(|old| sample.seconds - old.seconds > RECENT_SECONDS).is_some() {}
        self.recent.push_back(sample);
        let start = sample.seconds - sample.seconds % RECENT_SECONDS;
        match self.day.back_mut().filter(|(sum, _)| sum.seconds == start) {
            Some((sum, count)) => {
                sum.add(sample.tasks, sample.usage);
                *count += 1;
            }
            None => self.day.push_back((Sample { seconds: start, ..sample }, 1)),
        }
        if self.day.len() > AVERAGES {
            self.day.pop_front();
        }
    }

    pub fn recent(&self) -> impl DoubleEndedIterator<Item = &Sample> {
        self.recent.iter()
    }

    pub fn points(&self, period: Duration, now: SystemTime) -> Vec<Point> {
        let is_within = |sample: &Sample| sample.time() + period >= now;
        if period <= RECENT {
            return self.recent().filter(|sample| is_within(sample)).map(|sample| sample.point(1)).collect();
        }
        self.day.iter().filter(|(sum, _)| is_within(sum)).map(|(sum, count)| sum.point(*count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_week_of_samples_leaves_15_minutes_in_full_and_a_day_of_averages() {
        let (mut series, mut now) = (Series::default(), UNIX_EPOCH);
        for step in 0..7 * 8640 {
            now = UNIX_EPOCH + Duration::from_secs(10 * step);
            let mut sample = Sample::empty(now);
            sample.add(2, Usage { cpus: (step % 2) as f32, ..Usage::default() });
            series.push(sample);
        }
        assert_eq!((series.recent.len(), series.day.len()), (91, 96));
        let day = series.points(Duration::from_secs(24 * 3600), now);
        assert_eq!(day.len(), 96);
        assert!(day.iter().all(|point| point.usage.unwrap().cpus == 0.5 && point.tasks == 2.0));
        assert_eq!(series.points(Duration::from_secs(60), now).len(), 7);
    }
}
