//! Measures what `--metrics-addr` costs a manager that runs 100 tasks.

use std::time::{Duration, Instant};

use e2e::{Host, Lab, cpu_ticks};

const TASKS: usize = 100;
/// A node audits its network once in this time.
const WINDOW: Duration = Duration::from_secs(60);
const SCRAPE: &str = "busybox wget -qO /dev/null http://127.0.0.1:9323/metrics";

fn main() {
    let lab = Lab::new("bench scrape", 1);
    let host = lab.host(1);
    host.launch_with_defaults_and(&["--metrics-addr", "127.0.0.1:9323", "--insecure-registry", "0.0.0.0/0"]);
    lab.form(1, "");
    host.create_network("net", "10.0.9.0/24");
    let image = lab.web_image();
    host.sh(&format!("swarmctl service create --quiet --name web --replicas {TASKS} --network net {image}"))
        .ok();
    println!(
        "\n| scrapers, each every 15 s | swarmd and containerd, % of a core | swarmd, MiB |\n|---:|---:|---:|"
    );
    for scrapers in [0, 1, 100] {
        let (start, before) = (Instant::now(), ticks(host));
        let scrapes = 4 * scrapers;
        for number in 0..scrapes {
            std::thread::sleep((WINDOW * number / scrapes).saturating_sub(start.elapsed()));
            host.sh(SCRAPE).ok();
        }
        std::thread::sleep(WINDOW.saturating_sub(start.elapsed()));
        let percent = (ticks(host) - before) as f64 / start.elapsed().as_secs_f64();
        let resident = host.sh(&format!("ps -o rss= {}", host.pid())).ok();
        let resident_kib: f64 = resident.trim().parse().expect("ps prints a number");
        println!("| {scrapers} | {percent:.1} | {:.0} |", resident_kib / 1024.0);
    }
}

/// Includes the shims, which containerd asks for the state of each task.
fn ticks(host: &Host) -> u64 {
    let runtime = ["containerd", "containerd-shim"].into_iter().flat_map(|program| host.processes(program));
    std::collections::BTreeSet::from_iter(runtime.chain([host.pid()])).into_iter().filter_map(cpu_ticks).sum()
}
