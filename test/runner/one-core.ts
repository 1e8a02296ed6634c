// The Vitest files that use one core. Each runs as a stage of its own, beside another one-core stage.
//
// Such a file runs one host VM at a time. The suite `intel` is not listed, because it runs two emulators at once.

/** These files write `dist/*.deb` or `cache/packages/host-vm-qemu`, so they must not overlap each other. */
export const PACKAGE_WRITERS: readonly string[] = [
  'test/scenarios/backports/kvm.test.ts',
  'test/scenarios/selftest/hosts.test.ts',
  'test/scenarios/xen/power-cut.test.ts',
];

export const ONE_CORE_FILES: readonly string[] = [
  ...PACKAGE_WRITERS,
  'test/scenarios/apparmor/swtpm.test.ts',
  'test/scenarios/kvm-cluster/power-cut.test.ts',
  'test/scenarios/nfs-cluster/power-cut.test.ts',
  'test/scenarios/nfs/stale-lock.test.ts',
  'test/scenarios/systemd/stop-hook.test.ts',
  'test/scenarios/systemd/systemd.test.ts',
  'test/scenarios/systemd/witness.test.ts',
];
