//! Finds the damaged records of standalone containers and local networks. The engine skips them, so users must be told.

use std::path::Path;

use crate::records::is_damaged;

/// The directories whose records cannot be rebuilt, and what to do without a copy.
const REMEDIES: [(&str, &str); 3] = [
    (
        "containers",
        "deleting the file instead removes the container and its own files, but keeps its volumes",
    ),
    ("networks", "otherwise delete the file, create the network again and connect its containers"),
    (
        "endpoints",
        "otherwise save the container with \"docker commit\", delete the file and create the container again",
    ),
];

/// One warning for each record that the engine could not restore when it was opened. It blocks.
pub fn warnings(data_root: &Path) -> Vec<String> {
    let mut warnings = Vec::new();
    for (directory, remedy) in REMEDIES {
        let entries =
            std::fs::read_dir(data_root.join("local").join(directory)).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()).filter(|path| is_damaged(path)) {
            warnings.push(format!("{} is damaged: restore it and restart swarmd; {remedy}", path.display()));
        }
    }
    warnings
}
