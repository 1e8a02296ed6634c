/*
 * An LD_PRELOAD library for QEMU in COLO mode. It works around two faults of QEMU 7.2, so that the benchmark measures
 * COLO and not these faults.
 *
 * 1. Under TCG, the checkpoint thread waits for the vCPUs on a condition variable without holding the big QEMU lock.
 *    It returns as the owner of that lock and deadlocks when it resumes the guest.
 * 2. The migration socket uses Nagle's algorithm, so each checkpoint waits for delayed ACKs.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <sched.h>
#include <sys/socket.h>

/* Declares `next`, the C library's version of a function. Other libraries call it before any constructor here runs. */
#define NEXT(name)                     \
	static __typeof__(name) *next; \
	if (!next)                     \
	next = dlsym(RTLD_NEXT, #name)

static __thread __attribute__((tls_model("initial-exec"))) struct {
	int mutexes_held;
	/* QEMU signals a vCPU's condition variable just before it waits for that vCPU. */
	pthread_cond_t *last_signalled;
} thread;

static int counted(int error, int change)
{
	if (!error)
		thread.mutexes_held += change;
	return error;
}

int pthread_mutex_lock(pthread_mutex_t *mutex)
{
	NEXT(pthread_mutex_lock);
	return counted(next(mutex), 1);
}

int pthread_mutex_trylock(pthread_mutex_t *mutex)
{
	NEXT(pthread_mutex_trylock);
	return counted(next(mutex), 1);
}

int pthread_mutex_unlock(pthread_mutex_t *mutex)
{
	NEXT(pthread_mutex_unlock);
	return counted(next(mutex), -1);
}

int pthread_cond_broadcast(pthread_cond_t *condition)
{
	NEXT(pthread_cond_broadcast);
	thread.last_signalled = condition;
	return next(condition);
}

/* Turns a wait without the mutex into a spurious wake-up. The caller then checks its predicate again. */
int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex)
{
	NEXT(pthread_cond_wait);
	if (thread.mutexes_held > 0)
		return next(condition, mutex);
	/* The vCPU can miss a signal that is sent without the mutex, so repeat it with the mutex. */
	pthread_mutex_lock(mutex);
	if (thread.last_signalled)
		pthread_cond_broadcast(thread.last_signalled);
	pthread_mutex_unlock(mutex);
	sched_yield();
	return 0;
}

/* An accepted socket inherits TCP_NODELAY from its listener. The option has no effect on other protocols. */
int socket(int domain, int type, int protocol)
{
	NEXT(socket);
	int on = 1, descriptor = next(domain, type, protocol);

	if (descriptor >= 0 && domain == AF_INET)
		setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	return descriptor;
}
