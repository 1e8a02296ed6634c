/*
 * The engine's calls to Xen. libxenctrl and libxenguest change their ABI with each Xen release, so each distribution builds
 * this file against its own Xen. It makes no decisions. native/src/sys/xen/library.rs declares the same interface.
 *
 * The library has its own package, so that KVM users do not need Xen. A helper process would add wake-ups to each pause, and raw
 * hypercalls would need a table of interface versions.
 *
 * A function returns 0 or a count on success, and a negative errno on failure.
 */
#define __XEN_TOOLS__ 1
#include <errno.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <xenctrl.h>
#include <xenevtchn.h>
#include <xenforeignmemory.h>
#include <xenguest.h>
#include <xenstore.h>
#include <xen/hvm/params.h>

/* Increase this number with every change of a function or a structure below. */
const uint32_t kemari_xen_interface = 2;

enum { CR0_PE = 1, CR0_PG_BIT = 31, FEATURE_WORDS_MAX = 64 };
/* Two words of a feature set are this MSR. The others are CPUID registers. */
enum { ARCH_CAPABILITIES_MSR = 0x10a, ARCH_CAPABILITIES_WORD = 16 };

/* The firmware sets these parameters. The toolstack gives every domain the same values for the others. */
static const uint32_t saved_parameters[] = {
	HVM_PARAM_ACPI_IOPORTS_LOCATION,
	HVM_PARAM_VM86_TSS_SIZED,
	HVM_PARAM_VM_GENERATION_ID_ADDR,
};
enum { PARAMETERS = sizeof saved_parameters / sizeof *saved_parameters };

struct connection {
	xc_interface *control;
	xenforeignmemory_handle *memory;
	struct xs_handle *store;
	xenevtchn_handle *events;
	/* The following fields are valid after kemari_xen_attach. */
	uint32_t domain;
	uint64_t frames;
	xc_hypercall_buffer_t XC__HYPERCALL_BUFFER_NAME(bitmap);
};

struct host {
	/* The major version is in the upper 16 bits. */
	uint32_t version;
	/* Whether the hypervisor accepts the calls of this build. */
	uint32_t is_compatible;
	uint32_t feature_words;
	/* What an HVM domain gets by default, and the most that it can get. */
	uint32_t features[FEATURE_WORDS_MAX];
	uint32_t max_features[FEATURE_WORDS_MAX];
};

struct domain_state {
	/* A SHUTDOWN_* code, or -1 if the domain has not shut down. */
	int64_t shutdown_reason;
	uint64_t pages;
	uint64_t shared_info_frame;
	uint64_t callback_irq;
};

/* This precedes the HVM context in a saved state. */
struct saved_header {
	uint64_t parameters[PARAMETERS];
	uint64_t elapsed_ns;
	uint32_t tsc_mode, tsc_khz, incarnation, reserved;
};

static int failure(void)
{
	return errno ? -errno : -EIO;
}

static int result_of(long long returned)
{
	return returned < 0 ? failure() : 0;
}

static int bitmap_pages(const struct connection *xen)
{
	return (xen->frames / 8 + XC_PAGE_SIZE) / XC_PAGE_SIZE;
}

/* ---- The host */

void kemari_xen_close(struct connection *xen)
{
	if (xen->XC__HYPERCALL_BUFFER_NAME(bitmap).hbuf)
		xc__hypercall_buffer_free_pages(xen->control, &xen->XC__HYPERCALL_BUFFER_NAME(bitmap), bitmap_pages(xen));
	if (xen->events)
		xenevtchn_close(xen->events);
	if (xen->store)
		xs_close(xen->store);
	if (xen->memory)
		xenforeignmemory_close(xen->memory);
	if (xen->control)
		xc_interface_close(xen->control);
	free(xen);
}

/* Xen's libraries would write to standard error, which carries the engine's structured log. */
static void discard_message(struct xentoollog_logger *logger, xentoollog_level level, int error, const char *context,
			    const char *format, va_list arguments)
{
	(void)logger, (void)level, (void)error, (void)context, (void)format, (void)arguments;
}

