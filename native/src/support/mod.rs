//! Small types that the other modules share. They know nothing of the roles, the guest or the link.

pub mod alive;
pub mod clock;
pub(crate) mod deadline;
pub(crate) mod fault;
pub mod interfaces;
pub(crate) mod log_budget;
pub mod page_set;
pub mod report;
pub(crate) mod rotating_log;
pub(crate) mod unix_listener;
pub mod wake;
