//! Plans the operations that lead from the table that was found to the one that is wanted.
//!
//! Pure. The cost depends on the difference alone, however many other services and backends there are. The backends of
//! an address are numbered without gaps. A backend that goes is replaced by a new one or by the last one, so the others
//! keep their numbers. A number whose backend changes is deleted and added within one transaction, so no packet finds
//! it missing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::ordset::DiffItem;

use super::merged_services::Changes;
use super::operation::Operation;
use super::table::{Found, NumberedBackends, Table, WantedTable};
use crate::desired::Service;
use crate::family::Family;

/// The operations, and the table after them; `None` if no table is wanted.
pub fn plan(found: &Found, wanted: &WantedTable) -> (Vec<Operation>, Option<Table>) {
    if wanted.is_empty() {
        let delete = if *found == Found::Nothing { vec![] } else { vec![Operation::DeleteTable] };
        return (delete, None);
    }
    match found {
        Found::Table(table) if wanted.resolver || !table.resolver => {
            let mut operations = Vec::new();
            let table = update(table, wanted, &mut operations);
            (operations, Some(table))
        }
        Found::Nothing => create(vec![Operation::AddTable], wanted),
        Found::Foreign | Found::Table(_) => create(vec![Operation::DeleteTable, Operation::AddTable], wanted),
    }
}

fn create(mut operations: Vec<Operation>, wanted: &WantedTable) -> (Vec<Operation>, Option<Table>) {
    let table = update(&Table::default(), wanted, &mut operations);
    (operations, Some(table))
}

fn update(table: &Table, wanted: &WantedTable, operations: &mut Vec<Operation>) -> Table {
    if wanted.resolver && !table.resolver {
        operations.push(Operation::AddResolver);
    }
    let mut table = Table { resolver: wanted.resolver, ..table.clone() };
    let before = std::mem::replace(&mut table.services, wanted.services.clone());
    let changes = wanted.services.changes_since(&before);
    add_chains(&mut table.balance_chains, &changes, operations);
    update_services(&mut table.backends, &changes, operations);
    update_refuse_chains(&mut table, &changes, operations);
    table
}

fn update_refuse_chains(table: &mut Table, changes: &Changes<'_>, operations: &mut Vec<Operation>) {
    for (address, (_, after)) in changes {
        match after.is_some_and(|service| service.backends.is_empty()) {
            true => table.refused.insert(*address),
            false => table.refused.remove(address),
        };
    }
    // IPv4 addresses sort before those of IPv6, so the two ends have all families.
    let ends = [table.refused.get_min(), table.refused.get_max()];
    let needed: BTreeSet<Family> = ends.into_iter().flatten().map(Family::of).collect();
    operations.extend(needed.difference(&table.refuse_chains).copied().map(Operation::AddRefuseChain));
    operations.extend(table.refuse_chains.difference(&needed).copied().map(Operation::DeleteRefuseChain));
    table.refuse_chains = needed;
}

/// Adds the chains that the services need. Chains that are no longer needed stay: there are at most as many as a
/// service ever had backends.
fn add_chains(
    balance_chains: &mut BTreeMap<Family, BTreeSet<u32>>,
    changes: &Changes<'_>,
    operations: &mut Vec<Operation>,
) {
    let wanted = changes.iter().filter_map(|(address, (_, after))| Some((address, (*after)?)));
    for (address, service) in wanted {
        let family = Family::of(address);
        let sizes = balance_chains.entry(family).or_insert_with(|| {
            operations.push(Operation::AddFamily(family));
            BTreeSet::new()
        });
        if count(service) > 0 && sizes.insert(count(service)) {
            operations.push(Operation::AddBalanceChain(family, count(service)));
        }
    }
}