static xentoollog_logger silent = { .vmessage = discard_message };

int kemari_xen_open(struct connection **opened)
{
	struct connection *xen = calloc(1, sizeof *xen);

	if (!xen)
		return -ENOMEM;
	xen->XC__HYPERCALL_BUFFER_NAME(bitmap) = (xc_hypercall_buffer_t){ HYPERCALL_BUFFER_INIT_NO_BOUNCE };
	if (!(xen->control = xc_interface_open(&silent, &silent, 0)) || !(xen->memory = xenforeignmemory_open(&silent, 0)) ||
	    !(xen->events = xenevtchn_open(&silent, 0)) || !(xen->store = xs_open(0))) {
		int error = failure();

		kemari_xen_close(xen);
		return error;
	}
	*opened = xen;
	return 0;
}

int kemari_xen_describe(struct connection *xen, struct host *host)
{
	xc_vcpuinfo_t vcpu;
	int version = xc_version(xen->control, XENVER_version, NULL);

	if (version < 0)
		return failure();
	*host = (struct host){ .version = version, .feature_words = FEATURE_WORDS_MAX };
	/* Xen refuses a domctl or a sysctl with EACCES if the interface version differs from its own. */
	if (xc_vcpu_getinfo(xen->control, 0, 0, &vcpu) ||
	    xc_get_cpu_featureset(xen->control, XEN_SYSCTL_cpu_featureset_hvm, &host->feature_words, host->features) ||
	    xc_get_cpu_featureset(xen->control, XEN_SYSCTL_cpu_featureset_hvm_max, &host->feature_words, host->max_features))
		return errno == EACCES ? 0 : failure();
	host->is_compatible = true;
	return 0;
}

/* ---- xenstore */

/* Returns the ID of a domain with this name. */
int kemari_xen_find(struct connection *xen, const char *name)
{
	unsigned int count;
	int found = -ENOENT;
	char **ids = xs_directory(xen->store, XBT_NULL, "/local/domain", &count);

	if (!ids)
		return failure();
	for (unsigned int i = 0; i < count && found < 0; i++) {
		char path[64], *value;

		snprintf(path, sizeof path, "/local/domain/%s/name", ids[i]);
		value = xs_read(xen->store, XBT_NULL, path, NULL);
		if (value && !strcmp(value, name))
			found = atoi(ids[i]);
		free(value);
	}
	free(ids);
	return found;
}

/* Returns 1 if the node exists and has the wanted value. */
int kemari_xen_has_value(struct connection *xen, const char *path, const char *wanted)
{
	char *value = xs_read(xen->store, XBT_NULL, path, NULL);
	int is_equal;

	if (!value)
		return errno == ENOENT ? 0 : failure();
	is_equal = !strcmp(value, wanted);
	free(value);
	return is_equal;
}

/* Removes the node if the value is NULL. */
int kemari_xen_write(struct connection *xen, const char *path, const char *value)
{
	if (!value)
		return xs_rm(xen->store, XBT_NULL, path) || errno == ENOENT ? 0 : failure();
	return xs_write(xen->store, XBT_NULL, path, value, strlen(value)) ? 0 : failure();
}

/* ---- Run control */

/* Selects the domain of the remaining functions. Returns a descriptor that becomes readable when the domain suspends. */
int kemari_xen_attach(struct connection *xen, uint32_t domain, uint64_t frames, uint64_t max_pages)
{
	int port;

	xen->domain = domain;
	xen->frames = frames;
	if (!xc__hypercall_buffer_alloc_pages(xen->control, &xen->XC__HYPERCALL_BUFFER_NAME(bitmap), bitmap_pages(xen)))
		return -ENOMEM;
	/* Without a subscription, each suspend would wake xenstored and every xl on the host. */
	if (xc_domain_setmaxmem(xen->control, domain, max_pages * (XC_PAGE_SIZE / 1024)) ||
	    (port = xc_evtchn_alloc_unbound(xen->control, domain, 0)) < 0 ||
	    xenevtchn_bind_interdomain(xen->events, domain, port) < 0 ||
	    xc_domain_subscribe_for_suspend(xen->control, domain, port))
		return failure();
	return xenevtchn_fd(xen->events);
}

