//! Keeps the output of one container, or passes its secret variables to runc.

use std::process::ExitCode;

fn main() -> ExitCode {
    engine::logger_main()
}
