//! The machinery that all features use: drivers for control loops, connections, and the audit log.
//!
//! | module | job |
//! |---|---|
//! | [`reconcile`] | drives a loop that is a pure plan, and commits its actions |
//! | `operation` | drives a loop whose work has effects and takes time |
//! | `nodes` | reaches the nodes: their sessions, liveness, requests and logs |
//! | `managers`, `store_wait` | reach the other managers, and wait for the store |
//! | `chunks` | carries bytes through a tunnel |
//! | `caller`, `audit` | say who makes a call, and record it |

pub(crate) mod audit;
pub(crate) mod caller;
pub(crate) mod chunks;
pub(crate) mod managers;
pub(crate) mod nodes;
pub(crate) mod operation;
pub mod reconcile;
pub(crate) mod store_wait;
