/* An LD_PRELOAD library that adds 5 ms to each fdatasync(2), like a disk without a write cache. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

enum { DELAY_US = 5000 };

int fdatasync(int descriptor)
{
	usleep(DELAY_US);
	return (int)syscall(SYS_fdatasync, descriptor);
}
