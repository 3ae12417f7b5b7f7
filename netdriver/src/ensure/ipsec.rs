//! Brings the IPsec associations and policies of encrypted networks to the desired state.

use std::collections::BTreeSet;

use nix::errno::Errno;
use parking_lot::Mutex;

use crate::desired::Overlay;
use crate::driver::ipsec;
use crate::error::Error;
use crate::esp::Encryption;
use crate::kernel::netlink::ignore;
use crate::kernel::xfrm::{Association, AssociationId, Policy, Xfrm};
use crate::key::Netns;
use crate::namespaces::handle::NetnsHandles;
use crate::plan::{Action, Change, Ipsec, plan_ipsec};
use crate::report::Outcome;

/// Brings the associations and policies of one network to the desired state.
///
/// `used` are the outgoing associations that were created before. One that has disappeared is not created again: its
/// sequence numbers would start anew under the same key.
pub(super) async fn ensure(
    handles: &mut NetnsHandles<'_>,
    overlay: &Overlay,
    encryption: &Encryption,
    used: &Mutex<BTreeSet<AssociationId>>,
) -> Result<Outcome, Error> {
    let xfrm = open(handles).await?;
    let (associations, policies) = read(&xfrm).await?;
    let wanted = ipsec::wanted(overlay.vni, overlay.port, overlay.local, overlay.vtep(), encryption);
    // The kernel identifies associations by destination and SPI alone, whichever network they belong to.
    let mut others = associations.iter().filter(|found| found.vni != overlay.vni);
    if let Some(taken) = others.find(|found| wanted.associations.contains_key(&found.id)) {
        return Err(Error::SpiInUse { spi: taken.id.spi });
    }
    // Policies from an address that the node had before are useless.
    let of_network = policies.into_iter().filter(|found| found.vni == overlay.vni);
    let (policies, stale): (Vec<_>, Vec<_>) = of_network.partition(|found| found.source == overlay.local);
    let associations = associations.into_iter().filter(|found| found.vni == overlay.vni);
    let found = Ipsec {
        associations: associations.map(|association| (association.id, association)).collect(),
        policies: policies.into_iter().map(|policy| (policy.destination, policy)).collect(),
    };
    let mut changes = plan_ipsec(&wanted, &found, &encryption.peers);
    changes.extend(stale.into_iter().map(Change::RemovePolicy));
    remember_used(&changes, overlay, used)?;
    let outcome = apply(&xfrm, changes).await;
    // Associations that the kernel refused were never used.
    let mut used = used.lock();
    for error in &outcome.errors {
        if let Error::Action { action, .. } = error
            && let Change::AddAssociation(association) = &action.change
        {
            used.remove(&association.id);
        }
    }
    Ok(outcome)
}

/// Fails if one of the outgoing associations was used before.
fn remember_used(
    changes: &[Change],
    overlay: &Overlay,
    used: &Mutex<BTreeSet<AssociationId>>,
) -> Result<(), Error> {
    let mut used = used.lock();
    for change in changes {
        if let Change::AddAssociation(Association { id, source, .. }) = change
            && *source == overlay.local
            && !used.insert(*id)
        {
            return Err(Error::KeyUsed { id: *id });
        }
    }
    Ok(())
}

/// Removes the associations and policies of the networks whose VNI `is_unwanted`.
pub(super) async fn remove(
    handles: &mut NetnsHandles<'_>,
    is_unwanted: impl Fn(u32) -> bool,
) -> Result<Outcome, Error> {
    let xfrm = open(handles).await?;
    let (associations, policies) = read(&xfrm).await?;
    let policies = policies.into_iter().filter(|found| is_unwanted(found.vni)).map(Change::RemovePolicy);
    let associations = associations.iter().filter(|found| is_unwanted(found.vni));
    let associations = associations.map(|found| Change::RemoveAssociation(found.id));
    Ok(apply(&xfrm, policies.chain(associations).collect()).await)
}

async fn open(handles: &mut NetnsHandles<'_>) -> Result<Xfrm, Error> {
    let path = handles.path(&Netns::Host);
    let host = handles.open(&Netns::Host).await?;
    let opened = Xfrm::open(host.and_then(|host| host.file.as_ref())).await;
    opened.map_err(|cause| Error::file("open an IPsec socket in", path, cause))
}

async fn read(xfrm: &Xfrm) -> Result<(Vec<Association>, Vec<Policy>), Error> {
    xfrm.read().await.map_err(Error::read("the host's IPsec associations"))
}

/// Makes all changes. If one fails, the others are still made, since associations work independently.
async fn apply(xfrm: &Xfrm, changes: Vec<Change>) -> Outcome {
    let mut outcome = Outcome::default();
    for change in changes {
        let action = Action::new(&Netns::Host, change);
        failpoint::reached(&action);
        let result = match &action.change {
            Change::AddAssociation(association) => xfrm.add(association).await,
            Change::RemoveAssociation(id) => ignore(xfrm.remove(id).await, &[Errno::ESRCH]),
            Change::SetPolicy(policy) => xfrm.set_policy(policy).await,
            Change::RemovePolicy(policy) => ignore(xfrm.remove_policy(policy).await, &[Errno::ENOENT]),
            _ => Ok(()),
        };
        match result {
            Ok(()) => outcome.changes.push(action),
            Err(cause) => outcome.errors.push(Error::Action { action: Box::new(action), cause }),
        }
    }
    outcome
}
