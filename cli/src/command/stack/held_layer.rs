//! Lets the swarm hold an archive as the only layer of an image.
