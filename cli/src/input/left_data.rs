//! The flag with which a user confirms that a change parts tasks from their data.

use clap::Args;

#[derive(Clone, Debug, Args)]
pub struct LeftData {
    /// Let tasks start without the data in this volume or host path; the data is not deleted
    #[arg(id = "leave_data", long = "leave-data", value_name = "VOLUME")]
    pub names: Vec<String>,
}
