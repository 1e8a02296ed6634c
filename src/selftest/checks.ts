// The checks and the faults of `kemari selftest`. The engine has the same lists in native/src/selftest.

export const FAULTS = ['no-preload', 'missed-page', 'lost-interrupt', 'early-output', 'lost-write'] as const;
export type Fault = (typeof FAULTS)[number];

const REPORT = 'report the output of kemari selftest --json';
const OTHER_QEMU = `install a QEMU from "Supported hosts" in docs/reference/hosts.md, and ${REPORT}`;
const OTHER_HOST = `return to a QEMU and a kernel that have passed, and ${REPORT}`;
const OTHER_TRACKER = `run kemari selftest --tracker compare; if that passes, set the parameter tracker=compare and ${REPORT}`;

/** In the order of the output. The ids are part of `--json`. */
export const CHECKS = {
  start: {
    title: 'QEMU starts the machine',
    remedy: 'correct what the error names, in the domain XML or on this host',
  },
  preload: {
    title: 'QEMU loads the preload library',
    remedy: 'reinstall Kemari, and use a QEMU that meets the "Requirements" in docs/internals/qemu.md',
  },
  tracker: { title: 'QEMU may open userfaultfds for dirty-page tracking', remedy: OTHER_TRACKER },
  privileges: {
    title: 'QEMU works without its privileges',
    remedy: 'allow CAP_SETUID, CAP_SETGID and CAP_SYS_CHROOT, and check the audit log for denials',
  },
  qmp: { title: 'QEMU stops, saves and resumes over a socket pair', remedy: OTHER_QEMU },
  tap: { title: 'QEMU uses sockets as TAP devices', remedy: OTHER_QEMU },
  'inbound-packet': { title: 'a pause keeps an inbound packet', remedy: OTHER_QEMU },
  'video-memory': { title: 'QEMU shares its video memory', remedy: OTHER_QEMU },
  clocks: { title: "the guest's clocks recover each pause", remedy: OTHER_QEMU },
  'kvm-timers': {
    title: 'kvmclock and the PIT keep running, and the guest learns of a long pause',
    remedy: OTHER_HOST,
  },
  'coalesced-io': { title: 'KVM queues no device write', remedy: OTHER_HOST },
  'vcpu-state': { title: 'each save stops, reads and resumes every vCPU', remedy: OTHER_HOST },
  'init-signal': { title: 'a checkpoint keeps an INIT and its SIPI', remedy: OTHER_HOST },
  tsc: { title: 'a load advances the TSC', remedy: OTHER_HOST },
  ram: { title: "every checkpoint equals the guest's RAM", remedy: OTHER_TRACKER },
  load: { title: 'every checkpoint loads', remedy: OTHER_HOST },
  interrupts: { title: 'no checkpoint loses an interrupt', remedy: OTHER_HOST },
  'kvm-state': {
    title: "a load restores KVM's registers",
    remedy: `test a move of each guest that may use such a register, and ${REPORT}`,
  },
  protection: {
    title: 'two engines protect the guest',
    remedy: `correct what the error names, or ${REPORT}`,
  },
  'output-commit': {
    title: 'no reply and no disk write precedes its ack',
    remedy: `protect no VM on this host, and ${REPORT}`,
  },
  resync: { title: 'a stalled secondary gets only the changed pages', remedy: OTHER_TRACKER },
  scrub: { title: 'the scrub finds no wrong page in a replica', remedy: OTHER_TRACKER },
  switchover: { title: "a switchover moves all of the guest's RAM", remedy: OTHER_TRACKER },
  failover: { title: 'the guest continues after each kill of the primary', remedy: OTHER_HOST },
  disk: {
    title: 'the disk has exactly the writes that the guest has made',
    remedy: `run the test again with TMPDIR on another file system; if it fails again, ${REPORT}`,
  },
} as const;
export type CheckId = keyof typeof CHECKS;
