// The command lines that `commands.ts` times.
import { domainPath } from '../../lab/kemari/domain.js';

export const BACKUPS = '/srv/backups';
/** libvirt's definition of vm1. */
export const DEFINITION = '/srv/vm1.xml';
/** A domain that libvirt has, and that Kemari does not run. */
export const SPARE_VM = 99;

export interface CommandLine {
  /** The arguments of `kemari`, as a shell line. */
  readonly line: string;
  /** Whether the command also runs with `--json`. */
  readonly has_json: boolean;
  /** The exit codes of a command that has done its work. */
  readonly exit_codes: readonly number[];
}

const text = (line: string, exit_codes = [0]): CommandLine => ({ line, has_json: false, exit_codes });
const both = (line: string, exit_codes = [0]): CommandLine => ({ line, has_json: true, exit_codes });

/** These need a protected vm1. The checks precede the commands that add backups. */
export const WHILE_RUNNING: readonly CommandLine[] = [
  both('status'),
  both('status vm1'),
  text('status --check'),
  both('history'),
  both('history vm1'),
  text('metrics'),
  // The test nodes have findings.
  both('doctor', [0, 1]),
  both('tune'),
  text('fence-peer vm1 --dry-run', [5]),
  both(`check-config ${domainPath('vm1')}`),
  text(`import ${DEFINITION} /srv/imported.xml --force`),
  both('keygen /srv/spare.key --force'),
  both(`adopt vm${SPARE_VM} --dry-run`),
  both(`release vm1 --dry-run --definition ${DEFINITION}`),
  both('verify vm1'),
  both('verify vm1 --memory'),
  both(`check-backup ${BACKUPS}/vm1/1`),
  both(`check-backup --all ${BACKUPS}`),
  both(`backup vm1 ${BACKUPS}/vm1/"$(date +%s%N)" --incremental`),
  both(`backup --all ${BACKUPS} --keep 14`),
];

/** These need a disabled vm1. */
export const WHILE_STOPPED: readonly CommandLine[] = [
  both(`restore vm1 ${BACKUPS}/vm1/1`),
  both('force-boot vm1 --dry-run'),
];

/** These change the running guest, so they come last. */
export const CHANGES: readonly CommandLine[] = [text('resize vm1 vda +1M'), text('reset vm1')];

/** Each run moves the guest to the other node. */
export const DRILL = both('drill vm1 --yes');
