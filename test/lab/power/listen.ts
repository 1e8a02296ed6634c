// Watches the LAN bridge's forwarding database to find which node sends each guest's packets.
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';

/** Guest MAC addresses use libvirt's prefix. */
const LEARNED = /^(52:54:00:[0-9a-f:]+) dev (\w+)-lan /;

/** Invokes the callback whenever a guest's MAC address moves to another node. */
export function listen(onMove: (guest: string, node: string) => void): void {
  const monitor = spawn('bridge', ['monitor', 'fdb'], { stdio: ['ignore', 'pipe', 'inherit'] });
  createInterface({ input: monitor.stdout }).on('line', (line) => {
    const [, guest, node] = LEARNED.exec(line) ?? [];
    if (guest !== undefined && node !== undefined) onMove(guest, node);
  });
}