fn update_services(numbered: &mut NumberedBackends, changes: &Changes<'_>, operations: &mut Vec<Operation>) {
    let removed = changes.iter().filter_map(|(address, (before, after))| match after {
        None => Some((address, (*before)?)),
        Some(_) => None,
    });
    for (address, service) in removed {
        operations.push(delete_service(*address, service));
        let before = numbered.remove(address).unwrap_or_default();
        update_backends(*address, &before, &[], operations);
    }
    let wanted = changes.iter().filter_map(|(address, (before, after))| Some((*address, *before, (*after)?)));
    for (address, before, service) in wanted {
        let old = numbered.get(&address).cloned().unwrap_or_default();
        let new = match before {
            Some(before) if before.backends == service.backends => continue,
            Some(before) => renumber(&old, before, service),
            None => service.backends.iter().copied().collect(),
        };
        let is_resized = before.is_none_or(|before| count(before) != count(service));
        if let Some(before) = before.filter(|_| is_resized) {
            operations.push(delete_service(address, before));
        }
        update_backends(address, &old, &new, operations);
        if is_resized {
            operations.push(add_service(address, service));
        }
        numbered.insert(address, Arc::new(new));
    }
}

/// New backends take the numbers of removed ones, and then the next numbers. If there are fewer new ones, the last
/// backends fill the gaps.
fn renumber(old: &[IpAddr], before: &Service, after: &Service) -> Vec<IpAddr> {
    let (mut removed, mut new) = (BTreeSet::new(), Vec::new());
    for difference in before.backends.diff(&after.backends) {
        match difference {
            DiffItem::Add(backend) => new.push(*backend),
            DiffItem::Remove(backend) => _ = removed.insert(*backend),
        }
    }
    let mut new = new.into_iter();
    let mut order = old.to_vec();
    let mut number = 0;
    while number < order.len() && !removed.is_empty() {
        if removed.remove(&order[number]) {
            match new.next() {
                Some(backend) => order[number] = backend,
                None => {
                    // The last backend, which now has this number, may be removed as well.
                    order.swap_remove(number);
                    continue;
                }
            }
        }
        number += 1;
    }
    order.extend(new);
    order
}

fn add_service(address: IpAddr, service: &Service) -> Operation {
    match count(service) {
        0 => Operation::AddRefused(address),
        backends => Operation::AddService(address, backends),
    }
}

fn delete_service(address: IpAddr, service: &Service) -> Operation {
    match service.backends.is_empty() {
        true => Operation::DeleteRefused(address),
        false => Operation::DeleteService(address),
    }
}

fn update_backends(address: IpAddr, before: &[IpAddr], after: &[IpAddr], operations: &mut Vec<Operation>) {
    for index in 0..before.len().max(after.len()) {
        let (old, new) = (before.get(index), after.get(index));
        if old != new {
            let number = u32::try_from(index).expect("a network has fewer addresses");
            operations.extend(old.map(|_| Operation::DeleteBackend(address, number)));
            operations.extend(new.map(|backend| Operation::AddBackend(address, number, *backend)));
        }
    }
}

