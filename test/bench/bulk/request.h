/* What the guest's service and its client share. */
#ifndef REQUEST_H
#define REQUEST_H

#include <stdint.h>
#include <unistd.h>

#include "../load/clock.h"

#define SERVICE_PORT "7002"
enum { MIB = 1 << 20, STEP = 128 << 10 };

/* The client sends this structure. The data of a transfer follows, and the service ends with a checksum of 8 bytes. */
struct request {
	char verb[16], load[16];
	/* The load uses this range of this file. Both numbers are multiples of 4 KiB, and `bytes` of 1 MiB. */
	char file[16];
	long from, bytes;
};

/* Parses VERB LOAD FILE FROM BYTES. */
static inline struct request parse_request(char **words)
{
	struct request request = { .from = atol(words[3]), .bytes = atol(words[4]) };

	snprintf(request.verb, sizeof request.verb, "%s", words[0]);
	snprintf(request.load, sizeof request.load, "%s", words[1]);
	snprintf(request.file, sizeof request.file, "%s", words[2]);
	return request;
}

static inline int is(const char *word, const char *other)
{
	return !strcmp(word, other);
}

static inline int is_download(const struct request *request)
{
	return is(request->load, "serve") || is(request->load, "serve-cached");
}

/* Depends on the order of the data, and is cheap in an emulated guest. */
static inline uint64_t add_to_checksum(uint64_t checksum, const char *data, long bytes)
{
	for (long at = 0; at < bytes; at += 8) {
		uint64_t word;

		memcpy(&word, data + at, 8);
		checksum = (checksum ^ word) * 0x9e3779b97f4a7c15;
		checksum ^= checksum >> 32;
	}
	return checksum;
}

static inline void receive_all(int peer, void *data, long bytes)
{
	for (long got; bytes > 0; bytes -= got, data = (char *)data + got) {
		if ((got = recv(peer, data, bytes, MSG_WAITALL)) < 0)
			die("failed to receive");
		if (got == 0)
			give_up("the peer closed the connection");
	}
}

#endif
