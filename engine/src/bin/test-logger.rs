//! `swarm-logger` for the tests of this crate. Users get it from the package `swarmd`.

use std::process::ExitCode;

fn main() -> ExitCode {
    engine::logger_main()
}
