//! One fuzz target for each parser of external input, seeded with valid messages.
//!
//! A target may reject its input. It must not panic, overflow, or use unbounded memory or time.

mod bridge;
mod changes;
mod compare;
mod control;
mod definition;
mod frames;
mod greeting;
mod identity;
mod ingress_buffer;
mod key;
mod link;
mod nbd;
mod opening;
mod packed;
mod ports;
mod primary;
mod qmp;
mod references;
mod secondary;
mod secure;
mod spec;
mod tables;

/// A fuzz target and its seeds.
#[derive(Clone, Copy)]
pub struct Target {
    /// The name for `npm run fuzz -- --target`.
    pub name: &'static str,
    /// Runs one input.
    pub run: fn(&[u8]),
    /// Returns the seed corpus.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

impl Target {
    /// Looks up a target by name.
    pub fn by_name(name: &str) -> Option<Self> {
        TARGETS.into_iter().find(|target| target.name == name)
    }
}

macro_rules! target {
    ($name:literal, $module:ident) => {
        Target {
            name: $name,
            run: $module::run,
            seeds: $module::seeds,
        }
    };
}

/// All fuzz targets.
pub const TARGETS: [Target; 19] = [
    target!("frames", frames),
    target!("primary", primary),
    target!("link", link),
    target!("opening", opening),
    target!("secure", secure),
    target!("changes", changes),
    target!("packed", packed),
    target!("greeting", greeting),
    target!("control", control),
    target!("key", key),
    target!("nbd", nbd),
    target!("qmp", qmp),
    target!("identity", identity),
    target!("spec", spec),
    target!("definition", definition),
    target!("tables", tables),
    target!("bridge", bridge),
    target!("strays", ingress_buffer),
    target!("compare", compare),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_target_handles_complete_and_truncated_seeds() {
        for target in TARGETS {
            let seeds = (target.seeds)();
            assert!(!seeds.is_empty(), "{}", target.name);
            for seed in seeds {
                for length in [seed.len(), seed.len() / 2, seed.len().min(1), 0] {
                    (target.run)(&seed[..length]);
                }
            }
        }
    }
}
