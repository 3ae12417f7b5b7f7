//! The daemon of a node, its proxy for routes, and its standby name server.

use std::process::ExitCode;

/// A manager allocates for each request, in many threads.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    proxy::run_if_invoked().or_else(engine::dns::standby::run_if_invoked).unwrap_or_else(swarmd::main)
}
