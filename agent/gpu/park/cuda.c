#include "agent/gpu/park/cuda.h"

#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

struct symbol {
    const char *name;
    size_t offset;
};

static const struct symbol symbols[] = {
#define CUDA_SYMBOL(member, symbol, arguments) {symbol, offsetof(struct cuda, member)},
    CUDA_FUNCTIONS(CUDA_SYMBOL)
#undef CUDA_SYMBOL
};

struct status cuda_open(struct cuda *c, const char *path, struct errmsg *msg)
{
    *c = (struct cuda){.library = dlopen(path, RTLD_NOW)};
    if (c->library == NULL) {
        const char *why = dlerror();
        return status_fail(msg, STATUS_UNSUPPORTED, "%s", why != NULL ? why : "cannot be loaded");
    }
    for (size_t i = 0; i < sizeof symbols / sizeof symbols[0]; i++) {
        void *found = dlsym(c->library, symbols[i].name);
        if (found == NULL) {
            cuda_close(c);
            return status_fail(msg, STATUS_UNSUPPORTED, "%.200s has no %s", path, symbols[i].name);
        }
        /* POSIX makes this legal where ISO C does not. */
        memcpy((uint8_t *)c + symbols[i].offset, &found, sizeof found);
    }
    return status_ok();
}

void cuda_close(struct cuda *c)
{
    if (c->library != NULL) {
        (void)dlclose(c->library);
    }
    *c = (struct cuda){.library = NULL};
}

/* What the driver answered to a call, as a status. */
static struct status answer(const struct cuda *c, int code, const char *call, struct errmsg *msg)
{
    const char *name = NULL;
    if (code == CUDA_SUCCESS) {
        return status_ok();
    }
    if (c->error_name(code, &name) != CUDA_SUCCESS || name == NULL) {
        name = "error";
    }
    return status_fail(msg, code == CUDA_NOT_SUPPORTED ? STATUS_UNSUPPORTED : STATUS_FAILED,
                       "%s: %.80s (%d)", call, name, code);
}

static struct status lock(const struct cuda *c, int pid, unsigned lock_ms, struct errmsg *msg)
{
    struct cuda_lock_args args = {.timeout_ms = lock_ms};
    int code = c->lock(pid, &args);
    if (code == CUDA_NOT_READY || code == CUDA_TIMEOUT) {
        return status_fail(msg, STATUS_TIMEOUT, "its work on the GPU did not finish within %u ms",
                           lock_ms);
    }
    return answer(c, code, "cuCheckpointProcessLock", msg);
}

/* As CRIU does it: a process that the driver knows no restore thread of has not used it, also when
 * it was restored from what had been parked. */
static struct status uses(const struct cuda *c, int pid, bool *out, struct errmsg *msg)
{
    int thread = 0;
    int code = c->restore_thread(pid, &thread);
    *out = code == CUDA_SUCCESS;
    return code == CUDA_NOT_INITIALIZED || code == CUDA_INVALID_VALUE
               ? status_ok()
               : answer(c, code, "cuCheckpointProcessGetRestoreThreadId", msg);
}

struct status cuda_park(const struct cuda *c, int pid, unsigned lock_ms, struct errmsg *msg)
{
    struct cuda_checkpoint_args args = {{0}};
    bool used = false;
    TRY(uses(c, pid, &used, msg));
    if (!used) {
        return status_ok();
    }
    TRY(lock(c, pid, lock_ms, msg));
    return answer(c, c->checkpoint(pid, &args), "cuCheckpointProcessCheckpoint", msg);
}

struct status cuda_resume(const struct cuda *c, int pid, struct cuda_pair *pairs, size_t count,
                          struct errmsg *msg)
{
    struct cuda_restore_args args = {.pairs = count > 0 ? pairs : NULL,
                                     .pairs_count = (unsigned)count};
    struct cuda_unlock_args unlock = {{0}};
    bool used = false;
    TRY(uses(c, pid, &used, msg));
    if (!used) {
        return status_ok();
    }
    /* Without persistence mode the devices sleep until somebody does this. */
    TRY(answer(c, c->init(0), "cuInit", msg));
    TRY(answer(c, c->restore(pid, &args), "cuCheckpointProcessRestore", msg));
    return answer(c, c->unlock(pid, &unlock), "cuCheckpointProcessUnlock", msg);
}

static int digit_of(char c)
{
    static const char digits[] = "0123456789abcdef";
    const char *at = c != '\0' ? strchr(digits, c | 0x20) : NULL;
    return at != NULL ? (int)(at - digits) : -1;
}

struct status cuda_uuid_parse(const char *text, struct cuda_uuid *out, struct errmsg *msg)
{
    struct cuda_uuid uuid = {{0}};
    size_t digits = 0;
    const char *at = strchr(text, '-'); /* Behind the kind: GPU or MIG. */
    for (; at != NULL && *at != '\0'; at++) {
        int digit = digit_of(*at);
        if (*at == '-') {
            continue;
        }
        if (digit < 0 || digits == 2 * sizeof uuid.bytes) {
            digits = 0;
            break;
        }
        uuid.bytes[digits / 2] = (uint8_t)(uuid.bytes[digits / 2] << 4 | digit);
        digits++;
    }
    if (digits != 2 * sizeof uuid.bytes) {
        return status_fail(msg, STATUS_INVALID, "%.95s is not a GPU name", text);
    }
    *out = uuid;
    return status_ok();
}
