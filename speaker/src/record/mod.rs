//! Records of a node: its inputs and outputs, written down so that its decisions can be replayed elsewhere.
//!
//! A record is a folder of files of JSON lines. Each file can be replayed alone:
//!
//! ```text
//! {"format":3,"program":...,"node":...,"options":{...}}   Header: program and node, and what is missing before the file
//! {"start":{"cluster":...,"view":...,"timers":...}}       state of the node
//! {"step":{"at":1200345,"told":{"view":{...}},"decided":{"claims":[...],"plan":{...},"next":...}}}
//! ...                                                     `at`: nanoseconds since the first input
//! "end"                                                   the program shut down cleanly
//! ```
//!
//! States of the cluster, views and plans are written as deltas. Every type of an input derives `Serialize` and `Deserialize`;
//! passwords and sharing keys are left out. A new field gets a default; any other change of the lines raises
//! [`FORMAT`], and files of other formats are refused.
//!
//! [`Recorder`] never blocks the node. Steps that cannot be written, because the disk is slow or full, are counted, and the header of the
//! next file has their number.

mod delta;
mod files;
mod inputs;
mod line;
mod outputs;
mod recorder;
mod replay;
mod writer;

pub use line::{FORMAT, Gap, Header};
pub use recorder::Recorder;
pub use replay::{Replay, ReplayError, ReplayStep, replay};
pub use writer::Settings;
