//! Finds the binaries that the engine runs.

use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Directories of system programs, for environments without them in the PATH.
const SYSTEM_PATHS: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(crate) fn search_path() -> String {
    match std::env::var("PATH") {
        Ok(path) if !path.is_empty() => format!("{path}:{SYSTEM_PATHS}"),
        _ => SYSTEM_PATHS.to_owned(),
    }
}

/// Finds a program by its name in the PATH and in the directories of system programs.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let executable = |path: &PathBuf| {
        File::open(path)
            .and_then(|file| file.metadata())
            .is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o111 != 0)
    };
    let path = search_path();
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(executable)
}

/// Returns a program's bare name if that finds it. A name still works after a package has moved the file, as Debian has
/// moved runc from `/usr/sbin` to `/usr/bin`.
pub(crate) fn name_or_path(path: PathBuf) -> PathBuf {
    let name =
        path.file_name().and_then(OsStr::to_str).filter(|name| find_program(name).as_ref() == Some(&path));
    name.map(PathBuf::from).unwrap_or(path)
}

/// Returns the present path of a program that is given by its name or its path.
pub(crate) fn locate(program: &Path) -> PathBuf {
    program.to_str().and_then(find_program).unwrap_or_else(|| program.to_owned())
}
