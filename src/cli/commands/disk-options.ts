// The options that several disk commands have.

export const rate = {
  name: 'rate',
  value: 'MIB',
  summary: 'Read at most this many MiB/s (default: no limit)',
} as const;
export const ifPrimary = {
  name: 'if-primary',
  summary: 'Do nothing, and exit with 0, if another node runs the guest',
} as const;
export const json = { name: 'json', summary: 'Print one JSON object' } as const;
