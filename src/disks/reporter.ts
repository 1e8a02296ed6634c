/** Receives the messages of a long command. */
export interface Reporter {
  progress(activity: string, done_bytes: number, total_bytes: number): void;
  warn(message: string): void;
}
