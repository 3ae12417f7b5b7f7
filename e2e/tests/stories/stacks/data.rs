//! The data of a stack outlive updates, renames and rejoins.
