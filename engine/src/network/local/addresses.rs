//! The addresses of one network that containers have or have chosen. Pure.
//!
//! A running container *uses* its addresses. A container with a fixed address also *claims* it for as long as it exists, so no other
//! one gets it meanwhile. Several containers may claim one address, since Compose creates a container before it removes the one that
//! it replaces; the earliest claim counts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::SystemTime;

use super::network::Pool;
use super::numbers::{from_number, host_numbers, number};

#[derive(Debug, Default)]
pub struct Addresses {
    holders: BTreeMap<IpAddr, Holders>,
    /// The keys of `holders`, so that a free address is found without passing each of them.
    taken: Runs,
}

#[derive(Debug, Default)]
struct Holders {
    user: Option<String>,
    claims: BTreeSet<(SystemTime, String)>,
}

impl Addresses {
    pub fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    /// The id of the container that the address belongs to.
    pub fn holder(&self, address: IpAddr) -> Option<&str> {
        let Holders { user, claims } = self.holders.get(&address)?;
        user.as_ref().or_else(|| claims.first().map(|(_, id)| id)).map(String::as_str)
    }

    pub fn claim(&mut self, address: IpAddr, container: &str, since: SystemTime) {
        self.change(address, |holders| _ = holders.claims.insert((since, container.to_owned())));
    }

    pub fn unclaim(&mut self, address: IpAddr, container: &str, since: SystemTime) {
        self.change(address, |holders| _ = holders.claims.remove(&(since, container.to_owned())));
    }

    pub fn take(&mut self, address: IpAddr, container: &str) {
        self.change(address, |holders| holders.user = Some(container.to_owned()));
    }

    pub fn release(&mut self, address: IpAddr, container: &str) {
        self.change(address, |holders| _ = holders.user.take_if(|user| user == container));
    }

    /// The lowest address of the pool that belongs to nobody.
    pub fn first_free(&self, pool: &Pool) -> Option<IpAddr> {
        let hosts = host_numbers(pool.subnet, pool.range);
        let mut from = *hosts.start();
        loop {
            let free = self.taken.first_gap(from).filter(|free| hosts.contains(free))?;
            let address = from_number(free);
            if pool.gateway != Some(address) && !pool.reserved.values().any(|other| *other == address) {
                return Some(address);
            }
            from = free.checked_add(1)?;
        }
    }

    fn change(&mut self, address: IpAddr, change: impl FnOnce(&mut Holders)) {
        let holders = self.holders.entry(address).or_default();
        change(holders);
        if holders.user.is_none() && holders.claims.is_empty() {
            self.holders.remove(&address);
            self.taken.remove(number(address));
        } else {
            self.taken.insert(number(address));
        }
    }
}

/// A set of numbers, as the first and the last one of each run of consecutive numbers.
#[derive(Debug, Default)]
struct Runs(BTreeMap<u128, u128>);

impl Runs {
    fn run_of(&self, number: u128) -> Option<(u128, u128)> {
        self.0
            .range(..=number)
            .next_back()
            .map(|(first, last)| (*first, *last))
            .filter(|(_, last)| number <= *last)
    }

    fn insert(&mut self, number: u128) {
        if self.run_of(number).is_some() {
            return;
        }
        let before = number.checked_sub(1).and_then(|before| self.run_of(before));
        let last = number.checked_add(1).and_then(|next| self.0.remove(&next));
        self.0.insert(before.map_or(number, |(first, _)| first), last.unwrap_or(number));
    }

    fn remove(&mut self, number: u128) {
        let Some((first, last)) = self.run_of(number) else { return };
        self.0.remove(&first);
        if first < number {
            self.0.insert(first, number - 1);
        }
        if number < last {
            self.0.insert(number + 1, last);
        }
    }

    fn first_gap(&self, from: u128) -> Option<u128> {
        self.run_of(from).map_or(Some(from), |(_, last)| last.checked_add(1))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn at(last: u8) -> IpAddr {
        [10, 1, 0, last].into()
    }

    fn pool() -> Pool {
        let reserved = [("printer".to_owned(), at(5))].into();
        Pool { subnet: "10.1.0.0/28".parse().unwrap(), gateway: Some(at(1)), reserved, ..Pool::default() }
    }

    #[test]
    fn a_fixed_address_belongs_to_the_earliest_container_that_exists() {
        let (mut addresses, later) = (Addresses::default(), UNIX_EPOCH + Duration::from_secs(1));
        addresses.claim(at(2), "new", later);
        addresses.claim(at(2), "old", UNIX_EPOCH);
        addresses.take(at(2), "old");
        addresses.release(at(2), "old");
        assert_eq!((addresses.holder(at(2)), addresses.first_free(&pool())), (Some("old"), Some(at(3))));
        addresses.unclaim(at(2), "old", UNIX_EPOCH);
        assert_eq!(addresses.holder(at(2)), Some("new"));
        addresses.unclaim(at(2), "new", later);
        assert!(addresses.is_empty());
        let ranged = Pool { range: "10.1.0.8/29".parse().ok(), ..pool() };
        assert_eq!([pool(), ranged].map(|pool| addresses.first_free(&pool)), [Some(at(2)), Some(at(8))]);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn the_lowest_free_address_is_found(steps in prop::collection::vec((0..16u8, prop::bool::weighted(0.8)), 0..80)) {
            let (mut addresses, mut used) = (Addresses::default(), BTreeSet::new());
            for (last, takes) in steps {
                if takes {
                    addresses.take(at(last), "c");
                    used.insert(last);
                } else {
                    addresses.release(at(last), "c");
                    used.remove(&last);
                }
                let expected = (2..15).find(|last| *last != 5 && !used.contains(last));
                prop_assert_eq!(addresses.first_free(&pool()), expected.map(at));
            }
        }
    }
}
