//! The parts that several objects share.

use docker_json::answer::common::Map;

objects! {
    /// An update names the version that it has read.
    pub struct Version {
        index: u64 = "Index",
    }

    pub struct Driver {
        name: Option<String> = "Name",
        options: Map = "Options",
    }
}
