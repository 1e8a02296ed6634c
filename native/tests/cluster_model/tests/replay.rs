//! Keeps the case files equal to the model's decisions. `test/fencing/model-cases.test.ts` replays the files through
//! `src/fencing`, so a rule that changes on one side only fails one of the two tests.

use std::path::Path;
use std::{env, fs};

use crate::model::CaseLog;
use crate::searches;

const UPDATE: &str =
    "KEMARI_UPDATE_CASES=1 cargo test --locked --workspace --test cluster_model replay::";

#[test]
fn case_files_match_the_model() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../test/contract/fencing");
    for (name, text) in CaseLog::files(searches::ALL.iter().map(|findings| findings.cases)) {
        let path = directory.join(name);
        if env::var_os("KEMARI_UPDATE_CASES").is_some() {
            fs::write(&path, &text).expect("the case file should be writable");
        }
        let stored = fs::read_to_string(&path).expect("the case file should be readable");
        assert!(
            stored == text,
            "test/contract/fencing/{name} differs from the model's decisions; to update it, run in native/: {UPDATE}"
        );
    }
}
