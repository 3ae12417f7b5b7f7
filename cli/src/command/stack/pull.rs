//! `stack pull`.
