//! Recognises a damaged database, and moves it aside. It is a cache: the managers send its contents again.
//!
//! redb trusts the pages of a file that was closed cleanly, and panics if they hold something else. So each use of the
//! file runs in [`contain`].

use std::cell::Cell;
use std::io::ErrorKind;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::{Arc, Once};

use proto::with_causes;

use super::error::Error;

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Turns a panic of `work` into an error. `work` must own the open file, so that the panic closes it.
pub(super) fn contain<T>(work: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    silence_contained_panics();

    IS_CONTAINED.set(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(work));
    IS_CONTAINED.set(false);

    outcome.unwrap_or_else(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let reason = formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or_default();
        Err(Error::InvalidPage { reason: reason.into() })
    })
}

fn silence_contained_panics() {
    static HOOK: Once = Once::new();

    HOOK.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_CONTAINED.get() {
                report(panic);
            }
        }));
    });
}

/// Verifies all checksums. That may need space, so it fails only for damage.
pub(super) fn verify(path: &Path) -> Result<(), Error> {
    if !path.metadata().is_ok_and(|file| file.len() > 0) {
        return Ok(());
    }

    match contain(|| Ok(redb::Database::open(path)?.check_integrity()?)) {
        Err(error) if is_damage(&error) => Err(error),
        _ => Ok(()),
    }
}

/// Returns whether the contents of the file are at fault, rather than the disk or the version of swarmd.
pub(super) fn is_damage(error: &Error) -> bool {
    match error {
        Error::Damaged { .. } | Error::InvalidPage { .. } => true,
        Error::Database(error) => match &**error {
            redb::Error::Io(error) => {
                matches!(
                    error.kind(),
                    ErrorKind::InvalidData | ErrorKind::InvalidInput | ErrorKind::UnexpectedEof
                )
            }
            redb::Error::Corrupted(_)
            | redb::Error::UpgradeRequired(_)
            | redb::Error::TableTypeMismatch { .. }
            | redb::Error::TypeDefinitionChanged { .. } => true,
            _ => false,
        },
        Error::Io { .. } | Error::NewerFormat { .. } | Error::Closed => false,
    }
}

pub(super) fn move_aside(path: &Path, damage: &Error) -> Result<(), Error> {
    let target = path.with_added_extension("damaged");
    let failed =
        |source| Error::Io { action: "rename the damaged", path: path.into(), source: Arc::new(source) };
    std::fs::rename(path, &target).map_err(failed)?;

    tracing::warn!(
        error = with_causes(damage),
        file = %target.display(),
        "moved the damaged local database aside; tasks keep running, and a manager sends them again"
    );
    Ok(())
}
