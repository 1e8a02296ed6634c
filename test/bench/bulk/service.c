/*
 * service: runs bulk loads in the guest, on the ext4 file system of /dev/vda. It serves one request at a time.
 *
 * prepare  empties the page cache, and reads what the load needs in memory
 * run      runs the load, and flushes its writes
 * sum      returns the checksum of the load's result: the buffer pool, or the file "out" as the disk holds it
 *
 * On the host, the same program writes the test data, and prints the checksum that a load must produce.
 * usage: service generate random|text MIB | expect LOAD FILE FROM BYTES
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>

#include "request.h"

#define MUST(condition) ((condition) ? (void)0 : die("service: failed: " #condition))
enum { PAGE = 4096, DEPTH = 4, POOL_BYTES = 128 * MIB, SOURCE_MIB = 8, WORDS = 2048 };

static _Alignas(PAGE) char pool[POOL_BYTES], source[(SOURCE_MIB + 1) * MIB], buffer[MIB];

static uint64_t next_random(void)
{
	static uint64_t state = 1;

	state ^= state << 13;
	state ^= state >> 7;
	return state ^= state << 17;
}

/* Text consists of table rows. Some words are more frequent than others. */
static void generate(const char *kind, long bytes)
{
	static char words[WORDS][12];

	for (; is(kind, "random") && bytes > 0; bytes -= 8)
		fwrite_unlocked(&(uint64_t){ next_random() }, 8, 1, stdout);
	for (int word = 0; word < WORDS; word++)
		for (int letter = 3 + next_random() % 7; letter--;)
			words[word][letter] = 'a' + next_random() % 26;
	for (long row = 0; bytes > 0; row++) {
		bytes -= printf("%ld|%lu|", row, next_random() % 200000);
		for (int left = 6; left--;) {
			uint64_t limit = 1 + next_random() % WORDS;
			bytes -= printf("%s%c", words[next_random() % limit], left ? ' ' : '\n');
		}
	}
}

static void read_at(int file, char *data, long bytes, long from)
{
	MUST(pread(file, data, bytes, from) == bytes);
}

/* Like fio, a direct write reuses one buffer for each request in flight. A stamp makes each block unique. */
static char *stamped_mib(const struct request *request, long number)
{
	char *data = source + number % DEPTH * MIB;

	for (long at = 0; at < MIB; at += PAGE)
		memcpy(data + at, &(long){ request->from + number * MIB + at }, 8);
	return data;
}

/* A buffered write shifts its source in each pass, so that no written page equals another page of the guest. */
static char *shifted_mib(long number)
{
	return source + number % SOURCE_MIB * MIB + (number / SOURCE_MIB + 1) * 97;
}

/* Reads into the pool, or writes stamped buffers, with DEPTH requests of 1 MiB in flight. */
static void transfer_directly(const struct request *request, int file, int opcode)
{
	static aio_context_t context;
	struct iocb blocks[DEPTH];
	int busy[DEPTH] = { 0 }, reads = opcode == IOCB_CMD_PREAD;

	MUST(context || !syscall(SYS_io_setup, DEPTH, &context));
	for (long number = 0, count = request->bytes / MIB; number < count + DEPTH; number++) {
		struct iocb *block = blocks + number % DEPTH;

		for (struct io_event event; busy[number % DEPTH]; busy[event.data] = 0)
			MUST(syscall(SYS_io_getevents, context, 1, 1, &event, NULL) == 1 && event.res == MIB);
		if (number >= count)
			continue;
		*block = (struct iocb){
			.aio_data = number % DEPTH,
			.aio_lio_opcode = opcode,
			.aio_fildes = file,
			.aio_buf = (uintptr_t)(reads ? pool + number * MIB : stamped_mib(request, number)),
			.aio_nbytes = MIB,
			.aio_offset = (reads ? request->from : 0) + number * MIB,
		};
		busy[number % DEPTH] = 1;
		MUST(syscall(SYS_io_submit, context, 1, &block) == 1);
	}
}

static void prepare(const struct request *request, int in)
{
	int caches = open("/proc/sys/vm/drop_caches", O_WRONLY);

	if (is(request->load, "write") || is(request->load, "direct-write"))
		read_at(in, source, sizeof source, request->from);
	sync();
	MUST(write(caches, "1", 1) == 1 && !close(caches));
	for (long at = 0; is(request->load, "serve-cached") && at < request->bytes; at += STEP)
		read_at(in, buffer, STEP, request->from + at);
}

