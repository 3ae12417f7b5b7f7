//! The daemon of a node.

use std::process::ExitCode;

/// A manager allocates for each request, in many threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    swarmd::main()
}
