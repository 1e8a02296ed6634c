//! Fuzzes the parser for JSON requests on the control socket.

use kemari_engine::control::messages::Request;

/// A valid request must round-trip. An invalid request must produce an error message.
pub fn run(data: &[u8]) {
    match Request::parse(data) {
        Ok(request) => {
            let again = serde_json::to_vec(&request).expect("a request is JSON");
            assert!(Request::parse(&again).expect("the encoder's output decodes") == request);
        }
        Err(refused) => assert!(!refused.message.is_empty()),
    }
}

/// The golden samples, which the supervisor's tests read too.
pub fn seeds() -> Vec<Vec<u8>> {
    let text = include_str!("../../../test/contract/control/requests.json");
    let samples: Vec<serde_json::Value> =
        serde_json::from_str(text).expect("parse the golden file");
    samples
        .iter()
        .map(|sample| sample.to_string().into_bytes())
        .collect()
}
