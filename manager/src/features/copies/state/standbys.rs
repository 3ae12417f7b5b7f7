//! The records of standbys: the `groups` that ask for them, their side copies in `records`, and the `retention` of what
//! their refreshes replace.

pub(crate) mod groups;
pub(crate) mod records;
pub(crate) mod retention;
