//! Arbitrary datagrams: nothing panics, every decoded packet encodes the same way again, and no packet leads to more
//! than two.

#[cfg(test)]
mod packets;
