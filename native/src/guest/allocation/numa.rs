//! Sets the NUMA policy of an allocation. A failure is only logged. The hosts may have different NUMA nodes, and that must not
//! prevent a replica.

use super::STEP_BYTES;
use crate::spec::{NumaMode, NumaTuning};
use crate::sys::memory::MemoryFile;
use crate::sys::memory_policy;

/// `MPOL_PREFERRED_MANY` of linux/mempolicy.h (Linux 5.15).
const MPOL_PREFERRED_MANY: libc::c_int = 5;

/// Gives `file` an explicit policy that allocates as the default one does. Automatic NUMA balancing skips such a file
/// (`vma_policy_mof`, mm/mempolicy.c). Its scans would unmap guest RAM from KVM, whose dirty log then counts reads as writes.
pub(super) fn prevent_balancing(file: &MemoryFile) {
    // A kernel without NUMA support refuses the call, and has no balancing either.
    let _ = memory_policy::set(file, libc::MPOL_LOCAL, &[]);
}

/// The policy of a memory file during its allocation.
pub(super) struct Placement<'a> {
    file: &'a MemoryFile,
    nodes: &'a [u16],
    is_strict: bool,
}

impl<'a> Placement<'a> {
    /// Sets the policy of `file`, which has no pages yet.
    pub(super) fn apply(file: &'a MemoryFile, NumaTuning { mode, nodes }: &'a NumaTuning) -> Self {
        let mut placement = Self {
            file,
            nodes,
            is_strict: false,
        };
        placement.set(*mode);
        placement
    }

    /// Relaxes a strict policy if its nodes lack the memory for another step. The kernel would otherwise run its OOM killer.
    pub(super) fn check(&mut self, available_bytes: impl FnOnce(&[u16]) -> u64) {
        if self.is_strict && available_bytes(self.nodes) < STEP_BYTES as u64 {
            tracing::warn!(
                nodes = ?self.nodes,
                "the NUMA nodes of <numatune> are full, so part of guest RAM uses other nodes; free memory there or list more nodes"
            );
            self.set(NumaMode::Preferred);
        }
    }

    fn set(&mut self, mode: NumaMode) {
        let set = |policy| memory_policy::set(self.file, policy, self.nodes);
        let result = match mode {
            NumaMode::Strict => set(libc::MPOL_BIND),
            // An older kernel can prefer only the first node.
            NumaMode::Preferred => set(MPOL_PREFERRED_MANY).or_else(|_| set(libc::MPOL_PREFERRED)),
            NumaMode::Interleave => set(libc::MPOL_INTERLEAVE),
        };
        self.is_strict = mode == NumaMode::Strict && result.is_ok();
        if let Err(error) = result {
            tracing::warn!(%error, nodes = ?self.nodes, "failed to apply <numatune>; check that this host has the listed NUMA nodes");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PAGE_BYTES;
    use crate::sys::memory::SharedMapping;

    /// The policy that a new mapping of `file` has.
    fn policy_of(file: &MemoryFile) -> String {
        let mapping = SharedMapping::new(file).expect("map");
        let maps = std::fs::read_to_string("/proc/self/numa_maps").expect("a kernel with NUMA");
        let start = format!("{:x} ", mapping.address());
        let line = maps.lines().find_map(|line| line.strip_prefix(&start));
        let (policy, _) = line.and_then(|it| it.split_once(" file=")).expect("listed");
        policy.to_owned()
    }

    #[test]
    fn file_keeps_its_policy_unless_a_strict_one_lacks_memory() {
        for (mode, node, available_bytes, expected) in [
            (NumaMode::Strict, 0, STEP_BYTES, "bind:0"),
            (NumaMode::Strict, 0, STEP_BYTES - 1, "prefer"),
            (NumaMode::Preferred, 0, 0, "prefer"),
            (NumaMode::Interleave, 0, 0, "interleave:0"),
            (NumaMode::Strict, 1023, 0, "default"),
        ] {
            let file = MemoryFile::create("placed", PAGE_BYTES).expect("memfd");
            let nodes = vec![node];
            Placement::apply(&file, &NumaTuning { mode, nodes }).check(|_| available_bytes as u64);
            let policy = policy_of(&file);
            assert!(policy.starts_with(expected), "{mode:?}: {policy}");
        }
    }
}
