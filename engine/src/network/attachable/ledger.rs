//! The claims of this node, and how far the managers have answered them. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use ipnet::IpNet;
use proto::model::{ContainerAttachment, NetworkId};

use super::{Claim, Error, Managers, Outcome};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Membership {
    /// The node is still starting.
    #[default]
    Unknown,
    Member,
    Outside,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Status {
    Pending,
    Granted(Vec<IpNet>),
    Refused(Error),
}

struct Entry {
    claim: Claim,
    status: Status,
    /// The version that first had the claim. Answers to earlier ones are about another claim of the container.
    since: u64,
    /// The reason why a granted claim has become void.
    revoked: Option<Error>,
}

#[derive(Default)]
pub struct Ledger {
    pub membership: Membership,
    /// None while there is no session.
    pub managers: Option<Arc<dyn Managers>>,
    /// Grows with each change that the managers have to know.
    pub version: u64,
    /// The last version that the managers have answered.
    pub answered: u64,
    entries: BTreeMap<(String, NetworkId), Entry>,
}

fn key(container: &str, network: &NetworkId) -> (String, NetworkId) {
    (container.to_owned(), network.clone())
}

impl Entry {
    fn grant(&mut self, addresses: Vec<IpNet>) {
        self.claim.addresses = addresses.iter().map(IpNet::addr).collect();
        self.status = Status::Granted(addresses);
    }

    fn refuse(&mut self, error: Error) {
        match self.status {
            Status::Granted(_) => self.revoked = Some(error),
            _ => self.status = Status::Refused(error),
        }
    }

    fn is_stored_as(&self, stored: &ContainerAttachment) -> bool {
        let Claim { name, hostname, aliases, .. } = &self.claim;
        matches!(&self.status, Status::Granted(addresses) if *addresses == stored.attachment.addresses)
            && (name, hostname, aliases) == (&stored.name, &stored.hostname, &stored.attachment.aliases)
    }
}

impl Ledger {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn claims(&self) -> impl Iterator<Item = &Claim> {
        self.entries.values().map(|entry| &entry.claim)
    }

    pub fn status(&self, container: &str, network: &NetworkId) -> Option<&Status> {
        self.entries.get(&key(container, network)).map(|entry| &entry.status)
    }

    pub fn revoked(&self) -> impl Iterator<Item = (&Claim, &Error)> {
        self.entries.values().filter_map(|entry| Some((&entry.claim, entry.revoked.as_ref()?)))
    }

    /// A node that is in no swarm has no claims.
    pub fn add(&mut self, claim: Claim) {
        if self.membership != Membership::Outside {
            self.version += 1;
            let entry = Entry { claim, status: Status::Pending, since: self.version, revoked: None };
            self.entries.insert(key(&entry.claim.container, &entry.claim.network), entry);
        }
    }

    pub fn restore(&mut self, claim: Claim, addresses: Vec<IpNet>) {
        let mut entry = Entry { claim, status: Status::Pending, since: self.version, revoked: None };
        entry.grant(addresses);
        self.entries.insert(key(&entry.claim.container, &entry.claim.network), entry);
    }

    /// Returns whether the container has a claim.
    pub fn rename(&mut self, container: &str, name: &str) -> bool {
        let entries = self.entries.range_mut(key(container, &"".into())..);
        let renamed = entries.take_while(|((of, _), _)| of == container);
        let has_claim = renamed.map(|(_, entry)| name.clone_into(&mut entry.claim.name)).count() > 0;
        self.version += u64::from(has_claim);
        has_claim
    }

    pub fn remove(&mut self, container: &str, network: &NetworkId) {
        self.version += u64::from(self.entries.remove(&key(container, network)).is_some());
    }

    pub fn leave(&mut self) {
        self.membership = Membership::Outside;
        let left = Error::Refused("this node has left the swarm".to_owned());
        self.entries.values_mut().for_each(|entry| entry.refuse(left.clone()));
    }

    pub const fn has_news(&self) -> bool {
        self.answered < self.version
    }

    /// Returns whether nothing has to be sent to managers that have these attachments.
    pub fn is_settled(&self, stored: &[Arc<ContainerAttachment>]) -> bool {
        let is_claimed = |stored: &Arc<ContainerAttachment>| {
            let entry = self.entries.get(&key(stored.id.as_str(), stored.network()));
            entry.is_some_and(|entry| entry.is_stored_as(stored))
        };
        !self.has_news() && stored.len() == self.entries.len() && stored.iter().all(is_claimed)
    }

    /// A revoked claim is among them until it is released, since the kernel still has its addresses.
    pub fn to_send(&self) -> (u64, Vec<Claim>) {
        let entries = self.entries.values().filter(|entry| !matches!(entry.status, Status::Refused(_)));
        (self.version, entries.map(|entry| entry.claim.clone()).collect())
    }

    pub fn answer(&mut self, version: u64, sent: &[Claim], outcomes: Vec<Outcome>) {
        self.answered = version;
        for (claim, outcome) in sent.iter().zip(outcomes) {
            let entry = self.entries.get_mut(&key(&claim.container, &claim.network));
            let Some(entry) = entry.filter(|entry| entry.since <= version) else { continue };
            match outcome {
                Ok(addresses) if entry.status == Status::Pending => entry.grant(addresses),
                Ok(_) => {}
                Err(reason) => entry.refuse(Error::Refused(reason)),
            }
        }
    }

    /// The call has failed as a whole. That ends the wait of new claims, and leaves granted ones as they are.
    pub fn fail(&mut self, version: u64, error: &Error) {
        let sent = self.entries.values_mut().filter(|entry| entry.since <= version);
        sent.filter(|entry| entry.status == Status::Pending).for_each(|entry| entry.refuse(error.clone()));
    }
}

#[cfg(test)]
mod tests {
    use proto::model::Attachment;

    use super::*;

    fn claim(container: &str) -> Claim {
        let (name, network) = (container.to_owned(), "net".into());
        Claim {
            container: name.clone(),
            network,
            name,
            hostname: String::new(),
            aliases: vec![],
            addresses: vec![],
        }
    }

    fn addresses() -> Vec<IpNet> {
        vec!["10.0.1.2/24".parse().unwrap()]
    }

    fn stored(container: &str) -> Arc<ContainerAttachment> {
        let attachment = Attachment {
            network: "net".into(),
            addresses: addresses(),
            aliases: vec![],
            options: BTreeMap::new(),
        };
        let (id, name) = (container.into(), container.to_owned());
        Arc::new(ContainerAttachment {
            id,
            name,
            hostname: String::new(),
            attachment,
            chosen_addresses: vec![],
        })
    }

    #[test]
    fn claims_are_sent_if_they_differ_from_those_of_the_managers() {
        let mut ledger = Ledger::default();
        assert!(ledger.is_settled(&[]) && !ledger.is_settled(&[stored("a")]));
        ledger.restore(claim("a"), addresses());
        assert!(ledger.is_settled(&[stored("a")]));
        assert!(!ledger.is_settled(&[]) && !ledger.is_settled(&[stored("b")]));
        assert_eq!(ledger.to_send().1[0].addresses, [addresses()[0].addr()]);
        assert!(!ledger.rename("b", "new") && ledger.rename("a", "new"));
        assert!(!ledger.is_settled(&[stored("a")]));
    }

    #[test]
    fn the_answer_to_an_earlier_claim_of_a_container_is_ignored() {
        let mut ledger = Ledger::default();
        ledger.add(claim("a"));
        let (version, sent) = ledger.to_send();
        ledger.remove("a", &"net".into());
        ledger.add(claim("a"));
        ledger.answer(version, &sent, vec![Ok(addresses())]);
        assert_eq!(ledger.status("a", &"net".into()), Some(&Status::Pending));
        assert!(ledger.has_news());
    }

    #[test]
    fn only_a_refusal_revokes_a_granted_claim() {
        let mut ledger = Ledger::default();
        ledger.restore(claim("a"), addresses());
        ledger.add(claim("b"));
        let error = Error::Unavailable("no leader".into());
        ledger.fail(ledger.version, &error);
        assert_eq!(ledger.status("b", &"net".into()), Some(&Status::Refused(error)));
        assert_eq!(ledger.revoked().count(), 0);

        let (version, sent) = ledger.to_send();
        ledger.answer(version, &sent, vec![Err("the network was removed".into())]);
        assert!(ledger.revoked().map(|(claim, _)| claim.container.as_str()).eq(["a"]));
    }
}