fn count(service: &Service) -> u32 {
    u32::try_from(service.backends.len()).expect("a network has fewer addresses")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use imbl::OrdSet;

    use crate::desired::Services;

    /// A model of the kernel. It panics at an operation that the kernel would refuse.
    #[derive(Debug, Default, Clone, PartialEq)]
    struct Kernel {
        table: bool,
        resolver: bool,
        balance_chains: BTreeMap<Family, BTreeSet<u32>>,
        refuse_chains: BTreeSet<Family>,
        addresses: BTreeMap<IpAddr, u32>,
        backends: BTreeMap<(IpAddr, u32), IpAddr>,
    }

    impl Kernel {
        fn perform(&mut self, operation: &Operation) {
            use Operation::*;
            assert_eq!(self.table, *operation != AddTable, "{operation:?}");
            let family = |address| Family::of(address);
            match operation {
                DeleteTable => *self = Self::default(),
                AddTable => self.table = true,
                AddResolver => assert!(!std::mem::replace(&mut self.resolver, true)),
                AddFamily(family) => assert!(self.balance_chains.insert(*family, BTreeSet::new()).is_none()),
                AddBalanceChain(family, n) => {
                    assert!(self.balance_chains.get_mut(family).unwrap().insert(*n));
                }
                AddRefuseChain(family) => {
                    assert!(self.balance_chains.contains_key(family) && self.refuse_chains.insert(*family));
                }
                DeleteRefuseChain(family) => assert!(self.refuse_chains.remove(family)),
                AddRefused(address) => {
                    assert!(self.balance_chains.contains_key(&family(address)));
                    assert!(self.addresses.insert(*address, 0).is_none());
                }
                DeleteRefused(address) => assert_eq!(self.addresses.remove(address), Some(0)),
                AddService(address, n) => {
                    assert!(self.balance_chains[&family(address)].contains(n));
                    assert!(self.addresses.insert(*address, *n).is_none());
                }
                DeleteService(address) => assert!(self.addresses.remove(address).is_some_and(|n| n > 0)),
                AddBackend(address, n, backend) => {
                    assert!(self.balance_chains.contains_key(&family(address)));
                    assert!(self.backends.insert((*address, *n), *backend).is_none());
                }
                DeleteBackend(address, n) => assert!(self.backends.remove(&(*address, *n)).is_some()),
            }
        }

        /// Each address must lead to each of its backends once, and there must be nothing else.
        fn check(&self, wanted: &WantedTable) {
            assert_eq!((self.table, self.resolver), (!wanted.is_empty(), wanted.resolver));
            assert_eq!(self.addresses.len(), wanted.services.iter().count());
            for (address, service) in wanted.services.iter() {
                let reached: OrdSet<_> =
                    (0..self.addresses[address]).map(|n| self.backends[&(*address, n)]).collect();
                assert_eq!(reached, service.backends);
            }
            let refused = self.addresses.iter().filter(|(_, backends)| **backends == 0);
            assert_eq!(self.refuse_chains, refused.map(|(address, _)| Family::of(address)).collect());
            let backends: usize = wanted.services.iter().map(|(_, service)| service.backends.len()).sum();
            assert_eq!(self.backends.len(), backends);
        }
    }

    fn address(number: u8, v6: bool) -> IpAddr {
        if v6 { [0xfd00, 0, 0, 0, 0, 0, 0, number.into()].into() } else { [10, 0, 0, number].into() }
    }

    prop_compose! {
        fn any_services()(
            services in prop::collection::btree_map((0..4_u8, any::<bool>()), prop::collection::btree_set(10..18_u8, 0..6), 0..6),
        ) -> Services {
            let service = |v6, numbers: BTreeSet<u8>| {
                let backends = numbers.into_iter().map(|number| address(number, v6)).collect();
                Arc::new(Service { backends, ..Service::default() })
            };
            services.into_iter().map(|((n, v6), numbers)| (address(n, v6), service(v6, numbers))).collect()
        }
    }

    prop_compose! {
        fn any_table()(resolver in any::<bool>(), services in any_services()) -> WantedTable {
            WantedTable { resolver, services: std::iter::once(services).collect() }
        }
    }

    proptest! {
        #[test]
        fn each_transaction_creates_the_wanted_table(
            tables in prop::collection::vec(any_table(), 1..6),
            changed_at in 0..8_usize,
        ) {
            let (mut kernel, mut found) = (Kernel::default(), Found::Nothing);
            for (i, wanted) in tables.iter().enumerate() {
                if i == changed_at && found != Found::Nothing {
                    found = Found::Foreign;
                }
                let (operations, table) = plan(&found, wanted);
                operations.iter().for_each(|operation| kernel.perform(operation));
                kernel.check(wanted);
                found = table.map_or(Found::Nothing, Found::Table);
                prop_assert_eq!(plan(&found, wanted).0, []);
            }
        }
    }

    #[test]
    fn an_added_backend_changes_elements_and_no_rules() {
        let service = |numbers: &[u8]| {
            let backends = numbers.iter().map(|number| address(*number, false)).collect();
            Arc::new(Service { backends, ..Service::default() })
        };
        let services = |web: &[u8], db: &[u8]| {
            let all = [(address(1, false), service(web)), (address(2, false), service(db))];
            WantedTable { resolver: true, services: std::iter::once(Services::from_iter(all)).collect() }
        };
        let (_, table) = plan(&Found::Nothing, &services(&[10, 11], &[20]));
        let (operations, _) = plan(&Found::Table(table.unwrap()), &services(&[10, 11], &[20, 21]));
        let db = address(2, false);
        assert_eq!(
            operations,
            [
                Operation::DeleteService(db),
                Operation::AddBackend(db, 1, address(21, false)),
                Operation::AddService(db, 2),
            ]
        );
    }
}
