//! Builds one step of a trace.

use proto::network::TraceStep;
use proto::network::trace_step::{Seen, State};

/// A step is in order until something wrong is found. Only the first fault is kept.
#[derive(Debug)]
pub struct StepBuilder(TraceStep);

impl StepBuilder {
    pub fn new(name: &str) -> Self {
        Self(TraceStep { name: name.into(), ..TraceStep::default() })
    }

    /// Adds an observation.
    pub fn saw(&mut self, node: &str, text: impl Into<String>) -> &mut Self {
        self.0.seen.push(Seen { node: node.into(), text: text.into() });
        if self.0.state() == State::Unknown {
            self.0.set_state(State::Ok);
        }
        self
    }

    /// Ends a step that could not be checked or does not apply.
    pub fn unknown(mut self, why: impl Into<String>) -> TraceStep {
        self.0.seen.push(Seen { node: String::new(), text: why.into() });
        self.0.set_state(State::Unknown);
        self.0
    }

    pub fn wrong(&mut self, fault: impl Into<String>, remedy: impl Into<String>) -> &mut Self {
        if self.0.state() != State::Wrong {
            self.0.set_state(State::Wrong);
            (self.0.fault, self.0.remedy) = (fault.into(), remedy.into());
        }
        self
    }

    pub fn is_wrong(&self) -> bool {
        self.0.state() == State::Wrong
    }

    pub fn done(self) -> TraceStep {
        self.0
    }
}

/// Returns the index of the first step that is wrong.
pub fn first_wrong(steps: &[TraceStep]) -> Option<usize> {
    steps.iter().position(|step| step.state() == State::Wrong)
}
