//! Shows the main use case on this machine: three hosts, a swarm, an overlay network, and replicas that reach
//! each other.
//!
//! `demo` shows it and cleans up, `demo --keep` leaves it running, `demo --clean` removes a demo that was
//! left running, `demo --sweep` removes what interrupted runs left. Call it through `scripts/demo`.

use std::error::Error;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, fs, io, thread};

use e2e::{Host, Lab, TIMEOUT, TaskRow, clean, wait};

const NETWORK: &str = "my-multi-host-network";
const SERVICE: &str = "my-web";
const PREFIX: &str = "10.0.9.";

fn main() -> Result<(), Box<dyn Error>> {
    let argument = env::args().nth(1);
    match argument.as_deref() {
        None => show(false),
        Some("--keep") => {
            // `demo.kept` holds the name of one lab only.
            remove_kept()?;
            show(true)
        }
        Some("--clean") => remove_kept(),
        Some("--forward") => forward(),
        Some("--sweep") => {
            clean::sweep();
            Ok(())
        }
        Some(other) => {
            Err(format!("unknown argument {other:?}: there are --keep, --clean and --sweep").into())
        }
    }
}

fn show(keep: bool) -> Result<(), Box<dyn Error>> {
    let lab = Lab::new("demo", 3);
    title("Three hosts on one network, a swarmd on each");
    lab.hosts().iter().for_each(Host::launch);
    for host in lab.hosts() {
        host.wait_ready();
        println!("{} has the address {}", host.name(), host.addr());
    }

    let tasks = main_job(&lab);
    show_hosts(&lab);
    show_traffic(&lab, &tasks);
    if keep {
        return leave_running(lab);
    }

    title("The service goes, and with it every trace of the network");
    run_and_show(lab.host(1), &format!("swarmctl service rm {SERVICE}"));
    run_and_show(lab.host(1), &format!("swarmctl network rm {NETWORK}"));
    wait("the namespaces to be gone", TIMEOUT, || {
        let left: Vec<_> = lab.hosts().iter().flat_map(Host::namespaces).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    });
    show_hosts(&lab);
    Ok(())
}

/// Runs the commands of the README; returns the tasks of the service.
fn main_job(lab: &Lab) -> Vec<TaskRow> {
    let (h1, image) = (lab.host(1), lab.web_image());
    title("A swarm");
    let output = run_and_show(h1, &format!("swarmctl swarm init --advertise-addr {}", h1.addr()));
    let join = output.lines().map(str::trim).find(|line| line.starts_with("swarmctl swarm join"));
    let join = join.unwrap_or_else(|| panic!("no join command in: {output}"));
    for host in &lab.hosts()[1..] {
        run_and_show(host, join);
    }
    h1.wait_nodes(3);
    run_and_show(h1, "swarmctl node ls");

    title("A network, and a service with two replicas on it");
    run_and_show(h1, &format!("swarmctl network create --driver overlay --subnet 10.0.9.0/24 {NETWORK}"));
    run_and_show(
        h1,
        &format!("swarmctl service create --replicas 2 --network {NETWORK} --name {SERVICE} {image}"),
    );
    let tasks = h1.wait_running(SERVICE, 2);
    run_and_show(h1, &format!("swarmctl service ps {SERVICE}"));
    run_and_show(h1, "swarmctl task ls");
    tasks
}

fn show_hosts(lab: &Lab) {
    title("What exists on each host");
    for host in lab.hosts() {
        println!("\n{}:", host.name());
        print_indented(&host.sh("ip -brief link show").ok());
        let namespaces = host.namespaces();
        if namespaces.is_empty() {
            println!("  no namespaces of networks or tasks");
        }
        for namespace in namespaces {
            println!("  namespace {}", namespace.display());
            let look = format!("nsenter --net={} ip -brief address show", namespace.display());
            print_indented(&host.sh(&look).ok());
        }
    }
}

