/*
 * bulk: measures one-way TCP throughput.
 * Prints one JSON object with the byte count and the measured duration. Sent bytes count once they are acknowledged.
 * usage: bulk ADDRESS send|receive WARM-UP-MS MEASURED-MS CONNECTIONS
 */
#define _GNU_SOURCE
#include <linux/sockios.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "clock.h"

enum { CHUNK_BYTES = 65536, SILENCE_MAX_MS = 30000, CONNECTIONS_MAX = 64 };

static char chunk[CHUNK_BYTES];
static struct pollfd connections[CONNECTIONS_MAX];
static int count;

/* Transfers one chunk on each ready connection and returns the byte count. */
static long move(int sending)
{
	long bytes = 0;

	if (poll(connections, count, SILENCE_MAX_MS) == 0)
		give_up("timed out waiting for the guest to transfer data");
	for (int number = 0; number < count; number++) {
		int descriptor = connections[number].fd;
		ssize_t moved;

		if (!connections[number].revents)
			continue;
		moved = sending ? send(descriptor, chunk, sizeof chunk, MSG_DONTWAIT | MSG_NOSIGNAL) :
				  recv(descriptor, chunk, sizeof chunk, MSG_DONTWAIT);
		if (moved < 0 && errno != EAGAIN && errno != EINTR)
			die("failed to transfer data");
		if (moved == 0)
			give_up("the guest closed the connection");
		bytes += moved > 0 ? moved : 0;
	}
	return bytes;
}

/* Returns the number of bytes written but not yet acknowledged. */
static long unsent(void)
{
	long bytes = 0;

	for (int number = 0; number < count; number++) {
		int waiting = 0;

		if (ioctl(connections[number].fd, SIOCOUTQ, &waiting))
			die("SIOCOUTQ");
		bytes += waiting;
	}
	return bytes;
}

int main(int argc, char **argv)
{
	int sending;
	long bytes = 0, before_bytes, begin_us, end_us;

	if (argc != 6 || (strcmp(argv[2], "send") && strcmp(argv[2], "receive")) || atoi(argv[5]) < 1 ||
	    atoi(argv[5]) > CONNECTIONS_MAX) {
		fprintf(stderr, "usage: bulk ADDRESS send|receive WARM-UP-MS MEASURED-MS CONNECTIONS\n");
		return 2;
	}
	sending = !strcmp(argv[2], "send");
	for (count = 0; count < atoi(argv[5]); count++) {
		connections[count].fd = connection(argv[1], sending ? "9" : "19");
		connections[count].events = sending ? POLLOUT : POLLIN;
	}
	begin_us = clock_us() + atol(argv[3]) * 1000;
	while (clock_us() < begin_us)
		bytes += move(sending);
	begin_us = clock_us();
	before_bytes = bytes - (sending ? unsent() : 0);
	end_us = begin_us + atol(argv[4]) * 1000;
	while (clock_us() < end_us)
		bytes += move(sending);
	end_us = clock_us();
	bytes -= sending ? unsent() : 0;
	printf("{\"bytes\":%ld,\"seconds\":%.6f}\n", bytes - before_bytes, (double)(end_us - begin_us) / 1e6);
	return 0;
}
