//! Arithmetic on measured resources.

use std::ops::AddAssign;

use crate::stats::Usage;

impl Usage {
    /// Applies `change` to each figure.
    #[must_use]
    pub fn map(self, change: impl Fn(f32) -> f32) -> Self {
        self.zip(self, |figure, _| change(figure))
    }

    /// Combines each figure with the same one of `other`.
    #[must_use]
    pub fn zip(self, other: Self, combine: impl Fn(f32, f32) -> f32) -> Self {
        Self {
            cpus: combine(self.cpus, other.cpus),
            memory_bytes: combine(self.memory_bytes, other.memory_bytes),
            received_bytes: combine(self.received_bytes, other.received_bytes),
            sent_bytes: combine(self.sent_bytes, other.sent_bytes),
            connections: combine(self.connections, other.connections),
            requests: combine(self.requests, other.requests),
        }
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        *self = self.zip(other, |own, other| own + other);
    }
}
