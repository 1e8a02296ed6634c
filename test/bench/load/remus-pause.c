/*
 * Preloaded into `xl remus`. Prints each checkpoint pause in microseconds, from the suspend request to the resume call.
 * libxl suspends a guest with PV drivers through xenstore, and any other guest through the hypervisor.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

static int64_t suspended_us;

static int64_t now_us(void)
{
	struct timespec time;
	clock_gettime(CLOCK_MONOTONIC, &time);
	return time.tv_sec * INT64_C(1000000) + time.tv_nsec / 1000;
}

int xc_domain_shutdown(void *xen, uint32_t domain, int reason)
{
	__typeof__(xc_domain_shutdown) *next = dlsym(RTLD_NEXT, __func__);
	suspended_us = now_us();
	return next(xen, domain, reason);
}

bool xs_write(void *store, uint32_t transaction, const char *path, const void *value, unsigned int length)
{
	__typeof__(xs_write) *next = dlsym(RTLD_NEXT, __func__);
	if (strstr(path, "/control/shutdown") && length == strlen("suspend") && memcmp(value, "suspend", length) == 0)
		suspended_us = now_us();
	return next(store, transaction, path, value, length);
}

/* The pause ends before this call: with one CPU, the guest may run before the call returns. */
int xc_domain_resume(void *xen, uint32_t domain, int cooperative)
{
	int64_t pause_us = now_us() - suspended_us;
	__typeof__(xc_domain_resume) *next = dlsym(RTLD_NEXT, __func__);
	int result = next(xen, domain, cooperative);
	if (result == 0)
		dprintf(1, "%lld\n", (long long)pause_us);
	return result;
}
