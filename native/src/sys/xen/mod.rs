//! Xen's control interfaces, through a library that is loaded at run time. The engine itself links to no Xen library.

mod connection;
mod domain;
mod library;
mod mapping;

pub use self::connection::{Connection, HostInfo};
pub use self::domain::{Domain, DomainState, LogRead, Shutdown};
pub use self::library::{FEATURE_WORDS_MAX, Library};
pub use self::mapping::Mapping;
