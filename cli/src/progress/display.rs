//! Shows the progress while a command waits.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;

use anyhow::Result;
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use proto::model::{Task, TaskState};
use proto::printable;

use super::slots::{SlotKey, Slots, current_task};

/// Slots that are shown: as many lines as fit on a usual terminal.
pub const MAX_LINES: usize = 20;

/// Shows a summary and one line for each slot on a terminal. Elsewhere it prints the summary when it changes.
pub struct Display {
    quiet: bool,
    terminal: Option<MultiProgress>,
    summary: Option<ProgressBar>,
    bars: BTreeMap<SlotKey, ProgressBar>,
    /// The last phrase about each service of a stack, and its line on a terminal.
    services: BTreeMap<String, (String, Option<ProgressBar>)>,
    last_line: String,
}

impl Display {
    pub fn new(quiet: bool) -> Self {
        let terminal = (!quiet && std::io::stderr().is_terminal()).then(MultiProgress::new);
        Self {
            quiet,
            terminal,
            summary: None,
            bars: BTreeMap::new(),
            services: BTreeMap::new(),
            last_line: String::new(),
        }
    }

    /// Shows a line such as `overall progress: 1 out of 3 tasks`.
    pub fn summarize(&mut self, title: &str, done: usize, total: usize) -> Result<()> {
        self.show_summary(format!("{title} progress: {done} out of {total} tasks"))
    }

    /// Shows a phrase about each service. Without a terminal, it prints those that have changed, and no summary.
    pub fn show_services<'a>(
        &mut self,
        summary: &str,
        phrases: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<()> {
        if self.terminal.is_some() {
            self.show_summary(summary.into())?;
        }
        for (service, phrase) in phrases.filter(|_| !self.quiet) {
            let has_room = self.services.len() < MAX_LINES;
            let (last, line) = self.services.entry(service.into()).or_insert_with(|| {
                let line = || bar("{prefix}: {wide_msg}").with_prefix(service.to_owned());
                (
                    String::new(),
                    self.terminal.as_ref().filter(|_| has_room).map(|terminal| terminal.add(line())),
                )
            });
            // Otherwise a countdown would print a line each second.
            let is_new = last.split(" in ").next() != phrase.split(" in ").next();
            match line {
                Some(line) => line.set_message(printable::line(phrase).into_owned()),
                None if is_new && self.terminal.is_none() => try_println!("{service}: {phrase}")?,
                None => {}
            }
            phrase.clone_into(last);
        }
        Ok(())
    }

    fn show_summary(&mut self, line: String) -> Result<()> {
        if self.quiet || self.last_line == line {
            return Ok(());
        }
        match &self.terminal {
            Some(terminal) => {
                let bar = self.summary.get_or_insert_with(|| terminal.insert(0, bar("{wide_msg}")));
                bar.set_message(line.clone());
            }
            None => try_println!("{line}")?,
        }
        self.last_line = line;
        Ok(())
    }

    pub fn has_summary(&self) -> bool {
        !self.last_line.is_empty()
    }

    pub fn show_slots(&mut self, slots: &Slots, total: usize) {
        let Some(terminal) = &self.terminal else { return };
        for (key, tasks) in slots.iter().take(MAX_LINES) {
            let new = || terminal.add(bar("{prefix}: {wide_msg}").with_prefix(key.label(total)));
            let bar = self.bars.entry(key.clone()).or_insert_with(new);
            bar.set_message(current_task(tasks).or(tasks.last()).map_or_else(String::new, describe));
            bar.tick();
        }
    }

    pub fn end(&self) {
        let services = self.services.values().filter_map(|(_, line)| line.as_ref());
        self.summary.iter().chain(self.bars.values()).chain(services).for_each(ProgressBar::abandon);
    }
}

fn bar(template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner());
    ProgressBar::new_spinner().with_style(style)
}

fn describe(task: &Task) -> String {
    let status = &task.status;
    let details = if status.err.is_empty() { &status.message } else { &status.err };
    if status.state == TaskState::Running || details.is_empty() {
        status.state.to_string()
    } else {
        format!("{} ({})", status.state, printable::line(details))
    }
}