/* The descriptor must be readable. */
int kemari_xen_clear_event(struct connection *xen)
{
	xenevtchn_port_or_error_t port = xenevtchn_pending(xen->events);

	return port < 0 ? failure() : result_of(xenevtchn_unmask(xen->events, port));
}

int kemari_xen_state(struct connection *xen, uint32_t domain, struct domain_state *state)
{
	xc_domaininfo_t info;
	/* Xen 4.17 has no call for a single domain. This one returns the next domain if the ID is unused. */
	int count = xc_domain_getinfolist(xen->control, domain, 1, &info);

	if (count < 0)
		return failure();
	if (!count || info.domain != domain || info.flags & XEN_DOMINF_dying)
		return -ESRCH;
	state->shutdown_reason = -1;
	if (info.flags & XEN_DOMINF_shutdown)
		state->shutdown_reason = info.flags >> XEN_DOMINF_shutdownshift & XEN_DOMINF_shutdownmask;
	state->pages = info.tot_pages;
	state->shared_info_frame = info.shared_info_frame;
	return result_of(xc_hvm_param_get(xen->control, domain, HVM_PARAM_CALLBACK_IRQ, &state->callback_irq));
}

/* Returns 1 if hvmloader has finished. It sets this parameter near its end, and runs in protected mode without paging. */
int kemari_xen_has_left_loader(struct connection *xen)
{
	struct hvm_hw_cpu cpu;
	uint64_t tss;

	if (xc_hvm_param_get(xen->control, xen->domain, HVM_PARAM_VM86_TSS_SIZED, &tss))
		return failure();
	if (!tss)
		return 0;
	if (xc_domain_hvm_getcontext_partial(xen->control, xen->domain, HVM_SAVE_CODE(CPU), 0, &cpu, sizeof cpu))
		return failure();
	return !(cpu.cr0 & CR0_PE) || (cpu.cr0 >> CR0_PG_BIT & 1);
}

int kemari_xen_unpause(struct connection *xen)
{
	return result_of(xc_domain_unpause(xen->control, xen->domain));
}

/* Starts to suspend the domain without the guest's knowledge. Each vCPU first completes its I/O request. */
int kemari_xen_suspend(struct connection *xen)
{
	return result_of(xc_domain_shutdown(xen->control, xen->domain, SHUTDOWN_suspend));
}

/* With `is_cooperative`, the guest's suspend hypercall returns "cancelled". That changes a register. */
int kemari_xen_resume(struct connection *xen, int is_cooperative)
{
	return result_of(xc_domain_resume(xen->control, xen->domain, is_cooperative));
}

/* Xen emulates the ACPI power button, not QEMU. */
int kemari_xen_press_power_button(struct connection *xen)
{
	return result_of(xc_domain_send_trigger(xen->control, xen->domain, XEN_DOMCTL_SENDTRIGGER_POWER, 0));
}

/* ---- vCPUs, interrupt controllers and timers */

/* Sets the CPU features of a domain that has never run. `features` has FEATURE_WORDS_MAX words. */
int kemari_xen_set_features(struct connection *xen, const uint32_t *features)
{
	struct xc_msr msrs[] = { { .index = ARCH_CAPABILITIES_MSR }, { .index = XC_MSR_INPUT_UNUSED } };

	/* libxenguest takes only the CPUID registers from a feature set. A policy string begins with the highest bit. */
	for (int bit = 0; bit < 64; bit++)
		msrs[0].policy[63 - bit] = '0' + (features[ARCH_CAPABILITIES_WORD + bit / 32] >> bit % 32 & 1);
	/* With a feature set, the function ignores its three flags. It returns a negative errno. */
	return xc_cpuid_apply_policy(xen->control, xen->domain, false, features, FEATURE_WORDS_MAX, false, false, false, NULL, msrs);
}