static void run(const struct request *request, int in, int out, int client)
{
	const char *load = request->load;

	if (is(load, "scan") || is(load, "direct-write")) {
		int file = is(load, "scan") ? in : out;

		MUST(!fcntl(file, F_SETFL, O_DIRECT));
		transfer_directly(request, file, file == in ? IOCB_CMD_PREAD : IOCB_CMD_PWRITE);
	} else if (is_download(request)) {
		for (off_t at = request->from, end = at + request->bytes; at < end;)
			MUST(sendfile(client, in, &at, end - at) > 0);
	} else {
		for (long at = 0; at < request->bytes; at += STEP) {
			if (is(load, "copy"))
				read_at(in, buffer, STEP, request->from + at);
			else if (is(load, "receive"))
				receive_all(client, buffer, STEP);
			MUST(write(out, is(load, "write") ? shifted_mib(at / MIB) + at % MIB : buffer, STEP) == STEP);
		}
	}
	MUST(!fsync(out));
}

static uint64_t actual_checksum(const struct request *request, int out)
{
	uint64_t checksum = 0;

	if (is(request->load, "scan"))
		return add_to_checksum(0, pool, request->bytes);
	MUST(!fcntl(out, F_SETFL, O_DIRECT));
	for (long at = 0; at < request->bytes; at += MIB) {
		read_at(out, buffer, MIB, at);
		checksum = add_to_checksum(checksum, buffer, MIB);
	}
	return checksum;
}

static uint64_t expected_checksum(struct request request)
{
	int in = open(request.file, O_RDONLY);
	uint64_t checksum = 0;

	read_at(in, source, sizeof source, request.from);
	for (long number = 0; number < request.bytes / MIB; number++) {
		const char *data = buffer;

		if (is(request.load, "direct-write"))
			data = stamped_mib(&request, number);
		else if (is(request.load, "write"))
			data = shifted_mib(number);
		else
			read_at(in, buffer, MIB, request.from + number * MIB);
		checksum = add_to_checksum(checksum, data, MIB);
	}
	return checksum;
}

static void answer(int client)
{
	struct request request;
	uint64_t checksum = 0;
	int in, out;

	receive_all(client, &request, sizeof request);
	MUST(request.bytes <= POOL_BYTES);
	MUST((in = open(request.file, O_RDONLY)) >= 0 && (out = open("out", O_RDWR)) >= 0);
	if (is(request.verb, "prepare"))
		prepare(&request, in);
	else if (is(request.verb, "run"))
		run(&request, in, out, client);
	else
		checksum = actual_checksum(&request, out);
	MUST(write(client, &checksum, 8) == 8 && !close(in) && !close(out) && !close(client));
}

static void serve(void)
{
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(atoi(SERVICE_PORT)) };
	int listener = socket(AF_INET, SOCK_STREAM, 0);

	MUST(!setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int)));
	MUST(!bind(listener, (struct sockaddr *)&address, sizeof address) && !listen(listener, 4));
	/* The guest's scheduler must not add to the reply times of the echo service. */
	MUST(!sched_setscheduler(0, SCHED_IDLE, &(struct sched_param){ 0 }));
	MUST(!mount("/dev/vda", "/data", "ext4", MS_NOATIME, NULL) && !chdir("/data"));
	/* A database allocates its pool at the start. */
	for (long at = 0; at < POOL_BYTES; at += PAGE)
		pool[at] = 1;
	for (;;)
		answer(accept(listener, NULL, NULL));
}

int main(int argc, char **argv)
{
	/* The guest's init uses this path. On the host, the service must not mount a disk. */
	if (argc == 1 && is(argv[0], "/service"))
		serve();
	else if (argc == 4 && is(argv[1], "generate"))
		generate(argv[2], atol(argv[3]) * MIB);
	else if (argc == 6 && is(argv[1], "expect"))
		printf("%016lx\n", expected_checksum(parse_request(argv + 1)));
	else
		give_up("usage: service generate random|text MIB | expect LOAD FILE FROM BYTES");
	return 0;
}
