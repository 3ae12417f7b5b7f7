//! Finds the damaged records of standalone containers and local networks. The engine skips them, so users must be told.

use std::path::Path;

use serde::de::IgnoredAny;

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

/// One warning for each damaged record. It blocks, and is meant for the start.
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

fn is_damaged(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "json")
        && std::fs::read(path).is_ok_and(|text| serde_json::from_slice::<IgnoredAny>(&text).is_err())
}
