//! Prints a benchmark's results as a Markdown table, which `make bench` copies into the manual.

/// A table that is printed row by row, so that a run that fails still shows its earlier results.
#[derive(Debug)]
pub struct Table {
    columns: usize,
}

impl Table {
    /// Starts a table that compares swarmd with one peer.
    pub fn new(title: &str, peer: &str) -> Self {
        Self::with_columns(title, &["swarmd", peer, "ratio"])
    }

    /// Starts a table. `title` heads the names of the rows.
    pub fn with_columns(title: &str, columns: &[&str]) -> Self {
        println!("\n| {title} | {} |", columns.join(" | "));
        println!("|---|{}", "---:|".repeat(columns.len()));
        Self { columns: columns.len() }
    }

    /// Prints a row. Missing cells at its end stay empty.
    pub fn row(&self, name: &str, cells: &[String]) {
        println!("| {name} | {} |{}", cells.join(" | "), " |".repeat(self.columns - cells.len()));
    }

    pub fn compare(&self, name: &str, unit: &str, ours: f64, theirs: f64) {
        self.row(name, &[figure(ours, unit), figure(theirs, unit), format!("{:.2}", ours / theirs)]);
    }

    /// Prints a figure for which the peer has no counterpart.
    pub fn single(&self, name: &str, unit: &str, ours: f64) {
        self.row(name, &[figure(ours, unit)]);
    }
}

/// Formats a measurement with at most three significant digits, because further ones are noise.
pub fn figure(value: f64, unit: &str) -> String {
    let number = match value {
        ..0.995 => format!("{value:.2}"),
        ..99.95 => format!("{value:.1}"),
        _ => {
            let step = 10_f64.powf(value.round().log10().floor() - 2.0);
            grouped(((value / step).round() * step) as usize)
        }
    };

    let space = if unit.is_empty() || unit.starts_with('/') { "" } else { " " };
    format!("{number}{space}{unit}")
}

/// Formats a measurement, followed by its ratio to a reference.
pub fn figure_with_ratio(value: f64, ratio: f64) -> String {
    format!("{} ({ratio:.2})", figure(value, ""))
}

/// Formats a number with commas between its thousands.
pub fn grouped(number: usize) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", grouped(number / 1000), number % 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_has_at_most_three_significant_digits() {
        for (value, unit, expected) in [
            (0.524, "s", "0.52 s"),
            (0.999, "s", "1.0 s"),
            (33.84, "ms", "33.8 ms"),
            (99.97, "MiB", "100 MiB"),
            (416.4, "/s", "416/s"),
            (2_006.0, "/s", "2,010/s"),
            (999_999.0, "", "1,000,000"),
        ] {
            assert_eq!(figure(value, unit), expected);
        }
    }
}
