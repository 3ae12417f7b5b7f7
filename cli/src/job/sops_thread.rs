//! Starts sops for a job, on the one thread that stays outside the jail.
//!
//! An encrypted file names the servers and programs that hold its keys. So sops gets no network and no `PATH`, and can only
//! use the source's key for age.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::sync::mpsc;
use std::{env, thread};

use nix::sched::{CloneFlags, unshare};
use proto::model::Sensitive;
use sops::Encrypted;

use crate::input::confinement::Decrypt;
use crate::input::text_file;

type Request = (Encrypted, mpsc::Sender<io::Result<Vec<u8>>>);

struct Sops {
    /// It is opened as root, since it may be in a folder that only root can enter.
    program: Option<File>,
    /// The name of the secret, and the key.
    key: Option<(String, Sensitive<String>)>,
}

pub fn start(key: Option<(&str, &[u8])>) -> io::Result<Decrypt> {
    let folders = env::var_os("PATH").unwrap_or_default();
    let sops = Sops {
        program: env::split_paths(&folders).find_map(|folder| File::open(folder.join(sops::PROGRAM)).ok()),
        key: key.map(|(name, key)| (name.into(), Sensitive::new(text_file::decode(key).unwrap_or_default()))),
    };

    let (requests, queue) = mpsc::channel::<Request>();
    let (report, readiness) = mpsc::channel();
    thread::Builder::new().name("sops".into()).spawn(move || {
        let _ = report.send(unshare(CloneFlags::CLONE_FS | CloneFlags::CLONE_NEWNET));
        for (file, answer) in queue {
            let _ = answer.send(sops.decrypt(&file).map_err(io::Error::other));
        }
    })?;
    readiness.recv().map_err(io::Error::other)??;

    Ok(Box::new(move |file| {
        let (answer, answered) = mpsc::channel();
        requests.send((file.clone(), answer)).map_err(io::Error::other)?;
        answered.recv().map_err(io::Error::other)?
    }))
}

impl Sops {
    fn decrypt(&self, file: &Encrypted) -> Result<Vec<u8>, String> {
        let Some((name, key)) = &self.key else {
            return Err(
                "it is encrypted with SOPS: name the secret with its key in \"stack follow --sops-key\""
                    .into(),
            );
        };
        let Some(program) = &self.program else {
            return Err(format!("{}: install it on every manager", sops::Error::NotInstalled));
        };

        let mut command = Command::new(format!("/proc/self/fd/{}", program.as_raw_fd()));
        command.env_clear().env("PATH", "/nonexistent").env("HOME", "/nonexistent");
        command.env("SOPS_AGE_KEY", key.expose());

        file.decrypt(command).map_err(|error| match error {
            sops::Error::NoKey { .. } => format!("{error} in the secret {name}"),
            error => error.to_string(),
        })
    }
}
