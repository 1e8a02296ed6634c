// The engine opens every image with O_DIRECT, which some file systems lack.
import { constants, open } from 'node:fs/promises';
import { systemCodeOf } from '../common/error.js';

/** The rest of a sentence that begins with the path. */
export const NO_DIRECT_IO =
  'is on a file system without O_DIRECT: move it to one that supports O_DIRECT, such as ext4 or XFS';

/** Reads nothing. Returns false if the file cannot be opened for another reason. */
export async function lacksDirectIo(path: string): Promise<boolean> {
  try {
    // Without O_NONBLOCK, a FIFO would wait for a writer.
    const file = await open(path, constants.O_RDONLY | constants.O_DIRECT | constants.O_NONBLOCK);
    await file.close();
    return false;
  } catch (error) {
    return systemCodeOf(error) === 'EINVAL';
  }
}
