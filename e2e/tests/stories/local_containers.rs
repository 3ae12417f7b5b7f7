//! Users run containers on one machine, as the guide to container networks shows it.
