/*
 * Makes a copy of libkemari_xen.so behave as if it were built for another release of Xen: each domctl and sysctl carries
 * another interface version. libxenctrl makes these hypercalls through xencall1(), which this file interposes.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdint.h>
#include <xenctrl.h>

int xencall1(void *handle, unsigned int hypercall, uint64_t argument)
{
	int (*next)(void *, unsigned int, uint64_t) = dlsym(RTLD_NEXT, "xencall1");

	if (hypercall == __HYPERVISOR_domctl)
		((struct xen_domctl *)argument)->interface_version--;
	if (hypercall == __HYPERVISOR_sysctl)
		((struct xen_sysctl *)argument)->interface_version--;
	return next(handle, hypercall, argument);
}
