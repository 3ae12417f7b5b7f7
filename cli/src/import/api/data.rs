//! Secrets and configs.

use docker_json::answer::common::Map;

use super::common::Driver;

objects! {
    pub struct DataObject {
        id: String = "ID",
        spec: DataSpec = "Spec",
    }

    pub struct DataSpec {
        name: String = "Name",
        labels: Map = "Labels",
        /// In Base64. Only configs show it.
        data: String = "Data",
        templating: Option<Driver> = "Templating",
    }
}
