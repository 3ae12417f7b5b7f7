//! Checks the log driver of a task and its options.

use crate::convert::Error;
use crate::model::Driver;

/// Returns the reason why no node can log with this driver.
pub fn refused_settings(driver: &Driver) -> Option<Error> {
    if !matches!(driver.name.as_str(), "" | "json-file" | "local") {
        return Some(Error::invalid("name", &driver.name, "json-file"));
    }
    (!driver.options.is_empty()).then(|| Error::unsupported("options", "options of the log driver"))
}
