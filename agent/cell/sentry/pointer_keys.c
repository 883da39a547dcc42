/* Gives a restored process on arm64 its keys of pointer authentication, with which the return
 * addresses in its stacks are signed. Only a tracer can set keys, so skep-restore asks with
 * prctl(PR_PAC_RESET_KEYS, address of a struct snapshot_pointer_keys).
 *
 * A program that chooses its keys can forge pointers, so the function's own code must not get this
 * service. The caller needs CAP_CHECKPOINT_RESTORE, which only skep-restore has, and drops before
 * that code runs (restorer_rights.h). Only the calling thread's keys change, and the sentry never
 * reads a thread's keys. */
#include "agent/cell/sentry/detour.h"
#include "agent/cell/sentry/sentry.h"
#include "agent/snapshot/format/layout.h"

#include <elf.h>
#include <errno.h>
#include <linux/capability.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/uio.h>

static int64_t keys_set(struct detour *d, const void *plan)
{
    const struct sentry_call *c = plan;
    struct snapshot_pointer_keys keys;
    struct iovec address = {.iov_base = keys.address, .iov_len = sizeof keys.address};
    struct iovec generic = {.iov_base = keys.generic, .iov_len = sizeof keys.generic};
    int result = guest_read(&c->guest, c->a[1], &keys, sizeof keys);
    if (result == 0 && (ptrace(PTRACE_SETREGSET, d->tid, NT_ARM_PACA_KEYS, &address) != 0 ||
                        ptrace(PTRACE_SETREGSET, d->tid, NT_ARM_PACG_KEYS, &generic) != 0)) {
        result = -errno;
    }
    explicit_bzero(&keys, sizeof keys);
    return result;
}

struct answer call_prctl(struct sentry *s, const struct sentry_call *c)
{
    const bool restorer_asks = s->kind == SENTRY_RESTORED && c->a[0] == PR_PAC_RESET_KEYS &&
                               guest_has_capability(&c->guest, CAP_CHECKPOINT_RESTORE);
    if (!restorer_asks) {
        return call_refuse(s, c);
    }
    return detour_take(s, c, keys_set, c);
}
