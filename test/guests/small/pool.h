/*
 * The synthetic writer, which dirties a pool of memory at a high rate.
 *
 * Each reply is the command's first word and a number. The number is -1 for invalid arguments or a failed allocation.
 * Unless stated otherwise, it counts the page writes so far. Each command except "written" first stops the running load.
 *
 * "pool MIB"           allocates and fills the pool, unless it has that size already; replies with MIB
 * "scatter MIB STEPS"  starts a load that changes 8 bytes in random pages
 * "skew MIB STEPS"     starts the same load, but nine of ten writes stay within the first 1/32 of a thread's pages
 * "sweep MIB STEPS"    starts a load that changes each cache line of consecutive pages
 * "mix MIB STEPS"      starts a load that takes turns: a scattered write, a swept page, a write to a hot set
 * "touch MIB PAGES"    changes 8 bytes in each of PAGES distinct, scattered pages before it replies
 * "written"            only replies
 * "rest"               only stops the load
 * "verify"             replies with 1 if the pool matches its running checksum, and with 0 otherwise
 *
 * A load uses the first MIB of the pool, with one thread for each vCPU. A thread computes STEPS random numbers between
 * two writes. Each write adds its difference to the checksum, so a later write cannot hide a stale page.
 *
 * Once the pool exists, UDP port 7000 accepts these commands too. There, no TCP acknowledgement causes a checkpoint in
 * the middle of a "touch".
 */
#ifndef POOL_H
#define POOL_H

#include <stddef.h>

/* Executes a command. Returns the length of the reply, or 0 if the line is not one of these commands. */
size_t pool_answer(const char *line, char *reply, size_t reply_bytes);

#endif
