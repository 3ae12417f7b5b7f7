//! Users attach to containers, execute commands in them and copy their files.
