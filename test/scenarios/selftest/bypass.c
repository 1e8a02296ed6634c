// Imitates a QEMU that violates an assumption of the preload library: the ioctl REQUEST reaches KVM without passing the library.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <linux/kvm.h>
#include <sys/syscall.h>
#include <unistd.h>

int ioctl(int descriptor, unsigned request, void *argument)
{
	static int (*library)(int, unsigned long, void *);

	if (request == REQUEST)
		return syscall(SYS_ioctl, descriptor, request, argument);
	if (!library)
		library = dlsym(RTLD_NEXT, "ioctl");
	return library(descriptor, request, argument);
}
