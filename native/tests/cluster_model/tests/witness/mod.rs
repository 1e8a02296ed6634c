//! Tests of the witness model.

mod deep;
mod guards;
mod invariants;
mod pairs;
