#include "agent/gpu/park/cuda.h"

#include "agent/gpu/park/processes.h"
#include "common/check.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

struct cuda_symbol {
    const char *name;
    size_t offset;
};

static const struct cuda_symbol symbols[] = {
#define CUDA_SYMBOL(member, symbol, arguments) {symbol, offsetof(struct cuda, member)},
    CUDA_FUNCTIONS(CUDA_SYMBOL)
#undef CUDA_SYMBOL
};

struct status cuda_open(struct cuda *c, const char *path, struct errmsg *msg)
{
    *c = (struct cuda){.library = dlopen(path, RTLD_NOW)};
    if (c->library == nullptr) {
        const char *why = dlerror();
        return status_fail(msg, STATUS_UNSUPPORTED, "%s",
                           why != nullptr ? why : "cannot be loaded");
    }
    for (size_t i = 0; i < countof(symbols); i++) {
        void *found = dlsym(c->library, symbols[i].name);
        if (found == nullptr) {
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
    if (c->library != nullptr) {
        (void)dlclose(c->library);
    }
    *c = (struct cuda){.library = nullptr};
}

/* What the driver answered to a call, as a status. */
static struct status answer(const struct cuda *c, int code, const char *call, struct errmsg *msg)
{
    const char *name = nullptr;
    if (code == CUDA_SUCCESS) {
        return status_ok();
    }
    if (c->error_name(code, &name) != CUDA_SUCCESS || name == nullptr) {
        name = "error";
    }
    return status_fail(msg, code == CUDA_NOT_SUPPORTED ? STATUS_UNSUPPORTED : STATUS_FAILED,
                       "%s: %.80s (%d)", call, name, code);
}

/* ---- The processes that use CUDA ---- */

/* The driver knows a restore thread of each process that it can park, also after that process was
 * restored from a snapshot. It has none for a process with only NVML or an inherited descriptor.
 * Its error for those is not documented, so an unknown error counts only where CUDA is in use. */
static struct status uses_cuda(const struct cuda *c, int pid, bool *out, struct errmsg *msg)
{
    int thread = 0;
    const int code = c->restore_thread(pid, &thread);
    *out = code == CUDA_SUCCESS;
    if (code == CUDA_SUCCESS || code == CUDA_NOT_INITIALIZED || code == CUDA_INVALID_VALUE) {
        return status_ok();
    }
    if (!process_has_cuda_thread(pid)) {
        return status_ok();
    }
    return answer(c, code, "cuCheckpointProcessGetRestoreThreadId", msg);
}

/* NVIDIA supports a checkpoint only between two processes with the same version of libcuda. */
static struct status version_check(int pid, struct errmsg *msg)
{
    char ours[LIBCUDA_VERSION_BYTES], theirs[LIBCUDA_VERSION_BYTES];
    if (!process_has_cuda_thread(pid) || !process_libcuda_find(getpid(), "", ours) ||
        !process_libcuda_find(pid, ours, theirs)) {
        return status_ok();
    }
    return status_fail(msg, STATUS_UNSUPPORTED,
                       "it uses libcuda %s, but a snapshot needs the node's libcuda %s", theirs,
                       ours);
}

/* The processes of a cell that use CUDA, and what is asked of the driver for each. */
struct cuda_job {
    const struct cuda *cuda;
    int first_pid;
    struct processes users;
    unsigned lock_ms;
    struct cuda_pair *pairs;
    size_t pairs_count;
};

/* As in skep-checkpoint, a message does not name process 1. */
static struct status blame(const struct cuda_job *j, int pid, struct status s, struct errmsg *msg)
{
    if (status_is_ok(s) || pid == j->first_pid) {
        return s;
    }
    return process_blame(pid, s, msg);
}

static struct status users_find(struct cuda_job *j, struct errmsg *msg)
{
    struct processes all;
    TRY(processes_list(j->first_pid, &all, msg));
    for (size_t i = 0; i < all.count; i++) {
        bool uses = false;
        TRY(blame(j, all.pids[i], version_check(all.pids[i], msg), msg));
        TRY(blame(j, all.pids[i], uses_cuda(j->cuda, all.pids[i], &uses, msg), msg));
        if (uses) {
            j->users.pids[j->users.count++] = all.pids[i];
        }
    }
    return status_ok();
}

/* ---- Stages ---- */

static struct status lock(const struct cuda_job *j, int pid, struct errmsg *msg)
{
    struct cuda_lock_args args = {.timeout_ms = j->lock_ms};
    const int code = j->cuda->lock(pid, &args);
    if (code == CUDA_NOT_READY || code == CUDA_TIMEOUT) {
        return status_fail(msg, STATUS_TIMEOUT, "its work on the GPU did not finish within %u ms",
                           j->lock_ms);
    }
    return answer(j->cuda, code, "cuCheckpointProcessLock", msg);
}

static struct status checkpoint(const struct cuda_job *j, int pid, struct errmsg *msg)
{
    struct cuda_checkpoint_args args = {};
    return answer(j->cuda, j->cuda->checkpoint(pid, &args), "cuCheckpointProcessCheckpoint", msg);
}

static struct status restore(const struct cuda_job *j, int pid, struct errmsg *msg)
{
    struct cuda_restore_args args = {.pairs_count = (unsigned)j->pairs_count};
    if (j->pairs_count > 0) {
        args.pairs = j->pairs;
    }
    return answer(j->cuda, j->cuda->restore(pid, &args), "cuCheckpointProcessRestore", msg);
}

static struct status unlock(const struct cuda_job *j, int pid, struct errmsg *msg)
{
    struct cuda_unlock_args args = {};
    return answer(j->cuda, j->cuda->unlock(pid, &args), "cuCheckpointProcessUnlock", msg);
}

/* One stage for one process, on a thread of its own. */
struct cuda_stage_call {
    pthread_t thread;
    struct status (*stage)(const struct cuda_job *j, int pid, struct errmsg *msg);
    const struct cuda_job *job;
    int pid;
    struct status result;
    struct errmsg msg;
};

/* A cell can delay the driver's calls for long enough that the PID of a process that has exited
 * goes to a process of another cell. So the PID is checked just before each call. */
static void *call_run(void *data)
{
    struct cuda_stage_call *call = data;
    if (!process_descends_from(call->pid, call->job->first_pid)) {
        call->result = status_fail(&call->msg, STATUS_FAILED, "a process with CUDA has exited");
        return nullptr;
    }
    const struct status s = call->stage(call->job, call->pid, &call->msg);
    call->result = blame(call->job, call->pid, s, &call->msg);
    return nullptr;
}

/* Runs a stage for all processes at once, and returns the first failure. The calls may
 * wait for each other, and each GPU copies its memory over a link of its own. */
static struct status
stage_run(const struct cuda_job *j,
          struct status (*stage)(const struct cuda_job *, int, struct errmsg *), struct errmsg *msg)
{
    struct cuda_stage_call calls[PROCESSES_MAX];
    size_t started = 0;
    int error = 0;
    for (; started < j->users.count; started++) {
        struct cuda_stage_call *call = &calls[started];
        *call = (struct cuda_stage_call){.stage = stage, .job = j, .pid = j->users.pids[started]};
        error = pthread_create(&call->thread, nullptr, call_run, call);
        if (error != 0) {
            break;
        }
    }
    for (size_t i = 0; i < started; i++) {
        CHECK(pthread_join(calls[i].thread, nullptr) == 0);
    }
    if (error != 0) {
        return status_fail(msg, status_from_errno(error), "start a thread: %s", strerror(error));
    }
    for (const struct cuda_stage_call *call = calls; call < calls + started; call++) {
        if (!status_is_ok(call->result)) {
            return status_fail(msg, call->result.code, "%s", call->msg.text);
        }
    }
    return status_ok();
}

/* All processes are locked first, because work that one has begun may wait for another. */
struct status cuda_park(const struct cuda *c, int pid, unsigned lock_ms, struct errmsg *msg)
{
    struct cuda_job j = {.cuda = c, .first_pid = pid, .lock_ms = lock_ms};
    TRY(users_find(&j, msg));
    TRY(stage_run(&j, lock, msg));
    return stage_run(&j, checkpoint, msg);
}

/* No process continues before all have their memory back. */
struct status cuda_resume(const struct cuda *c, int pid, struct cuda_pair *pairs, size_t count,
                          struct errmsg *msg)
{
    struct cuda_job j = {.cuda = c, .first_pid = pid, .pairs = pairs, .pairs_count = count};
    TRY(users_find(&j, msg));
    if (j.users.count == 0) {
        return status_ok();
    }
    /* Without persistence mode the devices sleep until somebody does this. */
    TRY(answer(c, c->init(0), "cuInit", msg));
    TRY(stage_run(&j, restore, msg));
    return stage_run(&j, unlock, msg);
}

/* ---- Names of GPUs ---- */

static int digit_of(char c)
{
    static const char digits[] = "0123456789abcdef";
    const char *at = c != '\0' ? strchr(digits, c | 0x20) : nullptr;
    return at != nullptr ? (int)(at - digits) : -1;
}

struct status cuda_uuid_parse(const char *text, struct cuda_uuid *out, struct errmsg *msg)
{
    struct cuda_uuid uuid = {};
    size_t digits = 0;
    const char *at = strchr(text, '-'); /* Behind the kind: GPU or MIG. */
    for (; at != nullptr && *at != '\0'; at++) {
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
