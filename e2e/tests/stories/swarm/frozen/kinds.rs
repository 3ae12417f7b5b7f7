//! The kinds of objects that each release could store.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use raft_store::Kind;
use raft_store::backup::Backup;

use super::Release;

/// The same as in `common.sh`.
const PASSPHRASE: &str = "frozen";

macro_rules! first_releases {
    ($($minor:literal: $($kind:ident),+;)+) => {
        const FIRST_RELEASES: &[(Kind, u32)] = &[$($((Kind::$kind, $minor),)+)+];

        // A new kind does not compile until it is in the list.
        const _: fn(Kind) = |kind| match kind {
            $($(Kind::$kind)|+)|+ => {}
        };
    };
}

// A `Volume` was only a placement before 0.4.
first_releases! {
    1: Cluster, Node, Network, Keyring, Service, Task;
    2: DataObject, Volume;
    3: SwarmImage, Revision, Stack, Token, Dashboard, Issuer, HostCertificate;
    4: Lease, PolicyLimit, OidcProvider, NotifyTarget, Upgrade, VolumeOperation, Standby, BackupTarget, BackupSchedule, Backup;
    5: Source, Timeline;
}

/// Asserts that a snapshot has an object of each kind that the release could store.
#[track_caller]
pub fn assert_complete(release: Release, snapshot: &Path) {
    let scratch = tempfile::tempdir().unwrap();
    let backup =
        Backup::read(&mut File::open(snapshot).unwrap(), PASSPHRASE, &scratch.path().join("read")).unwrap();
    let found = BTreeSet::from_iter(backup.view().objects().map(|object| object.kind()));

    let storable = FIRST_RELEASES.iter().filter(|(_, first)| *first <= release.minor).map(|(kind, _)| kind);
    let missing = Vec::from_iter(storable.filter(|kind| !found.contains(*kind)));
    assert!(missing.is_empty(), "{} of {} lacks {missing:?}", snapshot.display(), release.name());
}
