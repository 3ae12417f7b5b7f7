//! Lists where a stack deliberately differs from Compose. The manual's page is made from this list.
//!
//! Any other difference is a fault of the product.

#[derive(Debug, PartialEq, Eq)]
pub struct Difference {
    pub scope: Scope,
    when: &'static str,
    compose: &'static str,
    stack: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    AllStacks,
    /// `--in-place` removes the difference.
    CopiedFolders,
}

pub const ALL: [&Difference; 10] = [
    &TAG_IS_FOLLOWED,
    &REMOVAL_FORGETS_VERSIONS,
    &RESTART_IS_A_NEW_CONTAINER,
    &UNNAMED_VOLUME_RETURNS,
    &RENAME_NEEDS_PRUNE,
    &DATA_IS_GUARDED,
    &SCALE_IS_KEPT,
    &EDIT_RESTARTS,
    &WRITES_STAY_IN_THE_COPY,
    &OWNER_IS_NO_CHANGE,
];

pub const TAG_IS_FOLLOWED: Difference = Difference {
    scope: Scope::AllStacks,
    when: "The tag of a service without `pull_policy` moves, and you deploy.",
    compose: "The service keeps the image that the machine has.",
    stack: "The service is updated, unless it has data or the project was imported. With `pull_policy: missing`, it keeps its version.",
};

pub const REMOVAL_FORGETS_VERSIONS: Difference = Difference {
    scope: Scope::AllStacks,
    when: "The tag of a service with `pull_policy: missing` moves, and you remove the project and deploy it again.",
    compose: "The service starts with the image that the machine has.",
    stack: "The service starts with the newest version, unless it has data. `stack stop` keeps all versions.",
};

pub const RESTART_IS_A_NEW_CONTAINER: Difference = Difference {
    scope: Scope::AllStacks,
    when: "A container exits and is restarted.",
    compose: "The files that it has written outside of its mounts are still there.",
    stack: "A new container starts from the image. Only what is in its mounts remains.",
};

pub const UNNAMED_VOLUME_RETURNS: Difference = Difference {
    scope: Scope::AllStacks,
    when: "You remove the project and deploy it again.",
    compose: "Unnamed volumes start empty.",
    stack: "Each replica finds its unnamed volumes again. `stack rm --volumes` deletes them.",
};

pub const RENAME_NEEDS_PRUNE: Difference = Difference {
    scope: Scope::AllStacks,
    when: "You rename a service that writes to a named volume.",
    compose: "The old and the new container both run, and write to the volume.",
    stack: "The deploy is refused. With `--prune`, the new service replaces the old one.",
};

pub const DATA_IS_GUARDED: Difference = Difference {
    scope: Scope::AllStacks,
    when: "You rename a volume that has data, or change its mount.",
    compose: "The service starts with an empty volume.",
    stack: "The deploy is refused. With `--leave-data`, the service starts with an empty volume.",
};

pub const SCALE_IS_KEPT: Difference = Difference {
    scope: Scope::AllStacks,
    when: "You scale a service by hand, and deploy.",
    compose: "The service returns to the project's number of replicas.",
    stack: "The number stays until the project changes its own. The deploy warns if it is 0.",
};

pub const EDIT_RESTARTS: Difference = Difference {
    scope: Scope::CopiedFolders,
    when: "You change a mounted file.",
    compose: "The containers see the change at once, and keep running.",
    stack: "The next deploy delivers the change, and restarts the tasks that mount the file.",
};

pub const WRITES_STAY_IN_THE_COPY: Difference = Difference {
    scope: Scope::CopiedFolders,
    when: "A service writes to a mounted file or folder.",
    compose: "The project's directory shows the change.",
    stack: "Only the copy changes.",
};

pub const OWNER_IS_NO_CHANGE: Difference = Difference {
    scope: Scope::CopiedFolders,
    when: "You change only the owner of a world-readable file in a read-only mount.",
    compose: "The containers see the new owner.",
    stack: "The copy stays as it is, so that a deploy from another user's checkout restarts nothing.",
};

pub fn page() -> String {
    format!(
        "# Differences from Compose

A [stack](../guides/stacks.md) behaves as its project does under Docker Compose. [Tests](../internals/testing.md#compose-as-the-judge)
take projects through the same changes with both, and compare the files, owners, modes, environment variables and names that the
services see, whom they reach, in which order they start, and which containers restart. They allow only the differences below, and `make golden` writes this page from their list.

[Compose keys](compose-keys.md) says which keys a stack supports.

## In every stack

{}
## With copied files and folders

A deploy copies the files and folders that a project mounts by relative paths. `stack deploy --in-place` uses them where they are,
and has none of these differences.

{}",
        table(Scope::AllStacks),
        table(Scope::CopiedFolders),
    )
}

fn table(scope: Scope) -> String {
    let mut table = String::from("| When | Under Compose | In a stack |\n|---|---|---|\n");
    for Difference { when, compose, stack, .. } in ALL.iter().filter(|difference| difference.scope == scope) {
        table += &format!("| {when} | {compose} | {stack} |\n");
    }
    table
}
