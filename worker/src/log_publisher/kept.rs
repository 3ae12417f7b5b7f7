//! Reads the logs that this node keeps of former tasks.
//!
//! There may be thousands. Logs that do not overlap in time form one source, which opens them one after another. So the
//! open files and the memory depend only on how many tasks have run at once.

use std::sync::Arc;

use engine::logs::{self, LogQuery};
use futures_util::{StreamExt as _, stream};
use proto::wire::KeptLogSelector;

use super::{Batches, Reading};
use crate::kept_logs::{KeptLogs, Record};

pub(super) async fn sources(
    kept: &KeptLogs,
    selector: &KeptLogSelector,
    reading: &Reading,
) -> impl Iterator<Item = Batches> + use<> {
    let found = kept.find(selector, &reading.query).await;
    let kept = kept.clone();
    let reading = reading.clone();

    let read = move |log: Arc<Record>| {
        let directory = kept.directory(&log);
        let lines =
            logs::read(directory.clone(), LogQuery { follow: false, ..reading.query.clone() }, || false);
        reading.batches(log.context.clone(), lines, move |_| logs::saved_attributes(&directory))
    };
    sequences(found).into_iter().map(move |logs| stream::iter(logs).flat_map(read.clone()).boxed())
}

/// `logs` are in the order of their first lines.
fn sequences(logs: Vec<Arc<Record>>) -> Vec<Vec<Arc<Record>>> {
    let mut sequences: Vec<Vec<Arc<Record>>> = Vec::new();
    for log in logs {
        let has_ended = |earlier: &Arc<Record>| earlier.last_line_at < log.first_line_at;
        match sequences.iter_mut().find(|sequence| sequence.last().is_some_and(has_ended)) {
            Some(sequence) => sequence.push(log),
            None => sequences.push(vec![log]),
        }
    }
    sequences
}
