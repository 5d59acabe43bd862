//! The speaker's flags and its admin socket.

mod admin;
mod flags;
