/** Formats Unix milliseconds as `2026-01-02 03:04:05Z`. */
export function formatTimestamp(moment: number): string {
  return new Date(moment).toISOString().replace('T', ' ').replace(/\.\d+/, '');
}
