/*
 * capture: reports each frame with a given source address that enters this network namespace from a node.
 *
 * Prints these lines:
 *     ready                        the capture has started
 *     TIME_US PORT DIGEST          one frame; DIGEST is the FNV-1a hash of all its bytes
 *     dropped COUNT                the last line, after standard input has ended
 * usage: capture ETHERNET-ADDRESS
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <inttypes.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <linux/filter.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <netinet/ether.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

enum { FRAME_BYTES_MAX = 1 << 17, QUEUE_BYTES = 32 << 20 };

static void die(const char *what)
{
	perror(what);
	exit(1);
}

/* Opens a packet socket for the inbound frames from `source` on all interfaces. */
static int open_socket(const uint8_t *source)
{
	uint32_t head = (uint32_t)source[0] << 24 | source[1] << 16 | source[2] << 8 | source[3];
	struct sock_filter code[] = {
		BPF_STMT(BPF_LD | BPF_W | BPF_ABS, ETH_ALEN),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, head, 0, 3),
		BPF_STMT(BPF_LD | BPF_H | BPF_ABS, ETH_ALEN + 4),
		BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, source[4] << 8 | source[5], 0, 1),
		BPF_STMT(BPF_RET | BPF_K, FRAME_BYTES_MAX),
		BPF_STMT(BPF_RET | BPF_K, 0),
	};
	struct sock_fprog filter = { .len = sizeof code / sizeof *code, .filter = code };
	struct sockaddr_ll all = { .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL) };
	/* Protocol 0 receives nothing, so no frame arrives before the filter is attached. */
	int one = 1, queue_bytes = QUEUE_BYTES, descriptor = socket(AF_PACKET, SOCK_RAW | SOCK_NONBLOCK, 0);
	struct timeval unused;

	if (descriptor < 0 || setsockopt(descriptor, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) ||
	    setsockopt(descriptor, SOL_SOCKET, SO_RCVBUFFORCE, &queue_bytes, sizeof queue_bytes) ||
	    setsockopt(descriptor, SOL_PACKET, PACKET_IGNORE_OUTGOING, &one, sizeof one) ||
	    bind(descriptor, (struct sockaddr *)&all, sizeof all))
		die("failed to open the packet socket");
	/* The first request fails, and turns the timestamps on. */
	ioctl(descriptor, SIOCGSTAMP, &unused);
	return descriptor;
}

static uint64_t digest_of(const uint8_t *bytes, size_t count)
{
	uint64_t digest = 0xcbf29ce484222325;

	for (size_t at = 0; at < count; at++)
		digest = (digest ^ bytes[at]) * 0x100000001b3;
	return digest;
}

static void report_queued_frames(int descriptor)
{
	static uint8_t frame[FRAME_BYTES_MAX];
	struct sockaddr_ll from;
	socklen_t from_bytes = sizeof from;
	ssize_t bytes;

	while ((bytes = recvfrom(descriptor, frame, sizeof frame, 0, (struct sockaddr *)&from, &from_bytes)) >= 0) {
		struct ifreq port = { .ifr_ifindex = from.sll_ifindex };
		struct timeval time;

		if (ioctl(descriptor, SIOCGSTAMP, &time) || ioctl(descriptor, SIOCGIFNAME, &port))
			die("failed to read the time and the port of a frame");
		/* The bridge receives its own copy of each broadcast. Only the name of a node's port has a hyphen. */
		if (strchr(port.ifr_name, '-'))
			printf("%ld %s %" PRIx64 "\n", time.tv_sec * 1000000L + time.tv_usec, port.ifr_name,
			       digest_of(frame, (size_t)bytes));
	}
}

int main(int argc, char **argv)
{
	struct ether_addr *source = argc == 2 ? ether_aton(argv[1]) : NULL;
	struct pollfd input = { .fd = STDIN_FILENO, .events = POLLIN };
	struct tpacket_stats statistics;
	socklen_t statistics_bytes = sizeof statistics;
	int descriptor, has_ended;

	if (!source) {
		fprintf(stderr, "usage: capture ETHERNET-ADDRESS\n");
		return 2;
	}
	descriptor = open_socket(source->ether_addr_octet);
	puts("ready");
	do {
		fflush(stdout);
		/* The kernel records the time of each frame, so reading in batches loses nothing. */
		has_ended = poll(&input, 1, 100);
		report_queued_frames(descriptor);
	} while (!has_ended);
	if (getsockopt(descriptor, SOL_PACKET, PACKET_STATISTICS, &statistics, &statistics_bytes))
		die("failed to read the number of dropped frames");
	printf("dropped %u\n", statistics.tp_drops);
	return 0;
}
