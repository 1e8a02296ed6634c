//! Adopts the running guest's definition if the local machine differs from it. That needs a new QEMU, so a secondary adopts
//! a definition only while it has no usable replica.

use super::{Engine, Ports};
use crate::role::admission::Admission;
use crate::role::refusals::Refusals;
use crate::role::{Adoption, PeerCaller};
use crate::wire::{Fingerprint, RefuseCode};

/// Handles a primary whose machine differs from the local one. Returns the connection if QEMU must restart first.
pub fn handle_mismatch<P: Ports>(
    engine: &Engine<P>,
    own: &Fingerprint,
    refusals: &mut Refusals,
    caller: PeerCaller<P>,
    admission: Admission,
    mut message: String,
) -> Option<PeerCaller<P>> {
    let adoption = match admission {
        Admission::Continue => Adoption::Unchanged(caller, None),
        Admission::Fresh | Admission::Discard => engine.ports.adopt_definition(caller, own),
    };
    match adoption {
        Adoption::Fetching => None,
        Adoption::Restart(caller) => Some(caller),
        Adoption::Unchanged(caller, failure) => {
            if let Some(failure) = failure {
                let node = &engine.spec.node;
                message = format!(
                    "{node} cannot use the running guest's definition: {failure}; {message}"
                );
            }
            let theirs = &caller.hello.fingerprint;
            let code = if !own.has_same_storage(theirs) {
                RefuseCode::Storage
            } else if let Some(index) = own.differing_medium(theirs) {
                if let Some(drive) = engine.spec.machine.cdroms.get(index) {
                    message = format!("the image in drive {} differs: {message}", drive.name);
                }
                RefuseCode::Medium
            } else if own.differs_beyond_cpu(theirs) {
                RefuseCode::Fingerprint
            } else {
                // With equal fingerprints, the hosts' CPUs differ, for example in the frequency of the TSC.
                RefuseCode::Cpu
            };
            refusals.refuse(engine, caller, code, message);
            None
        }
    }
}
