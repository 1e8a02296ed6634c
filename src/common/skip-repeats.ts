/** Returns a function that passes a message on, unless it repeats the previous one. */
export function skipRepeats(write: (message: string) => void): (message: string) => void {
  let last: string | undefined;
  return (message) => {
    if (message !== last) write(message);
    last = message;
  };
}
