//! A whole Debian machine under QEMU, on the bridge of a lab. `scripts/machine/disk` builds its disk.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use e2e::{Lab, Output, run, run_within, wait};
use parking_lot::Mutex;

pub const ADDRESS: &str = "192.168.77.10";
/// The time limit of everything, since emulation is slow.
pub const TIMEOUT: Duration = Duration::from_secs(420);
/// Scripts that take longer are printed, so that the output explains a slow chapter.
const SLOW: Duration = Duration::from_secs(60);

pub struct Guest {
    /// The folder with the kernel, the initramfs and the key.
    built: PathBuf,
    /// The folder with this guest's disk and console.
    folder: PathBuf,
    netns: String,
    qemu: Mutex<Option<Child>>,
}

impl Guest {
    /// Boots a copy of the disk in `built`, with the `files` of that folder in `/root`.
    pub fn boot(lab: &Lab, built: &Path, files: &[&str]) -> Self {
        let folder = lab.folder().join("guest");
        fs::create_dir(&folder).unwrap();
        let (from, disk) = (built.display(), folder.join("disk.img").display().to_string());
        run("cp", &["--sparse=always", &format!("{from}/disk.img"), &disk]).ok();
        for file in files {
            run("debugfs", &["-w", "-R", &format!("write {from}/{file} /root/{file}"), &disk]).ok();
        }
        lab.bridge_sh("ip tuntap add guest mode tap; ip link set guest master br0 up").ok();
        let guest = Self { built: built.into(), folder, netns: lab.bridge_netns(), qemu: Mutex::default() };
        guest.power_on("");
        guest
    }

    /// Adds `options` to the kernel's command line. Returns when systemd has started all units.
    pub fn power_on(&self, options: &str) {
        let (built, folder) = (self.built.display(), self.folder.display());
        let arguments = format!(
            "--net={} qemu-system-x86_64 -accel tcg -cpu max -smp 1 -m 3G -nodefaults -display none -no-reboot \
             -serial stdio -kernel {built}/kernel -initrd {built}/initrd -device virtio-rng-pci \
             -drive file={folder}/disk.img,format=raw,if=virtio,cache=unsafe \
             -netdev tap,id=lab,ifname=guest,script=no,downscript=no -device virtio-net-pci,netdev=lab",
            self.netns
        );
        let kernel = format!(
            "root=/dev/vda rw console=ttyS0 loglevel=4 panic=-1 mitigations=off cryptomgr.notests {options}"
        );
        let mut qemu = Command::new("nsenter");
        qemu.args(arguments.split_whitespace()).args(["-append", &kernel]).stdin(Stdio::null());
        *self.qemu.lock() =
            Some(qemu.stdout(File::create(self.folder.join("console.log")).unwrap()).spawn().unwrap());
        wait("the guest to answer", TIMEOUT, || {
            let answer = self.sh("true");
            if answer.succeeded() { Ok(()) } else { Err(answer) }
        });
        self.sh("systemctl is-system-running --wait || { systemctl --failed; false; }").ok();
    }

    /// Shuts the machine down, and boots it again. Returns the output of the console until then.
    pub fn reboot(&self) -> String {
        // The connection may end before the command does.
        self.sh("systemctl reboot");
        wait("the guest to shut down", TIMEOUT, || {
            let ended = self.qemu.lock().as_mut().and_then(|qemu| qemu.try_wait().unwrap());
            ended.ok_or_else(|| self.console())
        });
        let console = self.console();
        self.cut_power();
        self.power_on("");
        console
    }

    pub fn cut_power(&self) {
        if let Some(mut qemu) = self.qemu.lock().take() {
            let _ = qemu.kill();
            let _ = qemu.wait();
        }
        self.ssh(&["-O", "exit"], "");
    }

    /// Runs a script as root, up to the first command that fails.
    pub fn sh(&self, script: &str) -> Output {
        let output = Output { command: script.to_owned(), ..self.ssh(&[], &format!("set -e\n{script}")) };
        if output.took > SLOW {
            println!("slow: {output}");
        }
        output
    }

    /// Repeats a script until it succeeds, and returns its output.
    #[track_caller]
    pub fn wait(&self, what: &str, script: &str) -> String {
        wait(what, TIMEOUT, || {
            let answer = self.sh(script);
            if answer.succeeded() { Ok(answer.ok()) } else { Err(answer) }
        })
    }

    /// All commands share one connection, since a login takes seconds.
    fn ssh(&self, flags: &[&str], command: &str) -> Output {
        let options = format!(
            "--net={} ssh -F none -i {}/key -o ControlMaster=auto -o ControlPersist=yes -o ControlPath={}/ssh \
             -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o BatchMode=yes -o LogLevel=error \
             -o ConnectTimeout=30",
            self.netns,
            self.built.display(),
            self.folder.display()
        );
        let target = format!("root@{ADDRESS}");
        let words = options.split_whitespace().chain(flags.iter().copied()).chain([target.as_str(), command]);
        run_within(TIMEOUT, "nsenter", &Vec::from_iter(words.filter(|word| !word.is_empty())))
    }

    fn console(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.folder.join("console.log")).unwrap_or_default()).into_owned()
    }
}

impl Drop for Guest {
    /// A lab keeps the `*.log` files of a story that has failed.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = fs::write(self.folder.join("journal.log"), self.sh("journalctl --no-pager").stdout);
        }
        self.cut_power();
    }
}
