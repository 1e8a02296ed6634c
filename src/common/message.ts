/** A control socket message with an unvalidated payload. */
export type Message = Readonly<Record<string, unknown>>;

/** @returns the message, or undefined when the line is not a JSON object. */
export function parseLine(line: string): Message | undefined {
  try {
    const value: unknown = JSON.parse(line);
    return typeof value === 'object' && value !== null && !Array.isArray(value)
      ? (value as Message)
      : undefined;
  } catch {
    return undefined;
  }
}
