//! The identity on disk survives crashes, and follows the unlock key.

use std::time::{Duration, SystemTime};

use proto::model::Role;
use tempfile::TempDir;

use super::*;
use crate::{RootCa, Subject};

struct Fixture {
    root_dir: TempDir,
    dir: CertificateDir,
    ca: RootCa,
}

impl Fixture {
    fn new() -> Self {
        let root_dir = tempfile::tempdir().unwrap();
        let dir = CertificateDir::new(root_dir.path());
        Self { root_dir, dir, ca: RootCa::generate(SystemTime::now()).unwrap() }
    }

    fn identity(&self) -> NodeIdentity {
        self.identity_as(Role::Worker)
    }

    fn identity_as(&self, role: Role) -> NodeIdentity {
        let subject = Subject { node: "n".into(), role, cluster: "c".into() };
        self.ca.issue(&subject, Duration::from_secs(3600), SystemTime::now()).unwrap()
    }

    fn save(&self, identity: &NodeIdentity) {
        self.dir.save(identity, self.ca.certificate()).unwrap();
    }

    fn keys(&self) -> Vec<PrivateKey> {
        self.dir.key_file(&self.dir.lock()).unwrap().keys
    }

    /// Opens the same files as a process does that has just started.
    fn restarted(&self) -> CertificateDir {
        CertificateDir::new(self.root_dir.path())
    }

    fn mode(&self, name: &str) -> u32 {
        let path = self.root_dir.path().join("certificates").join(name);
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }
}

#[test]
fn what_is_saved_is_loaded() {
    let fixture = Fixture::new();
    assert!(fixture.dir.load().unwrap().is_none());
    let identity = fixture.identity();
    fixture.save(&identity);
    assert_eq!(fixture.dir.load().unwrap(), Some((identity, fixture.ca.certificate().clone())));
    fixture.dir.clear().unwrap();
    fixture.dir.clear().unwrap();
    assert!(fixture.dir.load().unwrap().is_none());
}

#[test]
fn the_key_is_for_its_owner_only() {
    let fixture = Fixture::new();
    fixture.save(&fixture.identity());
    let leftover = fixture.dir.path.join(".swarm-node.key.new");
    fs::write(&leftover, "").unwrap();
    fs::set_permissions(&leftover, Permissions::from_mode(0o666)).unwrap();
    fixture.save(&fixture.identity());
    assert_eq!(fixture.mode(KEY), 0o600);
    assert_eq!(fixture.mode(""), 0o700);
    assert!(!leftover.exists());

    fs::write(&leftover, "").unwrap();
    fixture.dir.clear().unwrap();
    assert!(!leftover.exists(), "a node that has left keeps no key");
}

#[test]
fn a_crash_between_two_files_leaves_a_whole_identity() {
    let fixture = Fixture::new();
    let mut held = fixture.identity();
    fixture.save(&held);
    for steps in 0..=4 {
        let next = fixture.identity();
        let old = fixture.keys();
        for step in plan(&next, fixture.ca.certificate(), &old, &Autolock::default()).iter().take(steps) {
            fixture.dir.apply(step).unwrap();
        }
        let (loaded, _) = fixture.dir.load().unwrap().unwrap();
        assert_eq!(loaded, if steps < 3 { held } else { next }, "after {steps} steps");
        held = loaded;
    }
    let last = fixture.identity();
    fixture.save(&last);
    assert_eq!(fixture.keys(), [last.key().clone()]);
}

#[test]
fn a_first_join_that_was_interrupted_counts_as_none() {
    let fixture = Fixture::new();
    fixture.dir.ensure().unwrap();
    for step in plan(&fixture.identity(), fixture.ca.certificate(), &[], &Autolock::default()).iter().take(2)
    {
        fixture.dir.apply(step).unwrap();
        assert!(fixture.dir.load().unwrap().is_none());
    }
}

#[test]
fn a_locked_managers_key_needs_the_unlock_key() {
    let fixture = Fixture::new();
    let (first, second) = (UnlockKey::generate(), UnlockKey::generate());
    let manager = fixture.identity_as(Role::Manager);
    fixture.save(&manager);
    fixture.dir.seal(Some(first.clone()), 5).unwrap();
    let text = fs::read_to_string(fixture.dir.path.join(KEY)).unwrap();
    assert!(!text.contains("BEGIN PRIVATE KEY") && !text.contains(manager.key().expose_pem()), "{text}");

    let restarted = fixture.restarted();
    assert!(matches!(restarted.load(), Err(Error::Locked)));
    assert_eq!(restarted.certificate().unwrap().unwrap(), *manager.certificate());
    assert!(matches!(restarted.unlock(&second), Err(Error::WrongUnlockKey)));
    assert!(matches!(restarted.load(), Err(Error::Locked)), "a wrong key changes nothing");
    restarted.unlock(&first).unwrap();
    assert_eq!(restarted.load().unwrap().unwrap().0, manager);
    assert_eq!(restarted.unlock_key().1, 5);

    restarted.seal(Some(second.clone()), 9).unwrap();
    let renewed = fixture.identity_as(Role::Manager);
    restarted.save(&renewed, fixture.ca.certificate()).unwrap();
    let again = fixture.restarted();
    assert!(matches!(again.unlock(&first), Err(Error::WrongUnlockKey)));
    again.unlock(&second).unwrap();
    assert_eq!(again.load().unwrap().unwrap().0, renewed);
    again.seal(None, 11).unwrap();
    let open = fixture.restarted();
    assert_eq!(open.load().unwrap().unwrap().0, renewed);
    assert_eq!(open.unlock_key().1, 11);
}

