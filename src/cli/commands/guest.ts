import type { Command } from './command.js';

const RESOURCE = { name: 'resource', required: true, summary: 'Resource whose guest runs on this node' };
const FAILURE = [1, 'The guest does not run on this node, or the command failed.'] as const;

/** Commands that act on the running guest. */
export const guestCommands: readonly Command[] = [
  {
    name: 'console',
    summary: 'Connect to the serial console',
    description:
      'Connect the terminal to the serial console of the guest. Press Ctrl-] to leave. A new session replaces the current one.',
    kind: 'operator',
    arguments: [RESOURCE],
    examples: [['kemari console vm1', 'Log in without the network']],
    codes: [[0, 'You left the session.'], FAILURE],
    run: async (env, given) =>
      (await import('../guest/console.js')).attachConsole(given.arguments[0] ?? '', env),
  },
  {
    name: 'reboot',
    summary: 'Shut the guest down and boot it again',
    description:
      'Ask the guest to shut down, and boot it again when it is off. The VM stays protected. The command does not wait for the guest.',
    kind: 'operator',
    arguments: [RESOURCE],
    options: [
      { name: 'mode', value: 'acpi|agent', summary: 'How to ask the guest; the default is shutdown_mode' },
    ],
    examples: [['kemari reboot vm1 --mode agent', 'Reboot through the QEMU guest agent']],
    codes: [[0, 'The request was sent to the guest.'], FAILURE],
    run: async (env, given) =>
      (await import('../guest/restart.js')).reboot(
        given.arguments[0] ?? '',
        given.options.get('mode')?.at(-1),
        env,
      ),
  },
  {
    name: 'reset',
    summary: 'Reset the guest without a shutdown',
    description: 'Press the reset button of the VM. The guest loses unsaved data. The VM stays protected.',
    kind: 'operator',
    arguments: [RESOURCE],
    examples: [['kemari reset vm1', 'Restart a guest that hangs or has panicked']],
    codes: [[0, 'The guest was reset.'], FAILURE],
    run: async (env, given) => (await import('../guest/restart.js')).reset(given.arguments[0] ?? '', env),
  },
];
