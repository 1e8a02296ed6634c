/* An LD_PRELOAD library that limits a process's direct writes to 125 MB/s while the first byte of the file SWITCH is '1'. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../load/clock.h"

enum { BYTES_PER_US = 125 };

static const volatile char *is_slow;

__attribute__((constructor)) static void map_switch(void)
{
	int file = open(SWITCH, O_RDONLY);

	if ((is_slow = mmap(NULL, 1, PROT_READ, MAP_SHARED, file, 0)) == MAP_FAILED)
		die(SWITCH);
	close(file);
}

/* Queues a write behind the earlier ones, and returns the time at which it ends. */
static long reserve_us(size_t bytes)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	static long idle_us;
	long now_us = clock_us(), end_us;

	pthread_mutex_lock(&lock);
	end_us = idle_us = (idle_us > now_us ? idle_us : now_us) + bytes / BYTES_PER_US;
	pthread_mutex_unlock(&lock);
	return end_us;
}

ssize_t pwrite64(int file, const void *data, size_t bytes, off64_t offset)
{
	long end_us = *is_slow == '1' && fcntl(file, F_GETFL) & O_DIRECT ? reserve_us(bytes) : 0;
	ssize_t written = syscall(SYS_pwrite64, file, data, bytes, offset);

	if (end_us)
		clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &(struct timespec){ end_us / 1000000, end_us % 1000000 * 1000 }, NULL);
	return written;
}
