/*
 * client: sends one request to the guest's service (service.c). For the load "receive", it uploads FILE.
 * Prints one JSON object with the duration and a checksum. For a download, that is the checksum of the received data.
 * usage: client ADDRESS prepare|run|sum LOAD FILE FROM BYTES
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/sendfile.h>

#include "request.h"

static void upload(int guest, const struct request *request)
{
	int file = open(request->file, O_RDONLY);

	if (file < 0)
		die(request->file);
	for (off_t at = request->from, end = at + request->bytes; at < end;)
		if (sendfile(guest, file, &at, end - at) <= 0)
			die("failed to upload the file");
}

int main(int argc, char **argv)
{
	static char buffer[STEP];
	struct request request;
	uint64_t received = 0, reported;
	long begin_us;
	int guest, runs, downloads;

	if (argc != 7)
		give_up("usage: client ADDRESS prepare|run|sum LOAD FILE FROM BYTES");
	request = parse_request(argv + 2);
	runs = is(request.verb, "run");
	downloads = runs && is_download(&request);
	guest = connection(argv[1], SERVICE_PORT);
	begin_us = clock_us();
	if (write(guest, &request, sizeof request) != sizeof request)
		die("failed to send the request");
	if (runs && is(request.load, "receive"))
		upload(guest, &request);
	for (long at = 0; downloads && at < request.bytes; at += STEP) {
		receive_all(guest, buffer, STEP);
		received = add_to_checksum(received, buffer, STEP);
	}
	receive_all(guest, &reported, sizeof reported);
	printf("{\"seconds\":%.6f,\"checksum\":\"%016lx\"}\n", (clock_us() - begin_us) / 1e6, downloads ? received : reported);
	return 0;
}