#[test]
fn a_demoted_managers_key_is_open_whenever_it_is_interrupted() {
    let fixture = Fixture::new();
    let unlock = UnlockKey::generate();
    let (manager, worker) = (fixture.identity_as(Role::Manager), fixture.identity_as(Role::Worker));
    for steps in 0..=4 {
        fixture.dir.seal(None, 1).unwrap();
        fixture.save(&manager);
        fixture.dir.seal(Some(unlock.clone()), 1).unwrap();
        let lock = Autolock { key: Some(unlock.clone()), version: 1 };
        let plan = plan(&worker, fixture.ca.certificate(), &[manager.key().clone()], &lock);
        plan.iter().take(steps).for_each(|step| fixture.dir.apply(step).unwrap());
        let found = fixture.restarted().load();
        match steps {
            0..3 => assert!(matches!(found, Err(Error::Locked)), "a manager is locked"),
            _ => assert_eq!(found.unwrap().unwrap().0, worker, "after {steps} steps"),
        }
    }
}

#[test]
fn a_foreign_key_is_named() {
    let fixture = Fixture::new();
    fixture.save(&fixture.identity());
    let path = fixture.dir.path.join(KEY);
    fs::write(&path, PrivateKey::generate().unwrap().expose_pem()).unwrap();
    assert!(matches!(fixture.dir.load(), Err(Error::NoKey(named)) if named == path));
    fs::write(&path, "rubbish").unwrap();
    assert!(matches!(fixture.dir.load(), Err(Error::Key { .. })));
    fixture.save(&fixture.identity());
    fixture.dir.load().unwrap().unwrap();
}

#[test]
fn the_keyring_has_the_key_exactly_while_it_is_sealed() {
    let Fixture { root_dir, ca, .. } = Fixture::new();
    let open =
        || CertificateDir::new(root_dir.path()).with_keyring(format!("test:{}", root_dir.path().display()));
    let kept = || open().load_from_keyring().unwrap().map(|(identity, _)| identity.key().clone());
    let dir = open();
    let renew = |role| {
        let subject = Subject { node: "n1".into(), role, cluster: "c1".into() };
        let identity = ca.issue(&subject, Duration::from_secs(3600), SystemTime::now()).unwrap();
        dir.save(&identity, ca.certificate()).unwrap();
        Some(identity.key().clone())
    };
    let first = renew(Role::Manager);
    assert_eq!(kept(), None);
    dir.seal(Some(UnlockKey::generate()), 1).unwrap();
    assert!(matches!(open().load(), Err(Error::Locked)));
    assert_eq!(kept(), first);
    assert_eq!(renew(Role::Manager), kept());
    dir.seal(None, 2).unwrap();
    assert_eq!(kept(), None);
}

#[test]
fn a_workers_files_and_their_spare_copy_repair_each_other() {
    let fixture = Fixture::new();
    let identity = fixture.identity();
    fixture.save(&identity);
    assert_eq!(fixture.mode("../certificates.spare"), 0o600);

    fs::write(Spare::beside(&fixture.dir.path).path, "rubbish").unwrap();
    assert!(fixture.dir.restore().unwrap().is_none());
    fixture.dir.load().unwrap();

    for name in [ROOT, CERTIFICATE, KEY] {
        fs::write(fixture.dir.path.join(name), [0xa5; 16]).unwrap();
        assert!(fixture.dir.load().unwrap_err().is_damage());
        fixture.dir.restore().unwrap();
        assert_eq!(fixture.dir.load().unwrap().unwrap().0, identity);
    }
}

#[test]
fn promotion_and_leaving_remove_the_spare_copy() {
    let fixture = Fixture::new();
    let spare = Spare::beside(&fixture.dir.path).path;

    fixture.save(&fixture.identity());
    fixture.save(&fixture.identity_as(Role::Manager));
    assert!(!spare.exists());

    fixture.save(&fixture.identity());
    fixture.dir.clear().unwrap();
    assert!(!spare.exists());
}
