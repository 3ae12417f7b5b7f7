//! Stands between the shim and runc for containers with secret variables, and adds those to each process.
//!
//! containerd and its shim write the specifications of processes to disk, so they never get the values. runc saves no variables,
//! and crun only until the start.
//! The wrapper is `swarm-logger`, called by the link `<exec-root>/bin/swarm-runc`. From that path it finds runc and the tmpfs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use nix::sys::memfd::{MFdFlags, memfd_create};
use serde_json::{Value, json};

use super::host_mounts::HostMounts;
use super::secrets;
use crate::Error;
use crate::program::{find_program, locate};

const WRAPPER: &str = "swarm-runc";
/// The link to the OCI runtime, beside that of the wrapper.
const RUNC: &str = "runc";
const SPEC: &str = "config.json";

pub(super) fn path(exec_root: &Path) -> PathBuf {
    exec_root.join("bin").join(WRAPPER)
}

/// Creates the links, or replaces those of an earlier process in one step, since shims may call them at any time.
pub(super) fn install(exec_root: &Path, logger: &Path, runc: &Path) -> Result<(), Error> {
    let wrapper = path(exec_root);
    let runc = locate(runc);
    let link = |name: &str, program: &Path| {
        let new = wrapper.with_file_name("new");
        fs::create_dir_all(exec_root.join("bin"))?;
        let _ = fs::remove_file(&new);
        std::os::unix::fs::symlink(std::path::absolute(program)?, &new)?;
        fs::rename(new, wrapper.with_file_name(name))
    };
    link(RUNC, &runc).and_then(|()| link(WRAPPER, logger)).map_err(Error::io("create", &wrapper))
}

/// The OCI runtime of the last [`install`], if it still exists.
pub(super) fn installed_runtime(exec_root: &Path) -> Option<PathBuf> {
    runtime_beside(&path(exec_root))
}

/// A package may have moved the runtime since the link was made.
fn runtime_beside(wrapper: &Path) -> Option<PathBuf> {
    let linked = fs::read_link(wrapper.with_file_name(RUNC)).ok()?;
    if linked.is_file() { Some(linked) } else { find_program(linked.file_name()?.to_str()?) }
}

/// Becomes runc. `None` if this program was called by another name.
pub(crate) fn run() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let link = PathBuf::from(arguments.next()?);
    if link.file_name()? != WRAPPER {
        return None;
    }
    // This process has the values in its memory.
    let _ = nix::sys::prctl::set_dumpable(false);
    let arguments = Vec::from_iter(arguments);
    let Err(error) = execute(&link, arguments.clone());
    let message = format!("cannot pass the secret variables to runc: {error}");
    // The shim takes the reason of a failure from runc's log.
    let log = value_of(&arguments, "--log")
        .map(|at| File::options().create(true).append(true).open(&arguments[at]));
    match log {
        Some(Ok(mut log)) => _ = writeln!(log, "{}", json!({ "level": "error", "msg": message })),
        _ => eprintln!("{WRAPPER}: {message}"),
    }
    Some(ExitCode::FAILURE)
}

fn execute(link: &Path, mut arguments: Vec<OsString>) -> io::Result<Infallible> {
    let runc = runtime_beside(link).ok_or_else(|| io::Error::other("it is not installed"))?;
    // The id is the last argument of `create`, `start` and `exec`.
    let id = arguments.last().map(|id| id.to_string_lossy().into_owned()).unwrap_or_default();
    let exec_root = link.ancestors().nth(2).unwrap_or(link);
    let tmpfs = secrets::directory(&HostMounts::new(exec_root).directory(&id));
    if let Some(at) = value_of(&arguments, "--bundle") {
        write_bundle(arguments[at].as_ref(), &tmpfs)?;
        arguments[at] = tmpfs.clone().into();
    }
    if let Some(at) = value_of(&arguments, "--root").filter(|_| value_of(&arguments, "start").is_some()) {
        remove_variables(&Path::new(&arguments[at]).join(&id).join(SPEC), &tmpfs)?;
    }
    let mut _inherited = None;
    if let Some(at) = value_of(&arguments, "--process") {
        let file = process_in_memory(arguments[at].as_ref(), &tmpfs)?;
        arguments[at] = format!("/proc/self/fd/{}", file.as_raw_fd()).into();
        _inherited = Some(file);
    }
    Err(Command::new(runc).args(arguments).exec())
}

/// The position of an option's value.
fn value_of(arguments: &[OsString], option: &str) -> Option<usize> {
    arguments.windows(2).position(|pair| pair[0] == option).map(|at| at + 1)
}

/// Makes the tmpfs a bundle with the root directory of the shim's. Hooks read the specification from there.
fn write_bundle(bundle: &Path, tmpfs: &Path) -> io::Result<()> {
    let mut spec: Value = serde_json::from_slice(&fs::read(bundle.join(SPEC))?)?;
    let root = bundle.join(spec["root"]["path"].as_str().unwrap_or_default()).canonicalize()?;
    spec["root"]["path"] = root.to_string_lossy().into();
    // This fails unless the tmpfs is mounted.
    add_variables(&mut spec["process"], tmpfs)?;
    fs::write(tmpfs.join(SPEC), spec.to_string())
}

fn process_in_memory(path: &Path, tmpfs: &Path) -> io::Result<File> {
    let mut process: Value = serde_json::from_slice(&fs::read(path)?)?;
    add_variables(&mut process, tmpfs)?;
    let mut file = File::from(memfd_create("process", MFdFlags::empty())?);
    file.write_all(process.to_string().as_bytes())?;
    Ok(file)
}

/// crun keeps a copy of the specification with its state, and needs the variables only to create the container.
fn remove_variables(copy: &Path, tmpfs: &Path) -> io::Result<()> {
    let Ok(text) = fs::read(copy) else { return Ok(()) };
    let (mut spec, secret): (Value, _) = (serde_json::from_slice(&text)?, variables(tmpfs)?);
    if let Some(env) = spec["process"]["env"].as_array_mut() {
        let is_secret =
            |entry: &str| entry.split_once('=').is_some_and(|(name, _)| secret.contains_key(name));
        env.retain(|entry| !entry.as_str().is_some_and(is_secret));
    }
    // crun may be reading the file for another call.
    let new = copy.with_extension("new");
    fs::write(&new, spec.to_string())?;
    fs::rename(new, copy)
}

fn variables(tmpfs: &Path) -> io::Result<BTreeMap<String, String>> {
    let text = fs::read(tmpfs.join(secrets::VARIABLES))?;
    // The error of the library could quote a value.
    serde_json::from_slice(&text).map_err(|_| io::Error::other("their file is damaged"))
}

/// A variable that the process has already is one that a user has given to an exec, and stays.
fn add_variables(process: &mut Value, tmpfs: &Path) -> io::Result<()> {
    let mut secret = variables(tmpfs)?;
    let mut env = process["env"].as_array().cloned().unwrap_or_default();
    for (name, _) in env.iter().filter_map(|entry| entry.as_str()?.split_once('=')) {
        secret.remove(name);
    }
    env.extend(secret.iter().map(|(name, value)| Value::from(format!("{name}={value}"))));
    process["env"] = env.into();
    Ok(())
}
