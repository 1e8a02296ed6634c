//! For protect=false, the primary requests the outdating before it closes the sync link.

use crate::clusters::{assert_safe, assert_service, in_order};
use crate::model::Event;

#[test]
fn early_request_preserves_safety_and_service() {
    for events in [
        &[Event::EarlyRequest, Event::SyncLink],
        &[Event::EarlyRequest, Event::BothLinks],
        &[Event::EarlyRequest, Event::Node],
        &[Event::EarlyRequest, Event::Engine],
        &[Event::EarlyRequest, Event::SwitchOver],
    ] {
        assert_safe(in_order(events, &[]));
        assert_service(&in_order(events, &[]));
    }
}
