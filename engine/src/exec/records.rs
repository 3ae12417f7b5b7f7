//! The execs that clients may still ask for.
//!
//! Docker's API has no request that removes an exec. So of those that do not run, the oldest are forgotten when they take too much
//! memory.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::Exec;

const MAX_IDLE_BYTES: usize = 16 << 20;
/// The estimated size of a record without its texts, and that of an empty text.
const RECORD_BYTES: usize = 2048;
const TEXT_BYTES: usize = size_of::<String>();

#[derive(Default)]
pub(super) struct ExecRecords {
    /// Each exec, with its key in `idle`.
    all: HashMap<String, (Arc<Exec>, Option<u64>)>,
    /// The id and the size of those that do not run, the oldest first.
    idle: BTreeMap<u64, (String, usize)>,
    idle_bytes: usize,
}

impl ExecRecords {
    pub(super) fn insert(&mut self, exec: Arc<Exec>) {
        let id = exec.id.clone();
        self.all.insert(id.clone(), (exec, None));
        self.unpin(&id);
    }

    pub(super) fn get(&self, id: &str) -> Option<Arc<Exec>> {
        self.all.get(id).map(|(exec, _)| exec.clone())
    }

    pub(super) fn of(&self, container: &str) -> impl Iterator<Item = &Arc<Exec>> {
        self.all.values().map(|(exec, _)| exec).filter(move |exec| exec.container.id == container)
    }

    /// Keeps the record until [`unpin`](Self::unpin).
    pub(super) fn pin(&mut self, id: &str) {
        let key = self.all.get_mut(id).and_then(|(_, key)| key.take());
        self.idle_bytes -= key.and_then(|key| self.idle.remove(&key)).map_or(0, |(_, bytes)| bytes);
    }

    pub(super) fn unpin(&mut self, id: &str) {
        let Some((exec, key @ None)) = self.all.get_mut(id) else { return };
        let (next, bytes) = (self.idle.last_key_value().map_or(0, |(last, _)| last + 1), size(exec));
        *key = Some(next);
        while self.idle_bytes + bytes > MAX_IDLE_BYTES
            && let Some((_, (oldest, freed))) = self.idle.pop_first()
        {
            self.all.remove(&oldest);
            self.idle_bytes -= freed;
        }
        self.idle.insert(next, (id.to_owned(), bytes));
        self.idle_bytes += bytes;
    }

    pub(super) fn remove_of(&mut self, container: &str) {
        for id in Vec::from_iter(self.of(container).map(|exec| exec.id.clone())) {
            self.pin(&id);
            self.all.remove(&id);
        }
    }
}

fn size(Exec { container, config, .. }: &Exec) -> usize {
    let labels = container.events.attributes().iter().flat_map(|(name, value)| [name, value]);
    let texts = config.command.iter().chain(&config.env).chain([&config.dir, &config.user]).chain(labels);
    RECORD_BYTES + texts.map(|text| TEXT_BYTES + text.len()).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exec::Target;
    use crate::runtime::ExecConfig;

    #[test]
    fn only_the_oldest_execs_that_do_not_run_are_forgotten() {
        let mut records = ExecRecords::default();
        let add = |records: &mut ExecRecords| {
            let config =
                ExecConfig { command: vec!["x".repeat(MAX_IDLE_BYTES / 3)], ..ExecConfig::default() };
            let exec = Arc::new(Exec::new(Target::default(), config, String::new()));
            records.insert(exec.clone());
            exec.id.clone()
        };
        let running = add(&mut records);
        records.pin(&running);
        let later = [(); 3].map(|()| add(&mut records));
        assert_eq!(later.each_ref().map(|id| records.get(id).is_some()), [false, true, true]);
        records.unpin(&running);
        assert!(records.get(&running).is_some() && records.get(&later[1]).is_none());
        records.remove_of("");
        assert_eq!((records.all.len(), records.idle.len(), records.idle_bytes), (0, 0, 0));
    }
}
