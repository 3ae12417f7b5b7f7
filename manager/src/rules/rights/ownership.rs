//! Decides to which stack a name or a volume belongs.
//!
//! Networks, secrets and configs have the label of their stack, and a volume has an owner. A volume that the
//! store does not know is the stack's if its name begins with `<stack>_`. The services outside of all stacks
//! count as one more stack.

use std::collections::BTreeSet;

use proto::model::{Grant, Mount, MountType, Service, ServiceSpec};
use raft_store::Tables;

pub(crate) struct Ownership<'a> {
    pub tables: &'a Tables,
    pub grant: &'a Grant,
    stacks: BTreeSet<&'a str>,
}

impl<'a> Ownership<'a> {
    pub fn of(tables: &'a Tables, grant: &'a Grant) -> Self {
        let deployed = tables.stacks().iter().map(|stack| stack.id.as_str());
        let labelled = tables.services().iter().filter_map(|service| service.spec.annotations.stack());
        let granted = tables.tokens().iter().flat_map(|token| &token.grant.stacks).map(String::as_str);
        Self { tables, grant, stacks: deployed.chain(labelled).chain(granted).collect() }
    }

    /// The longest prefix counts: `shop_eu_data` belongs to `shop` only while there is no stack `shop_eu`.
    pub fn is_own_name(&self, stack: Option<&str>, name: &str) -> bool {
        if let Some(stack) = stack
            && !name.starts_with(&format!("{stack}_"))
        {
            return false;
        }

        let own_length = stack.map_or(0, str::len);
        let mut longer = self.stacks.iter().filter(|other| other.len() > own_length);
        !longer.any(|other| may_be_equal(name, &format!("{other}_{PLACEHOLDER}")))
    }

    /// An owner follows from a label of the mount, which earlier releases let a token put on a volume that an
    /// admin had only lent it. So the volume's name must begin with the stack's name too.
    pub fn is_own_volume(&self, stack: Option<&str>, name: &str) -> bool {
        match self.tables.volumes().get(&name.into()).and_then(|volume| volume.owner.as_ref()) {
            Some(owner) => stack == Some(owner.as_str()) && name.starts_with(&format!("{owner}_")),
            None => self.is_own_name(stack, name),
        }
    }
}

pub(super) const PLACEHOLDER: &str = "{{";

/// The source of a mount, as far as it is the same for all tasks.
pub(super) fn volume_name(spec: &ServiceSpec, source: &str) -> String {
    source.replace("{{.Service.Name}}", &spec.annotations.name)
}

/// The mounts in current and previous specs that may lead to the volume `name`.
pub(super) fn other_mounts_of<'t>(
    tables: &'t Tables,
    name: &str,
) -> impl Iterator<Item = (&'t Service, &'t Mount)> {
    let mounts = tables.services().iter().flat_map(|service| {
        let specs = std::iter::once(&service.spec).chain(&service.previous_spec);
        specs
            .flat_map(|spec| spec.task.container.mounts_of(MountType::Volume))
            .map(|mount| (&**service, mount))
    });
    mounts.filter(move |(service, mount)| {
        let other = volume_name(&service.spec, &mount.source);
        !other.is_empty()
            && (other == name || (!other.starts_with(PLACEHOLDER) && may_be_equal(name, &other)))
    })
}

/// A name can go on with anything from its first placeholder.
pub(super) fn may_be_equal(first: &str, second: &str) -> bool {
    let can_become = |name: &str, other: &str| {
        name.split_once(PLACEHOLDER).is_some_and(|(fixed, _)| other.starts_with(fixed))
    };
    first == second || can_become(first, second) || can_become(second, first)
}
