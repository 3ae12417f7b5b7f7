//! Words the rows of a volume's timeline, for the command line and the dashboard alike.

use crate::operation::Moment;
use crate::units::rounded_bytes;

impl Moment {
    /// Such as "-1.9 GiB, 20 MiB written".
    pub fn change(&self) -> String {
        let growth = self.growth_bytes.filter(|bytes| *bytes != 0).map(|bytes| {
            let sign = if bytes < 0 { '-' } else { '+' };
            format!("{sign}{}", rounded_bytes(bytes.unsigned_abs() as f32))
        });
        let written = (self.written_bytes > 0).then(|| rounded_bytes(self.written_bytes as f32) + " written");
        Vec::from_iter(growth.into_iter().chain(written)).join(", ")
    }
}
