// Loaded into every new program of a node through /etc/ld.so.preload. Holds the program back while a stall lasts.
//
// /run/stall contains "SECONDS MARKER TRIGGER". The stall begins with the first program that has TRIGGER, such as
// NAME=VALUE, in its environment. That program creates the link MARKER, whose target is the monotonic end of the stall.
// Nodes that name the same marker on shared storage stall together.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

__attribute__((constructor)) static void stall(int argc, char **argv, char **environment) {
    (void)argc;
    (void)argv;
    long seconds;
    char marker[128], trigger[128], end[32] = "";
    FILE *order = fopen("/run/stall", "re");
    if (!order) return;
    int fields = fscanf(order, "%ld %127s %127s", &seconds, marker, trigger);
    fclose(order);
    if (fields != 3) return;
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    for (char **variable = environment; *variable; variable++) {
        if (strcmp(*variable, trigger) != 0) continue;
        char wanted[32];
        snprintf(wanted, sizeof wanted, "%ld", time.tv_sec + 1 + seconds);
        // Only the first program succeeds.
        if (symlink(wanted, marker) != 0) break;
    }
    if (readlink(marker, end, sizeof end - 1) < 0) return;
    time = (struct timespec){.tv_sec = atol(end)};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) != 0) {}
}
