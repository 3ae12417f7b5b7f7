//! A whole Debian machine under QEMU, on the bridge of a lab.
//!
//! `scripts/machine/disk` builds the disk. Each guest writes to its own overlay, so several can boot one disk.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use parking_lot::Mutex;

use crate::command::netns_command;
use crate::{Lab, Output, run, run_within, wait};

/// The time limit of everything, since emulation is slow.
pub const TIMEOUT: Duration = Duration::from_secs(420);
/// Scripts that take longer are printed, so that the output explains a slow test.
const SLOW: Duration = Duration::from_secs(60);
/// QEMU emulates vector instructions slowly, so a guest is faster on a model that has few of them.
const CPU: &str = "qemu64";
/// The lab's bridge, which is the gateway and the name server.
const GATEWAY: &str = "192.168.77.1";

#[derive(Debug)]
pub struct Guest {
    name: String,
    address: Ipv4Addr,
    /// The folder with the disk, the kernel, the initramfs and the key.
    built: PathBuf,
    /// The folder with this guest's overlay and console.
    folder: PathBuf,
    netns: String,
    qemu: Mutex<Option<Child>>,
}

impl Guest {
    /// Creates a machine from the disk in `built`, and leaves it switched off. The lab's own hosts have the
    /// addresses from 192.168.77.11 up. Drop the guest before the lab, which then keeps its journal.
    pub fn new(lab: &Lab, built: &Path, name: &str, address: Ipv4Addr) -> Self {
        let folder = lab.folder().join(name);
        fs::create_dir(&folder).unwrap_or_else(|error| panic!("cannot make {}: {error}", folder.display()));

        let disk = format!("{}/disk.img", built.display());
        let overlay = format!("{}/disk.qcow2", folder.display());
        run("qemu-img", &["create", "-f", "qcow2", "-F", "raw", "-b", &disk, &overlay]).ok();
        lab.bridge_sh(&format!("ip tuntap add {name} mode tap; ip link set {name} master br0 up")).ok();

        let netns = lab.bridge_netns();
        Self { name: name.into(), address, built: built.into(), folder, netns, qemu: Mutex::default() }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// Adds `options` to the kernel's command line. Returns when systemd has started all units.
    pub fn power_on(&self, options: &str) {
        let Self { name, address, .. } = self;
        let built = self.built.display();
        let folder = self.folder.display();
        let hardware = format!(
            "-accel tcg -cpu {CPU} -smp 1 -m 3G -nodefaults -display none -no-reboot -serial stdio \
             -kernel {built}/kernel -initrd {built}/initrd -device virtio-rng-pci \
             -drive file={folder}/disk.qcow2,if=virtio,cache=unsafe \
             -netdev tap,id=lab,ifname={name},script=no,downscript=no \
             -device virtio-net-pci,netdev=lab,mac=02:00:c0:a8:4d:{:02x}",
            address.octets()[3]
        );
        // With `norandmaps`, libraries keep their addresses, and QEMU can reuse the code that it has translated.
        let kernel = format!(
            "root=/dev/vda rw console=ttyS0 loglevel=4 panic=-1 mitigations=off cryptomgr.notests norandmaps \
             net.ifnames=0 ip={address}::{GATEWAY}:255.255.255.0::eth0:off:{GATEWAY} \
             systemd.hostname={name} {options}"
        );

        let mut qemu = netns_command(&self.netns, "qemu-system-x86_64");
        qemu.args(hardware.split_whitespace()).args(["-append", &kernel]).stdin(Stdio::null());
        let started = File::create(self.folder.join("console.log"))
            .and_then(|console| qemu.stdout(console.try_clone()?).stderr(console).spawn());
        *self.qemu.lock() = Some(started.unwrap_or_else(|error| panic!("cannot start {qemu:?}: {error}")));

        self.wait(&format!("{name} to answer"), "true");
        self.sh("systemctl is-system-running --wait || { systemctl --failed; false; }").ok();
    }

    /// Shuts the machine down, and boots it again without options. Returns the console's output until then.
    pub fn reboot(&self) -> String {
        let console = self.shut_down();
        self.power_on("");
        console
    }

    /// Returns the console's output.
    pub fn shut_down(&self) -> String {
        // QEMU exits instead of rebooting. The connection may end before the command does.
        self.sh("systemctl reboot");
        wait("the guest to shut down", TIMEOUT, || {
            let ended = self.qemu.lock().as_mut().and_then(|qemu| qemu.try_wait().ok()?);
            ended.ok_or_else(|| self.console())
        });

        let console = self.console();
        self.cut_power();
        console
    }

    pub fn cut_power(&self) {
        if let Some(mut qemu) = self.qemu.lock().take() {
            let _ = qemu.kill();
            let _ = qemu.wait();
        }
        self.connect("ssh", &["-O", "exit", &self.address.to_string()]);
    }

    /// Copies a file or a folder into `/root`.
    #[track_caller]
    pub fn upload(&self, path: &Path) {
        self.connect("scp", &["-r", &path.display().to_string(), &format!("{}:", self.address)]).ok();
    }

    /// Runs a script as root, up to the first command that fails.
    pub fn sh(&self, script: &str) -> Output {
        let output = self.connect("ssh", &[&self.address.to_string(), &format!("set -e\n{script}")]);
        let output = Output { command: format!("{}$ {script}", self.name), ..output };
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

    /// Runs `ssh` or `scp`. All calls share one connection, since a login takes seconds.
    fn connect(&self, program: &str, arguments: &[&str]) -> Output {
        let options = format!(
            "--net={} {program} -F none -o User=root -i {}/key \
             -o ControlMaster=auto -o ControlPersist=yes -o ControlPath={}/ssh \
             -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
             -o BatchMode=yes -o LogLevel=error -o ConnectTimeout=30",
            self.netns,
            self.built.display(),
            self.folder.display()
        );
        let words = options.split_whitespace().chain(arguments.iter().copied());
        run_within(TIMEOUT, "nsenter", &Vec::from_iter(words))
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
