//! Measures `service logs --grep` over 1 GiB of logs on three nodes, beside `grep` on the same files.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use e2e::bench::{RUNS, Table, median, seconds};
use e2e::{Lab, anonymous_kib, wait};

/// With their records, three times so many lines take 1 GiB.
const LINES_PER_NODE: usize = 2_100_000;
/// Each row's name, the pattern for `swarmctl`, and the arguments of `grep`.
const SEARCHES: [(&str, &str, &str); 3] = [
    ("a word", "exceeded", "exceeded"),
    ("two words in any case", "(?i)quota|refused", "-iE 'quota|refused'"),
    ("a pattern", "status=5[0-9]+ in [0-9]+ms", "-E 'status=5[0-9]+ in [0-9]+ms'"),
];

fn main() {
    let lab = Lab::quiet_swarm("bench logs", 1, 2);
    write_logs(&lab);
    let manager = lab.host(1);
    let files =
        lab.hosts().iter().map(|host| format!("{}/containers/*/log/json.log*", host.data_root().display()));
    let files = Vec::from_iter(files).join(" ");
    let before = own_memory_kib(&lab);

    let table = Table::new("search 1 GiB of logs for", "`grep`");
    let peak = peak_memory_kib(&lab, || {
        for (name, pattern, arguments) in SEARCHES {
            let ours = format!("swarmctl service logs --grep '{pattern}' noisy | wc -l");
            let theirs = format!("LC_ALL=C grep -h {arguments} {files} | wc -l");
            assert_eq!(manager.sh(&ours).ok(), manager.sh(&theirs).ok());

            let turns = Vec::from_iter(
                (0..RUNS).map(|_| [&ours, &theirs].map(|it| seconds(|| drop(manager.sh(it).ok())))),
            );
            let [ours, theirs] = [0, 1].map(|side| median(turns.iter().map(|turn| turn[side]).collect()));
            table.compare(name, "s", ours, theirs);
        }
    });
    let growth = format!("{} MiB", peak.saturating_sub(before).div_ceil(1024));
    table.row("more memory of all three daemons", &[growth, String::new(), String::new()]);
}

/// One line in 100,000 is an error.
fn write_logs(lab: &Lab) {
    let program = format!(
        r#"BEGIN {{ for (n = 1; n <= {LINES_PER_NODE}; n++) {{
            result = n % 100000 ? "level=info status=200 in 12ms" : "disk quota exceeded status=507 in 3ms"
            print "request " n " GET /api/orders/" n * 7 % 9973 " from 10.0.9." n % 250 " agent=curl/8.14 " result
        }} print "done" }}"#
    );
    lab.host(1)
        .sh(&format!(
            "swarmctl service create -d --name noisy --mode global --log-opt max-size=100m --log-opt max-file=5 \
             --log-opt compress=false -e 'PROGRAM={program}' $IMG sh -c 'awk \"$PROGRAM\"; sleep infinity'"
        ))
        .ok();

    wait("the tasks to write their logs", Duration::from_mins(10), || {
        let last = lab.host(1).sh("sleep 1; swarmctl service logs --raw --tail 1 noisy");
        if last.stdout.matches("done").count() == 3 { Ok(()) } else { Err(last) }
    });
    lab.host(1).sh("sync").ok();
}

fn own_memory_kib(lab: &Lab) -> u64 {
    lab.hosts().iter().filter_map(|host| anonymous_kib(host.pid())).sum()
}

fn peak_memory_kib(lab: &Lab, work: impl FnOnce()) -> u64 {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut peak = 0;
            while !is_done.load(Ordering::Relaxed) {
                peak = own_memory_kib(lab).max(peak);
                thread::sleep(Duration::from_millis(20));
            }
            peak
        });
        work();
        is_done.store(true, Ordering::Relaxed);
        sampler.join().expect("sampling does not panic")
    })
}
