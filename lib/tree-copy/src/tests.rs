//! Tests of whole sessions on real file systems, with rsync as the judge.

mod crashes;
mod disk;
mod fidelity;
mod history;
mod live;
mod pair;
mod random;
mod sessions;
