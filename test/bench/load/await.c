/*
 * await: for each line on stdin, pings the guest every millisecond until it replies. Prints one JSON object with the
 * monotonic arrival times of the guest's frames and of the ping reply. QEMU's RARP announcements are ignored. Early
 * frames may be buffered or replayed output, but the ping reply shows that the guest is running.
 * usage: await INTERFACE MAC ADDRESS
 */
#define _GNU_SOURCE
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <netinet/ip.h>
#include <netinet/ip_icmp.h>
#include <poll.h>
#include <unistd.h>

#include "clock.h"

enum { FRAME_MAX_BYTES = 65536, FRAMES_MAX = 256, SILENCE_MAX_US = 60000000, RARP = 0x8035, PING_EVERY_US = 1000 };

static unsigned char frame[FRAME_MAX_BYTES];

/* Sends an ICMP echo request. Ignores errors, because the guest may not be running yet. */
static void ping(int descriptor, const struct sockaddr_in *guest)
{
	static struct icmphdr request = { .type = ICMP_ECHO };
	const unsigned short *words = (const void *)&request;
	unsigned long sum = 0;

	request.checksum = 0;
	request.un.echo.sequence++;
	for (size_t i = 0; i < sizeof request / sizeof *words; i++)
		sum += words[i];
	request.checksum = (unsigned short)~(sum + (sum >> 16));
	(void)!sendto(descriptor, &request, sizeof request, MSG_DONTWAIT, (const void *)guest, sizeof *guest);
}

/* Reads one frame. Returns 2 for a ping reply, 1 for any other guest frame and 0 otherwise. */
static int classify_frame(int descriptor, const unsigned char *mac)
{
	ssize_t bytes = recv(descriptor, frame, sizeof frame, MSG_DONTWAIT);
	unsigned type = (unsigned)frame[12] << 8 | frame[13];
	const struct iphdr *ip = (const void *)(frame + ETH_HLEN);

	if (bytes < ETH_HLEN || memcmp(frame + ETH_ALEN, mac, ETH_ALEN) || type == RARP)
		return 0;
	return type == ETH_P_IP && bytes >= ETH_HLEN + (ssize_t)sizeof *ip && ip->protocol == IPPROTO_ICMP ? 2 : 1;
}

/* Records frames and sends a ping every millisecond until the guest replies. */
static void watch(int packets, int pings, const struct sockaddr_in *guest, const unsigned char *mac)
{
	struct pollfd waiting = { .fd = packets, .events = POLLIN };
	struct timespec timeout = { 0 };
	long begin_us = clock_us(), pinged_us = 0, now_us;
	int kind = 0, frames = 0;

	printf("{\"frames_us\":[");
	while (kind != 2) {
		now_us = clock_us();
		if (now_us - begin_us > SILENCE_MAX_US)
			give_up("timed out waiting for a ping reply from the guest");
		if (now_us - pinged_us >= PING_EVERY_US) {
			ping(pings, guest);
			pinged_us = now_us;
		}
		timeout.tv_nsec = (pinged_us + PING_EVERY_US - now_us) * 1000;
		if (ppoll(&waiting, 1, &timeout, NULL) <= 0)
			continue;
		kind = classify_frame(packets, mac);
		now_us = clock_us();
		if (kind && frames < FRAMES_MAX)
			printf("%s%ld", frames++ ? "," : "", now_us);
	}
	printf("],\"answered_at_us\":%ld}\n", now_us);
}

int main(int argc, char **argv)
{
	unsigned char mac[ETH_ALEN];
	struct sockaddr_ll interface = { .sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ALL) };
	struct sockaddr_in guest = { .sin_family = AF_INET };
	char trigger[16];
	int packets, pings;

	if (argc != 4 || inet_pton(AF_INET, argv[3], &guest.sin_addr) != 1 ||
	    sscanf(argv[2], "%hhx:%hhx:%hhx:%hhx:%hhx:%hhx", &mac[0], &mac[1], &mac[2], &mac[3], &mac[4], &mac[5]) !=
		    ETH_ALEN) {
		fprintf(stderr, "usage: await INTERFACE MAC ADDRESS\n");
		return 2;
	}
	interface.sll_ifindex = (int)if_nametoindex(argv[1]);
	packets = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, htons(ETH_P_ALL));
	pings = socket(AF_INET, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_ICMP);
	if (!interface.sll_ifindex || packets < 0 || pings < 0 || bind(packets, (struct sockaddr *)&interface, sizeof interface))
		die("failed to capture on the interface");
	while (read(STDIN_FILENO, trigger, sizeof trigger) > 0) {
		/* Discard frames that arrived before the trigger. */
		while (recv(packets, frame, sizeof frame, MSG_DONTWAIT) >= 0)
			;
		puts("{\"watching\":true}");
		fflush(stdout);
		watch(packets, pings, &guest, mac);
		fflush(stdout);
	}
	return 0;
}
