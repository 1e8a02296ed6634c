//! A connection reset directly after a complete transaction.

use crate::common::client::Traffic;
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::in_guest_lab;
use crate::common::proxy::{Fault, Proxy};
use rustix::process::Signal;
use serde_json::json;

#[test]
fn complete_transaction_is_applied_even_if_its_ack_cannot_be_sent() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let second = Engine::start(&spec(lab, 2));
        let mut long_timeout = proxied_spec(lab, 1);
        // The primary must not time out before the transaction arrives.
        long_timeout["limits"]["ack_timeout_ms"] = json!(60_000);
        let first = Engine::start(&long_timeout);
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(50);

        // Reset the connection while the complete transaction is in the secondary's receive queue.
        proxy.schedule_fault(2, usize::MAX, Fault::Reset);
        let whole = proxy.wait_trapped();
        second.wait_status("the previous epoch is applied", |status| {
            status["epoch"] == whole - 1
        });
        second.suspend();
        proxy.inject_fault();
        first.kill();
        second.signal(Signal::CONT);

        let status = second.wait_status("the link is lost", |status| {
            status["peer"]["connected"] == false
        });
        println!("{}", status["last_error"]);
        assert_eq!(
            (&status["state"], &status["epoch"]),
            (&json!("in-sync"), &json!(whole))
        );
        second.promote("hot", 2).expect("promote");
        traffic.wait_progress(50);
        traffic.finish();
        second.stop();
    });
}
