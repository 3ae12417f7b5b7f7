//! Lists the processes of a container with the node's `ps`, whose options are a part of Docker's API.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;

use super::{Error, Processes, Target};

const DEFAULT_OPTIONS: &str = "-ef";
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Eq)]
pub struct ProcessTable {
    pub titles: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl Processes {
    pub async fn top(&self, target: &Target, options: &str) -> Result<ProcessTable, Error> {
        target.check_running()?;
        let pids = self.runtime.control.pids(&target.id).await?;
        let listing = ps(if options.is_empty() { DEFAULT_OPTIONS } else { options }).await?;
        let table = select(&listing, &pids.into_iter().collect());
        let table =
            table.ok_or_else(|| Error::Ps { reason: "the options must give a column PID".to_owned() })?;
        target.events.publish(&self.events, "top", &[]);
        Ok(table)
    }
}

async fn ps(options: &str) -> Result<String, Error> {
    let failed = |reason: &str| Error::Ps { reason: reason.to_owned() };
    let mut command = Command::new("ps");
    command.args(options.split_whitespace()).env_remove("COLUMNS").stdin(Stdio::null()).kill_on_drop(true);
    let output =
        tokio::time::timeout(TIMEOUT, command.output()).await.map_err(|_| failed("it does not end"))?;
    match output {
        Ok(output) if output.status.success() => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        // The reason is followed by the usage.
        Ok(output) => Err(failed(
            String::from_utf8_lossy(&output.stderr).lines().next().unwrap_or("the options select no process"),
        )),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(crate::Error::NotInstalled { program: "ps", package: "procps" }.into())
        }
        Err(error) => Err(failed(&error.to_string())),
    }
}

/// Keeps the rows of `pids`. Only the last column may contain spaces.
fn select(listing: &str, pids: &HashSet<u32>) -> Option<ProcessTable> {
    let mut lines = listing.lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let titles = Vec::from_iter(lines.next()?.into_iter().map(str::to_owned));
    let column = titles.iter().position(|title| title == "PID")?;
    let (mut rows, mut is_selected) = (Vec::new(), false);
    for words in lines.filter(|words| words.len() >= titles.len()) {
        // With the option `m`, the threads of a process follow it without an id.
        if words[column] != "-" {
            is_selected = words[column].parse().is_ok_and(|pid| pids.contains(&pid));
        }
        if is_selected {
            let (first, last) = words.split_at(titles.len() - 1);
            rows.push(first.iter().map(|word| (*word).to_owned()).chain([last.join(" ")]).collect());
        }
    }
    Some(ProcessTable { titles, rows })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_of_the_container_are_kept_with_their_threads() {
        let listing = "UID  PID CMD\nroot   1 init\nroot - -\nwww   70 sleep 1d\nwww - -\n";
        let table = select(listing, &HashSet::from([70])).unwrap();
        assert_eq!(table.rows, [["www", "70", "sleep 1d"], ["www", "-", "-"]]);
        assert_eq!(select("UID CMD\n", &HashSet::new()), None);
    }

    proptest::proptest! {
        #[test]
        fn each_row_has_all_columns(listing in "(PID|[7a\n -]){0,40}") {
            if let Some(table) = select(&listing, &HashSet::from([7])) {
                proptest::prop_assert!(table.rows.iter().all(|row| row.len() == table.titles.len()));
            }
        }
    }
}