/* Returns the length of the state. */
int kemari_xen_save(struct connection *xen, uint8_t *into, uint32_t capacity)
{
	struct saved_header header = { 0 };
	int length;

	if (capacity <= sizeof header)
		return -ENOSPC;
	for (int i = 0; i < PARAMETERS; i++)
		if (xc_hvm_param_get(xen->control, xen->domain, saved_parameters[i], &header.parameters[i]))
			return failure();
	if (xc_domain_get_tsc_info(xen->control, xen->domain, &header.tsc_mode, &header.elapsed_ns, &header.tsc_khz,
				   &header.incarnation))
		return failure();
	memcpy(into, &header, sizeof header);
	length = xc_domain_hvm_getcontext(xen->control, xen->domain, into + sizeof header, capacity - sizeof header);
	return length < 0 ? failure() : length + (int)sizeof header;
}

/* Returns the capacity that kemari_xen_save needs. */
int kemari_xen_save_capacity(struct connection *xen)
{
	int length = xc_domain_hvm_getcontext(xen->control, xen->domain, NULL, 0);

	return length < 0 ? failure() : length + (int)sizeof(struct saved_header);
}

int kemari_xen_load(struct connection *xen, const uint8_t *state, uint32_t length)
{
	struct saved_header header;

	if (length <= sizeof header)
		return -EINVAL;
	memcpy(&header, state, sizeof header);
	if (xc_domain_set_tsc_info(xen->control, xen->domain, header.tsc_mode, header.elapsed_ns, header.tsc_khz,
				   header.incarnation))
		return failure();
	for (int i = 0; i < PARAMETERS; i++)
		if (header.parameters[i] && xc_hvm_param_set(xen->control, xen->domain, saved_parameters[i], header.parameters[i]))
			return failure();
	/* The call only reads the buffer. */
	return result_of(xc_domain_hvm_setcontext(xen->control, xen->domain, (uint8_t *)state + sizeof header, length - sizeof header));
}

/* ---- Memory */

/* Maps the frames next to each other. A frame that cannot be mapped gets a negative errno in `errors`. */
int kemari_xen_map(struct connection *xen, uint32_t domain, const uint64_t *frames, size_t count, int *errors, void **address)
{
	*address = xenforeignmemory_map(xen->memory, domain, PROT_READ | PROT_WRITE, count, frames, errors);
	return *address ? 0 : failure();
}

void kemari_xen_unmap(struct connection *xen, void *address, size_t count)
{
	xenforeignmemory_unmap(xen->memory, address, count);
}

/* Gives memory to the frames, or takes it from them. The call may modify the list. */
int kemari_xen_set_populated(struct connection *xen, uint64_t *frames, size_t count, int is_populated)
{
	if (is_populated)
		return result_of(xc_domain_populate_physmap_exact(xen->control, xen->domain, count, 0, 0, frames));
	return result_of(xc_domain_decrease_reservation_exact(xen->control, xen->domain, count, 0, frames));
}

int kemari_xen_start_dirty_log(struct connection *xen)
{
	return result_of(xc_shadow_control(xen->control, xen->domain, XEN_DOMCTL_SHADOW_OP_ENABLE_LOGDIRTY, NULL, 0));
}

/* Copies one bit for each frame. With `clears`, Xen empties its log. `is_final` adds the frames that Xen itself keeps mapped. */
int kemari_xen_read_dirty_log(struct connection *xen, uint8_t *into, int clears, int is_final)
{
	xc_hypercall_buffer_t *bitmap = &xen->XC__HYPERCALL_BUFFER_NAME(bitmap);
	long long frames = xc_logdirty_control(xen->control, xen->domain,
					       clears ? XEN_DOMCTL_SHADOW_OP_CLEAN : XEN_DOMCTL_SHADOW_OP_PEEK, bitmap,
					       xen->frames, is_final ? XEN_DOMCTL_SHADOW_LOGDIRTY_FINAL : 0, NULL);

	if (frames < 0)
		return failure();
	if ((uint64_t)frames != xen->frames)
		return -EIO;
	memcpy(into, bitmap->hbuf, xen->frames / 8);
	return 0;
}
