/*
 * Offsets a test node's wall clock by the signed number of seconds in /run/clock. Other clocks are unaffected.
 * /etc/ld.so.preload loads this library into every process. A timed wait keeps its original duration if the offset
 * changes, because the kernel clock does not change.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const char *off_by = "0";
static int (*machine)(clockid_t, struct timespec *);
static int (*wait_until)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *);

__attribute__((constructor)) static void find(void)
{
	machine = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
	/* An unversioned lookup returns the ABI from before glibc 2.3.2. */
	wait_until = (int (*)(pthread_cond_t *, pthread_mutex_t *, const struct timespec *))dlvsym(
		RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
	int file = open("/run/clock", O_RDONLY | O_CLOEXEC);
	if (file < 0)
		return;
	/* The rest of the page is zero-filled, which terminates the string. */
	void *page = mmap(NULL, 4096, PROT_READ, MAP_SHARED, file, 0);
	if (page != MAP_FAILED)
		off_by = page;
	close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
	/* Other libraries may call this before our constructor has run. */
	int failed = machine ? machine(clock, now) : (int)syscall(SYS_clock_gettime, clock, now);
	if (!failed && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE || clock == CLOCK_TAI))
		now->tv_sec += atol(off_by);
	return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
	struct timespec precise;
	(void)zone;
	if (clock_gettime(CLOCK_REALTIME, &precise))
		return -1;
	now->tv_sec = precise.tv_sec;
	now->tv_usec = precise.tv_nsec / 1000;
	return 0;
}

time_t time(time_t *also)
{
	struct timespec now;
	if (clock_gettime(CLOCK_REALTIME_COARSE, &now))
		return -1;
	if (also)
		*also = now.tv_sec;
	return now.tv_sec;
}

int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
			   const struct timespec *restrict deadline)
{
	struct timespec until = *deadline;
	/* Smaller deadlines refer to the monotonic clock. */
	if (until.tv_sec > 1000000000)
		until.tv_sec -= atol(off_by);
	return wait_until(condition, mutex, &until);
}
