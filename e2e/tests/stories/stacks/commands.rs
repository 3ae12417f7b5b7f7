//! The commands for a stack that runs: `run`, `exec`, `restart`, `stop` and `start`.
