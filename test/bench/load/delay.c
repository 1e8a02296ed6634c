/*
 * delay: forwards one TCP connection at a time, and delays its data in each direction. Not every kernel has netem.
 * The delay is the number in FILE, in microseconds. It is read again twice a second.
 * usage: delay LISTEN-PORT ADDRESS PORT FILE
 */
#define _GNU_SOURCE
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "clock.h"

enum { PIECES = 256, PIECE_BYTES = 64 << 10, REREAD_US = 500000 };

/* The data of one direction, in order of arrival. */
struct queue {
	struct {
		long due_us;
		ssize_t bytes;
		char data[PIECE_BYTES];
	} pieces[PIECES];
	unsigned first, next;
};

static struct queue queues[2];

static long delay_us(const char *path, long now_us)
{
	static long value, read_at_us;
	FILE *file;

	if (now_us - read_at_us >= REREAD_US && (file = fopen(path, "r"))) {
		if (fscanf(file, "%ld", &value) == 1)
			read_at_us = now_us;
		fclose(file);
	}
	return value;
}

/* Returns when either side disconnects. */
static void forward(const int sockets[2], const char *path)
{
	for (;;) {
		long wait_us = REREAD_US;
		struct pollfd polled[2];

		for (int side = 0; side < 2; side++) {
			struct queue *queue = &queues[side];

			for (; queue->first != queue->next; queue->first++) {
				typeof(queue->pieces[0]) *piece = &queue->pieces[queue->first % PIECES];
				long left_us = piece->due_us - clock_us();

				if (left_us > 0) {
					wait_us = left_us < wait_us ? left_us : wait_us;
					break;
				}
				if (send(sockets[!side], piece->data, (size_t)piece->bytes, MSG_NOSIGNAL) != piece->bytes)
					return;
			}
			polled[side] = (struct pollfd){ sockets[side], queue->next - queue->first < PIECES ? POLLIN : 0, 0 };
		}
		ppoll(polled, 2, &(struct timespec){ .tv_nsec = wait_us * 1000 }, NULL);
		for (int side = 0; side < 2; side++) {
			typeof(queues[0].pieces[0]) *piece = &queues[side].pieces[queues[side].next % PIECES];

			if (!polled[side].revents)
				continue;
			if (!polled[side].events || (piece->bytes = read(sockets[side], piece->data, PIECE_BYTES)) <= 0)
				return;
			piece->due_us = clock_us();
			piece->due_us += delay_us(path, piece->due_us);
			queues[side].next++;
		}
	}
}

int main(int argc, char **argv)
{
	struct sockaddr_in address = { .sin_family = AF_INET };
	int listener = socket(AF_INET, SOCK_STREAM, 0), one = 1;

	if (argc != 5) {
		fprintf(stderr, "usage: delay LISTEN-PORT ADDRESS PORT FILE\n");
		return 2;
	}
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_TIMERSLACK, 1);
	/* A real link does not wait for a CPU. */
	if (nice(-15) < 0 && errno == EPERM)
		die("failed to raise the priority");
	address.sin_port = htons((uint16_t)atoi(argv[1]));
	if (bind(listener, (struct sockaddr *)&address, sizeof address) || listen(listener, 1))
		die("failed to listen");
	for (;;) {
		int sockets[2];

		if ((sockets[0] = accept(listener, NULL, NULL)) < 0)
			die("accept");
		setsockopt(sockets[0], IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
		sockets[1] = connection(argv[2], argv[3]);
		forward(sockets, argv[4]);
		for (int side = 0; side < 2; side++) {
			close(sockets[side]);
			queues[side].first = queues[side].next;
		}
	}
}
