// The parts of npm run bench -- --outage. Pure.

export const PARTS = [
  'outage-secondary',
  'outage-primary',
  'outage-busy',
  'outage-hang',
  'outage-large',
  'outage-shared',
  'outage-sync-link',
  'outage-fast',
  'outage-ten-vms',
  'outage-saturation',
] as const;
export type Part = (typeof PARTS)[number];

/** `--only` restricts the parts and the layouts independently. `group` is the list to which `name` belongs. */
export function selects(
  { only, skip }: { readonly only: readonly string[]; readonly skip: readonly string[] },
  name: string,
  group: readonly string[] = PARTS,
): boolean {
  return !skip.includes(name) && (only.includes(name) || !only.some((one) => group.includes(one)));
}
