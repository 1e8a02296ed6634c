// Lets root log in from each test node to the others with ssh.
import type { Lab } from './lab.js';

const KEY = '/srv/id_ed25519';

/** The nodes share /root with the machine that runs the test, so root gets another home. */
const START_SSHD = String.raw`sed -i -E 's#^(root(:[^:]*){4}):[^:]*#\1:/var/home#' /etc/passwd
install -d -m 700 /var/home /var/home/.ssh
install -m 600 ${KEY} /var/home/.ssh/
install -m 600 ${KEY}.pub /var/home/.ssh/authorized_keys
printf '%s\n' 'StrictHostKeyChecking accept-new' 'BatchMode yes' 'LogLevel ERROR' >/var/home/.ssh/config
mkdir -p /run/sshd
/usr/sbin/sshd -f /dev/null -h ${KEY} -o PasswordAuthentication=no`;

/** The daemon of a node ends when that node loses power. */
export async function startSshd(lab: Lab): Promise<void> {
  await lab.node('n1').run(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', KEY]);
  for (const node of lab.nodes) await lab.node(node).run(['bash', '-ec', START_SSHD]);
}
