//! Deletes the retired versions of secrets and configs that nothing needs any more.
//!
//! The API retires a version. The store knows the services, tasks and revisions that need it, and refuses to delete it before
//! they are gone.

use std::time::SystemTime;

use proto::model::{DataId, TaskSpec};
use raft_store::{Change, Object, Tables, Transaction};

use crate::infra::reconcile::{Plan, Reconciler, WorkItems, versions};

pub struct DataReaper;

impl Reconciler for DataReaper {
    const NAME: &'static str = "data reaper";
    type Item = DataId;
    /// The version to delete.
    type Action = DataId;

    fn affected(&self, change: &Change, view: &Tables) -> Vec<DataId> {
        // Each spec that may have been the last to need a version. A merged change may hide the forms in between, and
        // then the next full pass finds the version.
        let specs: Vec<&TaskSpec> = match (&change.before, change.object()) {
            (_, Object::DataObject(version)) if version.is_retired => {
                return Vec::from_iter(is_unneeded(view, &version.id).then(|| version.id.clone()));
            }
            (Some(Object::Revision(before)), _) => {
                return before.data.iter().filter(|id| is_unneeded(view, id)).cloned().collect();
            }
            (Some(Object::Service(before)), _) => {
                std::iter::once(&before.spec).chain(&before.previous_spec).map(|spec| &*spec.task).collect()
            }
            (Some(Object::Task(before)), _) if !before.status.state.is_terminal() => {
                let (_, after) = versions(change, Object::as_task);
                Vec::from_iter(
                    after.is_none_or(|task| task.status.state.is_terminal()).then_some(&*before.spec),
                )
            }
            _ => Vec::new(),
        };
        let references = specs.into_iter().flat_map(|spec| &spec.container.data_references);
        references.map(|reference| reference.id.clone()).filter(|id| is_unneeded(view, id)).collect()
    }

    fn plan(&self, view: &Tables, items: &WorkItems<DataId>, _: SystemTime) -> Plan<DataId, DataId> {
        let mut actions: Vec<DataId> = match items {
            WorkItems::All => view.data_objects().retired().cloned().collect(),
            WorkItems::Only(ids) => ids.iter().cloned().collect(),
        };
        actions.retain(|id| is_unneeded(view, id));
        Plan { actions, ..Plan::default() }
    }

    fn apply(&self, id: &DataId, _: SystemTime, tx: &mut Transaction) {
        if is_unneeded(tx, id) {
            tx.remove(id);
        }
    }
}

fn is_unneeded(tables: &Tables, id: &DataId) -> bool {
    tables.data_objects().get(id).is_some_and(|version| version.is_retired)
        && tables.data_usage().any_user(id).is_none()
}
