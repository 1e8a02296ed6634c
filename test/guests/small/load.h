/* Memory and CPU load generators. */
#ifndef LOAD_H
#define LOAD_H

/* Sets the dirty rate. 0 stops the load. */
void dirty_set(long pages_per_second);
/* The rate, pages per second. */
long dirty_rate(void);
/* Writes the pages due since the last call. Catches up by at most one second. */
void dirty_some(void);
/* Dirties this many pages now. Wraps around after DIRTY_PAGES. */
void dirty_now(long pages);

/* Starts (1) or stops (0) a CPU-bound process. Returns the total number of completed rounds. */
unsigned long burn(int on);

/* Allocates memory and fills it with pseudorandom data. Returns 0, or -1 if allocation fails. */
int fill(long mib);

enum {
	PAGE_BYTES = 4096,
	DIRTY_PAGES = 8192, /* 32 MiB working set */
};

#endif
