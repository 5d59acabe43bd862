//! A few events of `make compare`.

mod with_kubernetes;
