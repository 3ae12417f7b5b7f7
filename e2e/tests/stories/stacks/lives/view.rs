//! Observes what the services of one side see, as facts that do not depend on who runs them.
//!
//! | fact | value |
//! |---|---|
//! | `deploy` | `succeeds`, `asks for --prune` or `fails` |
//! | `web.1` | `started`, `restarted` or `kept running` |
//! | `web.1 /mnt/data/file` | the mode, the owner, `ro` or `rw`, and the content |
//! | `web.1 $WORD` | the value of the environment variable |
//! | `web.1 calls db` | the service that answers |
//! | `web.1 calls shop-db-1` | the container that answers |
//! | `project ./data/file` | the file in the project's directory |

use std::collections::{BTreeMap, BTreeSet};

use e2e::{Output, TaskProcess};

use super::side::{Containers, PROJECT, Side, service_of};

pub type Facts = BTreeMap<String, String>;

/// The value of a fact that a side lacks.
pub const ABSENT: &str = "absent";
pub const STARTED: &str = "started";
pub const RESTARTED: &str = "restarted";
pub const KEPT_RUNNING: &str = "kept running";
pub const SUCCEEDS: &str = "succeeds";
pub const ASKS_FOR_PRUNE: &str = "asks for --prune";

/// A shell function that prints a fact for each path on its standard input. Opening a file to append changes nothing.
const DESCRIBE: &str = r#"
describe() {
    while read -r path; do
        if [ -L "$path" ]; then
            details="-> $(readlink "$path")"
        elif [ -f "$path" ]; then
            access=$( (: >>"$path") 2>/dev/null && echo rw || echo ro)
            details="$access $(xargs <"$path")"
        else
            details=
        fi
        echo "$path=$(stat -c '%A %u:%g' "$path") $details"
    done
}"#;

/// Lives keep all their files below `/mnt`. Only `HOSTNAME` depends on who runs the container.
const FILES_AND_VARIABLES: &str = r#"
find /mnt -mindepth 1 2>/dev/null | describe
tr '\0' '\n' </proc/1/environ | grep -v ^HOSTNAME= | sed 's/^/$/'"#;

/// Returns what a step has done: the result of its deploy, and what became of each container.
pub fn events(deploy: Option<&Output>, before: &Containers, now: &Containers) -> Facts {
    let mut facts = Facts::new();
    for (name, process) in now {
        let event = match before.get(name) {
            None => STARTED,
            Some(earlier) if earlier == process => KEPT_RUNNING,
            Some(_) => RESTARTED,
        };
        facts.insert(name.clone(), event.to_owned());
    }

    if let Some(output) = deploy {
        facts.insert("deploy".to_owned(), result_of_deploy(output).to_owned());
    }
    facts
}

fn result_of_deploy(output: &Output) -> &'static str {
    if output.succeeded() {
        SUCCEEDS
    } else if output.stderr.contains("--prune") {
        ASKS_FOR_PRUNE
    } else {
        "fails"
    }
}

/// Returns what these containers see, and what is in the project's directory.
pub fn state(side: &Side<'_>, containers: &Containers) -> Facts {
    let listed = side.sh(&format!("{DESCRIBE}\nfind . -mindepth 1 ! -name compose.yaml | describe"));
    let mut facts = parse("project", &listed);

    let callees = callees(containers);
    let observe = |name: &str, process: TaskProcess| {
        let mut seen = parse(name, &process.sh(&format!("{DESCRIBE}{FILES_AND_VARIABLES}")));
        seen.extend(calls(name, process, &callees));
        seen
    };
    // A call that nobody answers takes seconds.
    std::thread::scope(|scope| {
        let observers = containers.iter().map(|(name, process)| scope.spawn(move || observe(name, *process)));
        facts.extend(Vec::from_iter(observers).into_iter().flat_map(|observer| observer.join().unwrap()));
    });
    facts
}

fn parse(subject: &str, output: &Output) -> Facts {
    if !output.succeeded() {
        return Facts::from([(format!("{subject} cannot be read"), output.stderr.clone())]);
    }

    let pairs = output.stdout.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(key, value)| (format!("{subject} {key}"), value.trim_end().to_owned())).collect()
}

/// A container that others call by its service's name, and by the name that Compose gives it.
struct Callee<'a> {
    container: &'a str,
    /// The test image's page begins with this.
    greeting: String,
}

impl Callee<'_> {
    fn compose_name(&self) -> String {
        format!("{PROJECT}-{}", self.container.replace('.', "-"))
    }
}

fn callees(containers: &Containers) -> Vec<Callee<'_>> {
    let callees = containers.iter().map(|(container, process)| {
        let hostname = process.sh("hostname").stdout;
        Callee { container, greeting: format!("hostname={} ", hostname.trim()) }
    });
    callees.collect()
}

/// Returns who answers when the container `caller` requests a page from each name.
fn calls(caller: &str, process: TaskProcess, callees: &[Callee<'_>]) -> Facts {
    let services = BTreeSet::from_iter(callees.iter().map(|callee| service_of(callee.container).to_owned()));
    let names = Vec::from_iter(services.iter().cloned().chain(callees.iter().map(Callee::compose_name)));
    let script = format!(
        r#"for name in {}; do echo "$name $(timeout 3 wget -qO- http://$name/ 2>/dev/null)" & done; wait"#,
        names.join(" ")
    );

    let mut facts = Facts::new();
    for (name, page) in process.sh(&script).stdout.lines().filter_map(|line| line.split_once(' ')) {
        let answerer = match callees.iter().find(|callee| page.starts_with(&callee.greeting)) {
            Some(callee) if services.contains(name) => service_of(callee.container),
            Some(callee) => callee.container,
            None => "nobody",
        };
        facts.insert(format!("{caller} calls {name}"), answerer.to_owned());
    }
    facts
}
