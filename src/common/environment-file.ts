/** The last value of a variable in a shell script, a systemd environment file or libvirt.conf. Pure. */
export function variableOf(text: string | undefined, name: string): string | undefined {
  const pattern = new RegExp(`^[ \\t]*${name}[ \\t]*=[ \\t]*(?:"([^"]*)"|'([^']*)'|(\\S*))`, 'gm');
  const [, double, single, bare] = [...(text ?? '').matchAll(pattern)].at(-1) ?? [];
  return double ?? single ?? bare;
}
