//! The operator's command line.

use std::process::ExitCode;

/// Long lists and logs allocate for each item. On macOS, mimalloc would need Apple's SDK.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    cli::main()
}
