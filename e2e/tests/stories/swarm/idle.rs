//! An idle swarm writes nothing to its store, logs nothing, and uses hardly any CPU time.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant, SystemTime};

use e2e::git::Repository;
use e2e::{Host, Lab, wait};

use super::web::Web;

/// Longer than the time between two full passes of the control loops.
const QUIET: Duration = Duration::from_secs(31);
/// The largest allowed share of one core. Raft's heartbeats take a small part of this, even in a build without
/// optimisation. A loop that spins takes a whole core.
const MAX_CPU_SHARE: f64 = 0.15;

type Files = BTreeMap<String, (u64, SystemTime)>;

/// The stores, logs and CPU times of all hosts at one moment.
struct Sample {
    taken_at: Instant,
    stores: Vec<Files>,
    last_lines: Vec<Option<String>>,
    cpu_times: Vec<Duration>,
}

impl Sample {
    fn take(lab: &Lab) -> Self {
        Self {
            taken_at: Instant::now(),
            stores: lab.hosts().iter().map(store).collect(),
            last_lines: lab.hosts().iter().map(last_line).collect(),
            cpu_times: lab.hosts().iter().map(cpu_time).collect(),
        }
    }
}

/// Returns the files of the replicated store with their sizes and modification times.
fn store(host: &Host) -> Files {
    let files = fs::read_dir(host.raft_folder()).unwrap().filter_map(|file| {
        let file = file.unwrap();
        // A temporary file may be gone by now.
        let about = file.metadata().ok()?;
        Some((file.file_name().into_string().unwrap(), (about.len(), about.modified().unwrap())))
    });
    files.collect()
}

/// Returns the last line that `swarmd` would have logged at its default level.
fn last_line(host: &Host) -> Option<String> {
    let is_shown = |line: &&str| [" INFO ", " WARN ", " ERROR "].iter().any(|level| line.contains(level));
    host.read_log().lines().rfind(is_shown).map(String::from)
}

/// Returns the CPU time that `swarmd` has used so far.
fn cpu_time(host: &Host) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{}/stat", host.pid())).unwrap();
    let fields: Vec<_> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
    // User and system time are fields 14 and 15, in ticks of 10 ms.
    let ticks: u64 = fields[11..13].iter().map(|field| field.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 10)
}

fn follow_a_repository_and_a_tag(lab: &Lab) -> Repository<'_> {
    let repository = Repository::create(lab, "site");
    let project = format!(
        "x-swarmd: {{image-updates: auto, image-check-every: 10s}}\nservices: {{web: {{image: {}}}}}",
        lab.web_image()
    );
    fs::write(repository.folder().join("compose.yaml"), project).unwrap();
    repository.push();

    lab.host(1).sh(&format!("swarmctl stack follow site --git {} --every 10s", repository.url())).ok();
    repository
}

#[test]
fn an_idle_swarm_writes_nothing_and_uses_little_cpu_time() {
    let lab = Lab::swarm("idle", 2, 0);
    Web::start(&lab);
    let _repository = follow_a_repository_and_a_tag(&lab);

    let mut last_write = Sample::take(&lab);
    let quiet = wait("the managers to stop writing", 5 * QUIET, || {
        let sample = Sample::take(&lab);
        if sample.stores != last_write.stores || sample.last_lines != last_write.last_lines {
            last_write = sample;
        }
        let quiet = last_write.taken_at.elapsed();
        if quiet >= QUIET {
            Ok(quiet)
        } else {
            Err(format!("the last write was {quiet:?} ago; the logs end with {:?}", last_write.last_lines))
        }
    });

    for (host, before) in lab.hosts().iter().zip(last_write.cpu_times) {
        let share = (cpu_time(host) - before).div_duration_f64(quiet);
        assert!(share < MAX_CPU_SHARE, "{} takes {share:.3} of a core", host.name());
    }
}
