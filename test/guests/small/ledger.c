#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ledger.h"

enum { ENTRY_BYTES = 4096 };

/* Repeats the entry's text across the block, so that a torn write is detectable. */
static void fill(char *entry, unsigned long number)
{
	char line[32];
	int bytes = snprintf(line, sizeof line, "entry %lu\n", number);

	for (int at = 0; at < ENTRY_BYTES; at++)
		entry[at] = line[at % bytes];
}

const char *ledger_path = "/dev/vda";

/* If a second disk exists, it also receives every entry. */
static const char *const second_path = "/dev/vdb";

static int descriptor = -1;
static int second = -1;

/* Opens the disks with O_DIRECT. Creates a missing file, and falls back to read-only access. */
static void open_disks(void)
{
	if (descriptor >= 0)
		return;
	descriptor = open(ledger_path, O_RDWR | O_DIRECT | O_CLOEXEC);
	if (descriptor < 0 && errno == ENOENT)
		descriptor = open(ledger_path, O_RDWR | O_CREAT | O_DIRECT | O_CLOEXEC, 0644);
	if (descriptor < 0)
		descriptor = open(ledger_path, O_RDONLY | O_DIRECT | O_CLOEXEC);
	second = open(second_path, O_RDWR | O_DIRECT | O_CLOEXEC);
}

static char *block(void)
{
	static char *memory;

	if (!memory && posix_memalign((void **)&memory, ENTRY_BYTES, ENTRY_BYTES))
		exit(1);
	return memory;
}

void ledger_close(void)
{
	if (descriptor >= 0)
		close(descriptor);
	if (second >= 0)
		close(second);
}

static int write_to(int disk, const char *entry, unsigned long number)
{
	if (pwrite(disk, entry, ENTRY_BYTES, (off_t)(number * ENTRY_BYTES)) != ENTRY_BYTES)
		return -1;
	return fdatasync(disk);
}

int ledger_write(unsigned long number)
{
	char *entry = block();

	open_disks();
	fill(entry, number);
	if (descriptor < 0 || write_to(descriptor, entry, number))
		return -1;
	return second < 0 ? 0 : write_to(second, entry, number);
}

/* Checks a block against the pattern of ledger_write(). */
static int is_entry(const char *entry, unsigned long number)
{
	char line[32];
	size_t bytes = (size_t)snprintf(line, sizeof line, "entry %lu\n", number);

	return !memcmp(entry, line, bytes) && !memcmp(entry, entry + bytes, ENTRY_BYTES - bytes);
}

/* Counts valid entries. Reads in batches, because an hour's run writes about 100,000. */
static long read_from(int disk)
{
	enum { READ_BYTES = 64 * ENTRY_BYTES };
	static char *memory;
	unsigned long number = 0;
	ssize_t bytes;

	if (!memory && posix_memalign((void **)&memory, ENTRY_BYTES, READ_BYTES))
		exit(1);
	do {
		bytes = disk < 0 ? -1 : pread(disk, memory, READ_BYTES, (off_t)(number * ENTRY_BYTES));
		if (bytes < 0)
			return -1;
		for (ssize_t at = 0; at + ENTRY_BYTES <= bytes; at += ENTRY_BYTES, number++)
			if (!is_entry(memory + at, number))
				return (long)number;
	} while (bytes == READ_BYTES);
	return (long)number;
}

long ledger_read(void)
{
	long entries;

	open_disks();
	entries = read_from(descriptor);
	return second < 0 || read_from(second) == entries ? entries : -1;
}
