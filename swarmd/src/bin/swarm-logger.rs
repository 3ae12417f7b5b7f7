//! Keeps the output of one container.

use std::process::ExitCode;

fn main() -> ExitCode {
    engine::logs::program::main()
}
