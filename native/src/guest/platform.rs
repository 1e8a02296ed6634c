//! Host facilities for running a guest.

use std::sync::Arc;

use crate::disk::Bitmap;
use crate::guest::accel::{self, Accel};
use crate::guest::dirty::choice::{self, Kind};
use crate::spec::Spec;
use crate::support::alive::Alive;
use crate::support::wake::Wake;

/// Chosen once, when the engine starts.
#[derive(Debug, Clone)]
pub struct Platform {
    /// The QEMU accelerator.
    pub accel: accel::Choice,
    /// The dirty-page tracker.
    pub tracker: choice::Choice,
    /// One entry per guest disk: its dirty bitmap, if the disk is replicated.
    pub marks: Vec<Option<Arc<Bitmap>>>,
    /// The heartbeat of the thread that waits for QEMU.
    pub alive: Alive,
}

impl Platform {
    /// Creates a platform with the given accelerator and tracker, without probing the host.
    pub fn of(accel: Accel, kind: Kind) -> Self {
        Self {
            accel: accel::Choice {
                accel,
                reason: None,
            },
            tracker: choice::Choice { kind, reason: None },
            marks: Vec::new(),
            alive: Alive::default(),
        }
    }
}

/// What every VM needs for its start.
#[derive(Debug)]
pub struct Launch<'a> {
    /// The machine and its resources.
    pub spec: &'a Spec,
    /// What this host provides for `spec`.
    pub platform: Platform,
    /// Signalled by disk events.
    pub wake: Wake,
}
