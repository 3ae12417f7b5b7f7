//! The HTTP/2 settings of every client and server, on a socket or between machines.

/// The window for each connection: the largest one (RFC 9113, section 6.9.1).
///
/// The unread data of a stalled tunnel or log count against it. With the default, one of them would hold up all calls on its
/// connection, among them heartbeats. The window of each call still bounds the memory.
pub const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;

/// The sender makes a system call for each frame, and the default of 16 KiB needs many for an image or a tunnel.
pub const MAX_FRAME_BYTES: u32 = 128 << 10;
