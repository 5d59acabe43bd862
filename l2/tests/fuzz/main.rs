//! Any frames from the network: nothing panics, only requests for announced addresses are answered, and no frame
//! leads to more than a few.

#[cfg(test)]
mod announcer;
#[cfg(test)]
mod corpus;
