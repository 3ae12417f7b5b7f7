//! Looks at the kernel for `network trace`: reads a packet's path, sends probes and counts errors. Changes nothing.

pub(crate) mod checksum_errors;
pub(crate) mod packet_path;
pub(crate) mod probe;
