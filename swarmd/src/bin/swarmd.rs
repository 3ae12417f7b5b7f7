//! The daemon of a node, and its proxy for routes.

use std::process::ExitCode;

/// A manager allocates for each request, in many threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    proxy::run_if_invoked().unwrap_or_else(swarmd::main)
}
