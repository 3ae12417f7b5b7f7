//! The state that the managers and the standby each keep for a lease, and their answers to its holder.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    Renew,
    /// Renews, and confirms that the fence was up after the grantor had given this many waivers.
    Arm {
        waivers: u64,
    },
    /// Renews, and asks for a waiver.
    Disarm(Cause),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    pub verdict: Verdict,
    /// The grantor's new state. It must be durable before the answer is sent.
    pub grantor: Grantor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Renewed,
    /// The holder may lift its fence: the grantor prevents a failover until it is armed again.
    Waived,
    Refused,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Arming {
    /// The holder has never confirmed its fence.
    #[default]
    Pending,
    Armed,
    Disarmed(Cause),
}

/// The reason to do without the fence, and so without a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    DaemonStopped,
    ManagersSilent,
    StandbySilent,
    FenceFailed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Grantor {
    pub arming: Arming,
    /// Counts the waivers, so that a delayed request to arm cannot undo a later one.
    pub waivers: u64,
    /// A revocation is final.
    pub is_revoked: bool,
}

impl Grantor {
    #[must_use]
    pub fn answer(mut self, request: Request) -> Answer {
        // This holds after a revocation too: a holder that has lost only the managers can then be replaced.
        if request == (Request::Arm { waivers: self.waivers }) {
            self.arming = Arming::Armed;
        }

        let verdict = match request {
            _ if self.is_revoked => Verdict::Refused,
            Request::Renew | Request::Arm { .. } => Verdict::Renewed,
            Request::Disarm(cause) => {
                self.arming = Arming::Disarmed(cause);
                self.waivers += 1;
                Verdict::Waived
            }
        };
        Answer { verdict, grantor: self }
    }

    #[must_use]
    pub fn revoked(self) -> Self {
        Self { is_revoked: true, ..self }
    }

    pub fn is_armed(self) -> bool {
        self.arming == Arming::Armed
    }
}
