/*
 * probe: sends requests at a fixed rate without waiting for their replies, so that a stall counts for as long as it lasts.
 * Prints an empty line when it has connected. After EOF on stdin, it prints a line with all reply times in microseconds.
 * usage: probe ADDRESS echo|postgres
 */
#define _GNU_SOURCE
#include <poll.h>

#include "request.h"

/* The requests take turns on the connections, so that TCP's initial window does not delay them. */
enum { CONNECTIONS = 8, REQUESTS_MAX = 1 << 16, ECHO_PERIOD_US = 10000, POSTGRES_PERIOD_US = 40000 };

/* Messages of PostgreSQL's protocol 3.0. The first two include the literal's final zero. */
static const char STARTUP[] = "\0\0\0\x17\0\3\0\0user\0postgres\0", QUERY[] = "Q\0\0\0\x11TABLE ledger", READY[] = "Z\0\0\0\5I";

static void send_all(int server, const char *data, long bytes)
{
	if (write(server, data, bytes) != bytes)
		die("failed to send a request");
}

/* Returns the length of PostgreSQL's reply. */
static long ask_postgres(int server, const char *message, long bytes)
{
	char reply[4096];
	long length = 0, last = sizeof READY - 1;

	send_all(server, message, bytes);
	while (length < last || memcmp(reply + length - last, READY, last)) {
		if (length == sizeof reply)
			give_up("the reply of PostgreSQL is too long");
		receive_all(server, reply + length++, 1);
	}
	if (reply[0] == 'E')
		give_up("PostgreSQL rejected the query");
	return length;
}

int main(int argc, char **argv)
{
	static long times_us[REQUESTS_MAX], replies[CONNECTIONS];
	struct pollfd polled[CONNECTIONS + 1] = { [CONNECTIONS] = { .fd = STDIN_FILENO, .events = POLLIN } };
	struct pollfd *input = polled + CONNECTIONS;
	long sent = 0, answered = 0, reply_bytes = sizeof QUERY, due_us;
	int postgres;

	if (argc != 3)
		give_up("usage: probe ADDRESS echo|postgres");
	postgres = is(argv[2], "postgres");
	for (int i = 0; i < CONNECTIONS; i++) {
		polled[i] = (struct pollfd){ .fd = connection(argv[1], postgres ? "5432" : "7"), .events = POLLIN };
		if (postgres) {
			ask_postgres(polled[i].fd, STARTUP, sizeof STARTUP);
			reply_bytes = ask_postgres(polled[i].fd, QUERY, sizeof QUERY);
		}
	}
	send_all(STDOUT_FILENO, "\n", 1);
	for (due_us = clock_us(); input->fd >= 0 || answered < sent;) {
		long wait_us = due_us - clock_us();

		if (input->fd >= 0 && wait_us <= 0) {
			if (sent == REQUESTS_MAX)
				give_up("the load has lasted too long");
			times_us[sent] = clock_us();
			send_all(polled[sent++ % CONNECTIONS].fd, QUERY, sizeof QUERY);
			due_us += postgres ? POSTGRES_PERIOD_US : ECHO_PERIOD_US;
			continue;
		}
		if (poll(polled, CONNECTIONS + 1, input->fd >= 0 ? wait_us / 1000 + 1 : 30000) == 0 && input->fd < 0)
			give_up("timed out waiting for a reply from the guest");
		if (input->revents)
			input->fd = -1;
		for (int i = 0; i < CONNECTIONS; i++) {
			char reply[4096];
			long *time_us = times_us + replies[i] * CONNECTIONS + i;

			if (!polled[i].revents)
				continue;
			receive_all(polled[i].fd, reply, reply_bytes);
			*time_us = clock_us() - *time_us;
			replies[i]++;
			answered++;
		}
	}
	for (long i = 0; i < sent; i++)
		printf("%ld%c", times_us[i], i + 1 < sent ? ' ' : '\n');
	return 0;
}
