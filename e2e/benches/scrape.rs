//! Measures what metrics, autoscaling and the dashboard cost a manager that runs 100 tasks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use e2e::{Host, Lab, cpu_ticks};

const TASKS: usize = 100;
/// A node audits its network once in this time.
const WINDOW: Duration = Duration::from_secs(60);
const SCRAPE: &str = "busybox wget -qO /dev/null http://127.0.0.1:9323/metrics";
/// Requests the service's page as often as a browser does.
const WATCH: &str = r#"exec curl -ks --noproxy '*' --rate 30/m -H "Authorization: Bearer $0" \
    'https://127.0.0.1:2378/view/services/web?n=[1-999]' > /dev/null"#;

fn main() {
    let lab = Lab::new("bench scrape", 1);
    let host = lab.host(1);
    host.launch_with_defaults_and(&["--metrics-addr", "127.0.0.1:9323", "--insecure-registry", "0.0.0.0/0"]);
    lab.form(1, "");
    host.create_network("net", "10.0.9.0/24");
    let image = lab.web_image();
    host.sh(&format!("swarmctl service create --quiet --name web --replicas {TASKS} --network net {image}"))
        .ok();
    // containerd and its shims collect the garbage of the starts.
    std::thread::sleep(WINDOW);
    println!("\n| load | swarmd, % of a core | containerd and shims, % | resident, MiB | anonymous, MiB |");
    println!("|---|---:|---:|---:|---:|");
    measure(host, "none", 0);
    measure(host, "one scraper", 1);

    host.sh(&format!(
        "swarmctl service update -d --replicas {TASKS}..200 --scale-on cpu=70% web; swarmctl dashboard"
    ))
    .ok();
    let token = host.sh("swarmctl token create --role operator").ok();
    let browser = host.start_program("sh", &["-c", WATCH, &token]);
    measure(host, "one scraper, autoscaling and an open page", 1);
    drop(browser);
    measure(host, "a hundred scrapers", 100);
}

/// Each scraper comes every 15 s.
fn measure(host: &Host, load: &str, scrapers: u32) {
    let (start, before) = (Instant::now(), ticks(host));
    let scrapes = 4 * scrapers;
    for number in 0..scrapes {
        std::thread::sleep((WINDOW * number / scrapes).saturating_sub(start.elapsed()));
        host.sh(SCRAPE).ok();
    }
    std::thread::sleep(WINDOW.saturating_sub(start.elapsed()));
    let after = ticks(host);
    let [own, runtime] = [0, 1].map(|i| (after[i] - before[i]) as f64 / start.elapsed().as_secs_f64());
    let [resident, anonymous] = ["VmRSS", "RssAnon"].map(|field| {
        host.sh(&format!(r#"awk '/^{field}/ {{ printf "%.1f", $2 / 1024 }}' /proc/{}/status"#, host.pid()))
            .ok()
    });
    println!("| {load} | {own:.2} | {runtime:.2} | {resident} | {anonymous} |");
}

/// The CPU time of swarmd, and of containerd with its shims.
fn ticks(host: &Host) -> [u64; 2] {
    let runtime = ["containerd", "containerd-shim"].into_iter().flat_map(|program| host.processes(program));
    let runtime = BTreeSet::from_iter(runtime.filter(|pid| *pid != host.pid()));
    [cpu_ticks(host.pid()).unwrap_or(0), runtime.into_iter().filter_map(cpu_ticks).sum()]
}
