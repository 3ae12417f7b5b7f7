//! Lists the crate's fuzz targets. See `docs/internals/testing.md`.

use fuzz_target::Target;

use crate::{containers, images, processes, tunnel};

pub const TARGETS: &[Target] = &[
    containers::fuzzing::JSON,
    containers::fuzzing::BINDS,
    images::changes::CHANGES,
    processes::websocket::FRAMES,
    tunnel::TASK_NAMES,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_hold_for_edited_seeds() {
        TARGETS.iter().for_each(Target::test);
    }
}
