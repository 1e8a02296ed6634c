import { parameterList } from './parameters.js';

interface ActionAdvice {
  readonly name: string;
  readonly timeout: string;
  readonly interval?: string;
  readonly role?: 'Promoted' | 'Unpromoted';
  /** OCF_CHECK_LEVEL. Defaults to 0 for a monitor. */
  readonly depth?: string;
  /** The recommended on-fail, if it differs from Pacemaker's default. */
  readonly on_fail?: 'demote';
}

/**
 * pcs copies these operations into a new resource, except for on-fail, which metadata cannot express. Start never waits for a sync,
 * but demote may have to finish one. Pacemaker requires a different interval for each monitor.
 *
 * By default, Pacemaker restarts a failed instance before it promotes any instance. on-fail=demote skips the restart. That speeds up
 * failover from a hung primary, and keeps the replica after a failed promote. The level 20 monitor needs the restart.
 */
export const advice: readonly ActionAdvice[] = [
  { name: 'start', timeout: '90s' },
  { name: 'stop', timeout: '120s' },
  { name: 'promote', timeout: '120s', on_fail: 'demote' },
  { name: 'demote', timeout: '120s' },
  { name: 'monitor', timeout: '20s', interval: '10s', role: 'Unpromoted' },
  { name: 'monitor', timeout: '20s', interval: '5s', role: 'Promoted', on_fail: 'demote' },
  { name: 'monitor', timeout: '30s', interval: '31s', role: 'Promoted', depth: '20' },
  { name: 'reload-agent', timeout: '120s' },
  { name: 'notify', timeout: '10s' },
  { name: 'meta-data', timeout: '5s' },
  { name: 'validate-all', timeout: '20s' },
];

export const longDescription = `Runs a virtual machine on the promoted node and replicates it continuously to another node.
Guest output is held until the replica has the state that produced it. If the promoted node fails, Pacemaker fences it and
promotes the replica. The guest keeps its TCP connections. The resource must be a promotable clone, and fencing must be enabled.`;

function escape(text: string): string {
  return text
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('"', '&quot;');
}

function attributes(pairs: Readonly<Record<string, string | undefined>>): string {
  return Object.entries(pairs)
    .map(([name, value]) => (value === undefined ? '' : ` ${name}="${escape(value)}"`))
    .join('');
}

/** Joins the lines of a description and escapes it. */
function sentence(text: string): string {
  return escape(text.replaceAll('\n', ' '));
}

/** Every parameter is reloadable. Pacemaker would restart the resource, and so reboot the guest, for any other. */
function parameterXml([name, one]: (typeof parameterList)[number]): string {
  const { kind, fallback, short, long } = one;
  const flags = { name, required: '0', reloadable: '1' };
  const content = { type: kind.type, default: fallback === '' ? undefined : fallback };
  return `    <parameter${attributes(flags)}>
      <longdesc lang="en">${sentence(long)}</longdesc>
      <shortdesc lang="en">${sentence(short)}</shortdesc>
      <content${attributes(content)}/>
    </parameter>`;
}

function actionXml({ name, timeout, interval, role, depth }: ActionAdvice): string {
  const level = depth ?? (name === 'monitor' ? '0' : undefined);
  return `    <action${attributes({ name, timeout, interval, depth: level, role })}/>`;
}

/**
 * The OCF 1.1 metadata. It has no encoding declaration, because crmsh rejects one. ocf-tester requires the DTD, which
 * packaging/install.sh installs.
 */
export function metadataXml(version: string): string {
  return `<?xml version="1.0"?>
<!DOCTYPE resource-agent SYSTEM "/usr/lib/kemari/resource-agent.dtd">
<resource-agent${attributes({ name: 'vm', version })}>
  <version>1.1</version>
  <longdesc lang="en">${escape(longDescription)}</longdesc>
  <shortdesc lang="en">Virtual machine that survives the failure of its host</shortdesc>
  <parameters>
${parameterList.map(parameterXml).join('\n')}
  </parameters>
  <actions>
${advice.map(actionXml).join('\n')}
  </actions>
</resource-agent>
`;
}
