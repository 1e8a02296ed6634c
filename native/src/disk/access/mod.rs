//! Read access to the disks of a running engine, for `kemari backup` and `kemari verify`.

mod digest;
pub(super) mod mirror;
pub mod protocol;
pub(super) mod server;
mod session;
#[cfg(test)]
mod tests;
