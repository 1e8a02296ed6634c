/*
 * sink: accepts one connection on the discard port and reads until it closes.
 * usage: sink
 */
#define _GNU_SOURCE
#include <unistd.h>

#include "clock.h"

int main(void)
{
	static char buffer[1 << 20];
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(9) };
	int one = 1, listening = socket(AF_INET, SOCK_STREAM, 0), descriptor;

	setsockopt(listening, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
	if (bind(listening, (struct sockaddr *)&address, sizeof address) || listen(listening, 1))
		die("failed to listen on port 9");
	descriptor = accept(listening, NULL, NULL);
	if (descriptor < 0)
		die("failed to accept a connection");
	while (read(descriptor, buffer, sizeof buffer) > 0)
		;
	return 0;
}
