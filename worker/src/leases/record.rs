//! This node's record of a lease, which it keeps on disk.

use std::io;
use std::time::Duration;

use lease::Grantor;
use proto::convert::Error;
use proto::lease::{Assignment, SavedLease};
use proto::model::{Lease, LeaseId};
use proto::peer::Grant;

use crate::database::{Change, Database};

/// A disk that stalls must not hold up renewals.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Record {
    pub lease: Lease,
    pub grant: Grant,
    /// This node's state as a grantor, if it has the standby.
    pub standby: Grantor,
}

impl Record {
    pub async fn save(&self, database: &Database) -> io::Result<()> {
        let assignment = Assignment { lease: Some((&self.lease).into()), grant: Some(self.grant.clone()) };
        let saved = SavedLease { assignment: Some(assignment), standby: Some(self.standby.into()) };
        write(database, Change::Lease(self.lease.id.clone(), Some(Box::new(saved)))).await
    }
}

pub async fn delete(database: &Database, lease: LeaseId) -> io::Result<()> {
    write(database, Change::Lease(lease, None)).await
}

async fn write(database: &Database, change: Change) -> io::Result<()> {
    tokio::time::timeout(WRITE_TIMEOUT, database.write(vec![change])).await?.map_err(io::Error::other)
}

impl TryFrom<Assignment> for Record {
    type Error = Error;

    fn try_from(assignment: Assignment) -> Result<Self, Error> {
        Ok(Self {
            lease: assignment.lease.ok_or_else(|| Error::missing("lease"))?.try_into()?,
            // There is none if the other node was removed.
            grant: assignment.grant.unwrap_or_default(),
            standby: Grantor::default(),
        })
    }
}

impl TryFrom<SavedLease> for Record {
    type Error = Error;

    fn try_from(saved: SavedLease) -> Result<Self, Error> {
        let standby = saved.standby.unwrap_or_default().try_into()?;
        Ok(Self { standby, ..Self::try_from(saved.assignment.unwrap_or_default())? })
    }
}