fn show_traffic(lab: &Lab, tasks: &[TaskRow]) {
    let [one, two] = tasks else { panic!("not two tasks: {tasks:#?}") };
    let to = two.address(PREFIX).to_string();
    title(&format!("From {} on {} to {} on {}", one.name, one.node, two.name, two.node));
    println!("# ping -c 3 {to}");
    println!("{}", lab.enter(one).net("ping", &["-c", "3", "-i", "0.2", &to]).ok());
    println!("\n# wget -qO- http://{to}/");
    println!("{}", lab.enter(one).get(&to).ok());
}

/// Runs a command on `host` and shows the command and what it printed.
fn run_and_show(host: &Host, command: &str) -> String {
    println!("\n{}# {command}", host.name());
    let output = host.sh(command).ok();
    println!("{output}");
    output
}

fn title(text: &str) {
    println!("\n== {text}");
}

fn print_indented(text: &str) {
    text.lines().for_each(|line| println!("    {line}"));
}

fn leave_running(lab: Lab) -> Result<(), Box<dyn Error>> {
    for host in lab.hosts() {
        let script = lab.folder().join(format!("on-{}", host.name()));
        let path = programs()?.display().to_string();
        let text = format!(
            "#!/bin/sh\nexport SWARMCTL_HOST={}\nexport PATH={path}:$PATH\n\
             exec nsenter --net={} \"$@\"\n",
            host.socket(),
            host.netns(),
        );
        fs::write(&script, text)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    }
    fs::write(kept_file()?, lab.name())?;

    title("It keeps running");
    println!("Each host has a script that runs a command on it:\n");
    println!("    {}/on-h1 swarmctl service scale {SERVICE}=3", lab.folder().display());
    println!("    {}/on-h1 swarmctl task ls", lab.folder().display());
    println!("    {}/on-h3 ip address", lab.folder().display());
    println!("\nRemove it with `make demo-clean`.");
    let link = serve_dashboard(lab.host(1))?;
    println!(
        "\nOpen its dashboard in your browser. The link works once; `on-h1 swarmctl dashboard` prints another.\n"
    );
    println!("    {link}");
    lab.keep();
    Ok(())
}

/// Makes the host's dashboard reachable at the same port of this machine's loopback, and returns the link.
fn serve_dashboard(host: &Host) -> Result<String, Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:2378").or_else(|_| TcpListener::bind("127.0.0.1:0"))?;
    let link = host.sh(&format!("swarmctl dashboard --listen {}", listener.local_addr()?)).ok();
    let mut forwarder = Command::new(env::current_exe()?);
    // Removing a lab kills the processes that name one of its folders.
    forwarder
        .arg("--forward")
        .arg(host.folder())
        .process_group(0)
        .stdin(OwnedFd::from(listener))
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    host.in_netns(|| forwarder.spawn())?;
    Ok(link)
}

/// Runs on a host. Its standard input is a listening socket of the machine.
fn forward() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    for outer in listener.incoming().flatten() {
        let Ok(inner) = TcpStream::connect(listener.local_addr()?) else { continue };
        for (mut from, mut to) in [(outer.try_clone()?, inner.try_clone()?), (inner, outer)] {
            thread::spawn(move || {
                let _ = io::copy(&mut from, &mut to);
                to.shutdown(Shutdown::Both)
            });
        }
    }
    Ok(())
}

fn remove_kept() -> Result<(), Box<dyn Error>> {
    let file = kept_file()?;
    let Ok(name) = fs::read_to_string(&file) else {
        return Ok(());
    };
    clean::remove(&name);
    fs::remove_file(file)?;
    println!("Removed the demo {name}.");
    Ok(())
}

/// Returns the folder with the built programs, which include this one.
fn programs() -> Result<PathBuf, Box<dyn Error>> {
    let own = env::current_exe()?;
    Ok(own.parent().ok_or("this program is in no folder")?.to_owned())
}

/// Returns the path of the file that names the lab that was left running.
fn kept_file() -> Result<PathBuf, Box<dyn Error>> {
    Ok(programs()?.join("demo.kept"))
}
