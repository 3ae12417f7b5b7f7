//! Streams the changes to the objects of this machine.
