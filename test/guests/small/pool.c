#define _GNU_SOURCE
#include <netinet/in.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "load.h"
#include "pool.h"

enum { PORT = 7000, WRITERS_MAX = 64, PAGE_WORDS = PAGE_BYTES / 8, LINE_WORDS = 8, MIB_PAGES = 256, HOT_PAGES = 256 };
enum { SKEW_PERIOD = 10, SKEW_PARTS = 32 };
enum command { POOL, SCATTER, SKEW, SWEEP, MIX, TOUCH, WRITTEN, REST, VERIFY, COMMANDS };
static const char *const names[COMMANDS] = {
	"pool", "scatter", "skew", "sweep", "mix", "touch", "written", "rest", "verify"
};

/* Each writer has its own pages and its own part of the checksum, so writers need no lock. */
static struct writer {
	_Alignas(64) pthread_t thread;
	uint64_t random, checksum;
	size_t first_page, pages, swept;
	atomic_long written;
} writers[WRITERS_MAX];

static uint64_t *pool;
static long pool_mib, steps;
static enum command pattern;
static int running;
static atomic_int stopping;

/* A linear congruential generator. Its low bits are weak, so the result mixes the high bits into them. */
static inline uint64_t next(uint64_t *state)
{
	*state = *state * 6364136223846793005 + 1;
	return *state ^ *state >> 32;
}

/* The weight makes the checksum detect a page at the wrong address. */
static inline uint64_t weighted(uint64_t sum, size_t page)
{
	return sum * (2 * page + 1);
}

static inline void change_word(struct writer *w, size_t page)
{
	uint64_t difference = next(&w->random);

	pool[page * PAGE_WORDS + difference % PAGE_WORDS] += difference;
	w->checksum += weighted(difference, page);
}

/* Leaves half of each cache line zero, so a page compresses to about half. TCG emulates vector instructions slowly. */
__attribute__((optimize("no-tree-vectorize"))) static void change_page(struct writer *w, size_t page)
{
	uint64_t *line = pool + page * PAGE_WORDS, *end = line + PAGE_WORDS, random = w->random, sum = 0;

	for (; line < end; line += LINE_WORDS) {
		uint64_t a = next(&random), b = a * a, c = a * b, d = a * c;

		line[0] += a;
		line[1] += b;
		line[2] += c;
		line[3] += d;
		sum += a + b + c + d;
	}
	w->random = random;
	w->checksum += weighted(sum, page);
}

/* Returns the number of pages among which a scattered write chooses. */
static inline size_t reach(const struct writer *w, long count)
{
	if (pattern == MIX && count % 3 == 2 && w->pages > HOT_PAGES)
		return HOT_PAGES;
	if (pattern == SKEW && count % SKEW_PERIOD != 0 && w->pages > SKEW_PARTS)
		return w->pages / SKEW_PARTS;
	return w->pages;
}

static void *write_until_stopped(void *writer)
{
	struct writer *w = writer;

	/* The guest's scheduler must not add to the reply times of the service. */
	sched_setscheduler(0, SCHED_IDLE, &(struct sched_param){ 0 });
	for (long count = w->written; !stopping; atomic_store_explicit(&w->written, ++count, memory_order_relaxed)) {
		int is_swept = pattern == SWEEP || (pattern == MIX && count % 3 == 1);
		uint64_t random = w->random;

		for (long left = steps; left > 0; left--)
			next(&random);
		w->random = random;
		if (is_swept)
			change_page(w, w->first_page + w->swept++ % w->pages);
		else
			change_word(w, w->first_page + next(&w->random) % reach(w, count));
	}
	return NULL;
}

static int start(size_t pages)
{
	cpu_set_t cpus;
	int count;

	if (sched_getaffinity(0, sizeof cpus, &cpus))
		return -1;
	count = CPU_COUNT(&cpus) < WRITERS_MAX ? CPU_COUNT(&cpus) : WRITERS_MAX;
	for (; running < count; running++) {
		struct writer *w = &writers[running];

		w->pages = pages / (size_t)count;
		w->first_page = (size_t)running * w->pages;
		w->random += (uint64_t)running;
		if (pthread_create(&w->thread, NULL, write_until_stopped, w))
			return -1;
	}
	return 0;
}

static void stop(void)
{
	stopping = 1;
	while (running)
		pthread_join(writers[--running].thread, NULL);
	stopping = 0;
}

static void touch(size_t pages, long count)
{
	/* A prime stride visits every page before it repeats one. */
	const size_t stride = 2654435761;
	size_t page = next(&writers->random) % pages;

	writers->written += count;
	for (; count > 0; count--, page = (page + stride) % pages)
		change_word(writers, page);
}

static int is_intact(void)
{
	uint64_t checksum = 0;

	for (size_t word = 0; word < (size_t)pool_mib * MIB_PAGES * PAGE_WORDS; word++)
		checksum += weighted(pool[word], word / PAGE_WORDS);
	for (int i = 0; i < WRITERS_MAX; i++)
		checksum -= writers[i].checksum;
	return checksum == 0;
}

static void *serve_datagrams(void *descriptor)
{
	for (;;) {
		char line[64] = "", reply[64];
		struct sockaddr_in client;
		socklen_t bytes = sizeof client;

		if (recvfrom(*(int *)descriptor, line, sizeof line - 1, 0, &client, &bytes) > 0)
			sendto(*(int *)descriptor, reply, pool_answer(line, reply, sizeof reply), 0, &client, bytes);
	}
	return NULL;
}

static long allocate(long mib)
{
	static int descriptor;
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(PORT) };
	pthread_t server;

	if (pool_mib)
		return mib == pool_mib ? mib : -1;
	pool = mmap(NULL, (size_t)mib << 20, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	if (pool == MAP_FAILED)
		return -1;
	madvise(pool, (size_t)mib << 20, MADV_HUGEPAGE);
	for (size_t page = 0; page < (size_t)mib * MIB_PAGES; page++) {
		/* If the first access were a read, the kernel would map its zero page and then split the huge page. */
		*(volatile uint64_t *)&pool[page * PAGE_WORDS] = 0;
		change_page(writers, page);
	}
	descriptor = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (bind(descriptor, &address, sizeof address) || pthread_create(&server, NULL, serve_datagrams, &descriptor))
		return -1;
	return pool_mib = mib;
}

static long execute(enum command command, long mib, long number)
{
	long written = 0;

	if (command != WRITTEN)
		stop();
	if (command == POOL)
		return allocate(mib);
	if (command == VERIFY)
		return pool_mib ? is_intact() : -1;
	if (command != WRITTEN && command != REST) {
		if (mib < 1 || mib > pool_mib || number < 0)
			return -1;
		pattern = command;
		steps = number;
		if (command == TOUCH)
			touch((size_t)mib * MIB_PAGES, number);
		else if (start((size_t)mib * MIB_PAGES))
			return -1;
	}
	for (int i = 0; i < WRITERS_MAX; i++)
		written += writers[i].written;
	return written;
}

size_t pool_answer(const char *line, char *reply, size_t reply_bytes)
{
	static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
	size_t word_bytes = strcspn(line, " \n");

	for (enum command command = 0; command < COMMANDS; command++) {
		long mib = 0, number = 0;

		if (strncmp(line, names[command], word_bytes) || names[command][word_bytes])
			continue;
		sscanf(line + word_bytes, "%ld %ld", &mib, &number);
		pthread_mutex_lock(&lock);
		number = execute(command, mib, number);
		pthread_mutex_unlock(&lock);
		return (size_t)snprintf(reply, reply_bytes, "%s %ld\n", names[command], number);
	}
	return 0;
}
