//! The changes that the file of the local database lacks.
//!
//! Only the last change of each record is kept, so they need little memory, however long the file cannot be written.

use std::collections::BTreeMap;

use proto::Payload as _;
use proto::wire;

use super::{
    Change, DIRECTORY, Error, FORMAT, FORMAT_VERSION, LEASES, MANAGERS, NODE, STATUSES, TASKS, UNDERLAY,
};

/// Keys with their new values; a key without a value is removed.
type Records = BTreeMap<String, Option<Vec<u8>>>;

#[derive(Debug, Default)]
pub(super) struct Unwritten {
    /// All records that are in the file are removed first.
    clear: bool,
    tasks: Records,
    statuses: Records,
    node: Records,
    directory: Records,
    leases: Records,
}

impl Unwritten {
    pub(super) fn add(&mut self, change: Change) {
        failpoint::reached(format_args!("database: write {}", change.kind()));
        match change {
            Change::Task(task) => {
                self.tasks.insert(task.id.clone(), Some(without_credentials(*task).into_bytes().into()));
            }
            Change::Status(id, status) => {
                let status = wire::TaskStatus::from(&*status);
                self.statuses.insert(id.to_string(), Some(status.into_bytes().into()));
            }
            Change::Remove(id) => {
                self.tasks.insert(id.to_string(), None);
                self.statuses.insert(id.to_string(), None);
            }
            Change::Managers(managers) => {
                let list = wire::SessionMessage { managers, ..Default::default() };
                self.node.insert(MANAGERS.to_owned(), Some(list.into_bytes().into()));
            }
            Change::Underlay(text) => {
                self.node.insert(UNDERLAY.to_owned(), Some(text.into_bytes()));
            }
            Change::Directory(records) => self.directory.extend(records),
            Change::Lease(id, lease) => {
                self.leases.insert(id.to_string(), lease.map(|lease| lease.into_bytes().into()));
            }
            Change::Clear => *self = Self { clear: true, ..Self::default() },
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.clear && self.tables().iter().all(|(_, records)| records.is_empty())
    }

    /// Writes all changes in one transaction.
    pub(super) fn commit(&self, file: &redb::Database) -> Result<(), Error> {
        let write = file.begin_write()?;
        for (table, records) in self.tables() {
            let mut table = write.open_table(table)?;
            if self.clear {
                table.retain(|_, _| false)?;
            }
            for (key, value) in records {
                match value {
                    Some(value) => _ = table.insert(key.as_str(), value.as_slice())?,
                    None => _ = table.remove(key.as_str())?,
                }
            }
        }
        write.open_table(NODE)?.insert(FORMAT, FORMAT_VERSION.to_string().as_bytes())?;
        write.commit()?;
        Ok(())
    }

    fn tables(&self) -> [(super::Table, &Records); 5] {
        [
            (TASKS, &self.tasks),
            (STATUSES, &self.statuses),
            (NODE, &self.node),
            (DIRECTORY, &self.directory),
            (LEASES, &self.leases),
        ]
    }
}

fn without_credentials(mut task: wire::Task) -> wire::Task {
    let runtime = task.spec.as_mut().and_then(|spec| spec.runtime.as_mut());
    if let Some(wire::task_spec::Runtime::Container(container)) = runtime {
        container.pull_options = None;
        // Only the creation of the container needs the options of volumes, which have the passwords of file servers.
        let volumes = container.mounts.iter_mut().filter_map(|mount| mount.volume_options.as_mut());
        volumes.for_each(|volume| volume.driver_config = None);
    }
    task
}
