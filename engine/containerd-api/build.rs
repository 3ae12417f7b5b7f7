//! Compiles the `.proto` files without needing `protoc`.

use std::error::Error;
use std::fs;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut files =
        fs::read_dir("proto")?.map(|entry| Ok(entry?.path())).collect::<std::io::Result<Vec<_>>>()?;
    files.sort();
    tonic_prost_build::configure()
        .build_server(false)
        .build_transport(false)
        .include_file("containerd.rs")
        .compile_fds(protox::compile(files, ["proto"])?)?;
    Ok(())
}
