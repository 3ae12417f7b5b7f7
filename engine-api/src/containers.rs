//! Creates, lists, runs and removes containers.
