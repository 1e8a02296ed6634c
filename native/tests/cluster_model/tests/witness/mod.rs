//! Tests of the witness model.

mod deep;
mod guards;
mod invariants;
mod journal;
mod pairs;
