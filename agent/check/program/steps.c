#include "agent/check/program/steps.h"

#include "agent/check/program/check_program.h"
#include "agent/check/program/kernel.h"
#include "agent/gpu/cdi_command.h"

#include <dlfcn.h>
#include <errno.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { BYTES = STEPS_WORDS * sizeof(uint32_t), BLOCK_THREADS = 128 };

#define CALL(...) TRY(DRIVER(&s->driver, msg, __VA_ARGS__))
#define FIX_CDI CHECK_FIX "if the node has a CDI file, run " GPU_CDI_COMMAND

static struct status pass(struct steps *s, const char *what)
{
    const size_t used = strlen(s->passed);
    (void)snprintf(s->passed + used, sizeof s->passed - used, "%s%s", used > 0 ? ", " : "", what);
    return status_ok();
}

/* ---- Test data ---- */

enum content { AS_WRITTEN, AS_COMPUTED };

static uint32_t word_at(uint32_t index, enum content content)
{
    const uint32_t word = (index + 1) * UINT32_C(0x9E3779B1);
    return content == AS_COMPUTED ? 3 * word + index : word;
}

static void words_fill(uint32_t *words)
{
    for (uint32_t i = 0; i < STEPS_WORDS; i++) {
        words[i] = word_at(i, AS_WRITTEN);
    }
}

static struct status words_compare(const uint32_t *words, enum content content, const char *after,
                                   struct errmsg *msg)
{
    for (uint32_t i = 0; i < STEPS_WORDS; i++) {
        if (words[i] != word_at(i, content)) {
            return status_fail(msg, STATUS_FAILED, "wrong data after %s: word %u is %#x, not %#x",
                               after, i, words[i], word_at(i, content));
        }
    }
    return status_ok();
}

static struct status device_use(struct steps *s, int ordinal, struct errmsg *msg)
{
    if (s->contexts[ordinal] == nullptr) {
        CALL(context, &s->contexts[ordinal], s->devices[ordinal]);
    }
    CALL(use, s->contexts[ordinal]);
    return status_ok();
}

/* Allocates memory on the device and fills it. */
static struct status device_fill(struct steps *s, int ordinal, uint64_t *memory, struct errmsg *msg)
{
    TRY(device_use(s, ordinal, msg));
    words_fill(s->words);
    CALL(alloc, memory, BYTES);
    CALL(upload, *memory, s->words, BYTES);
    CALL(synchronize, ); /* An upload may return before the device has the data. */
    return status_ok();
}

static struct status device_compare(struct steps *s, uint64_t memory, enum content content,
                                    const char *after, struct errmsg *msg)
{
    memset(s->words, 0, BYTES);
    CALL(download, s->words, memory, BYTES);
    return words_compare(s->words, content, after, msg);
}

/* ---- One device ---- */

static struct status step_init(struct steps *s, struct errmsg *msg)
{
    TRY(driver_load(&s->driver, "libcuda.so.1", msg));
    CALL(init, 0);
    CALL(count, &s->count);
    if (s->count < 1 || s->count > STEPS_DEVICES_MAX) {
        return status_fail(msg, STATUS_FAILED, "CUDA sees %d devices" FIX_CDI, s->count);
    }
    for (int i = 0; i < s->count; i++) {
        int mode = 0;
        CALL(device, &s->devices[i], i);
        CALL(attribute, &mode, DRIVER_ATTRIBUTE_COMPUTE_MODE, s->devices[i]);
        if (mode == DRIVER_MODE_PROHIBITED) {
            return status_fail(msg, STATUS_FAILED,
                               "the compute mode is PROHIBITED" CHECK_FIX
                               "run nvidia-smi --compute-mode=DEFAULT");
        }
        s->exclusive = s->exclusive || mode == DRIVER_MODE_EXCLUSIVE;
    }
    return pass(s, "cuInit");
}

static struct status step_uuid(struct steps *s, struct errmsg *msg)
{
    const char *assigned = getenv("SKEP_GPUS");
    if (assigned == nullptr) {
        return status_fail(msg, STATUS_INVALID, "SKEP_GPUS is not set");
    }
    int count = 1;
    for (const char *at = assigned; *at != '\0'; at++) {
        count += *at == ',';
    }
    if (s->count != count) {
        return status_fail(msg, STATUS_FAILED, "CUDA sees %d devices instead of %d" FIX_CDI,
                           s->count, count);
    }
    for (int i = 0; i < s->count; i++) {
        struct cuda_uuid uuid = {};
        char text[40];
        CALL(uuid, &uuid, s->devices[i]);
        for (size_t k = 0, used = 0; k < sizeof uuid.bytes; k++) {
            const bool dash = k == 4 || k == 6 || k == 8 || k == 10;
            used += (size_t)snprintf(text + used, sizeof text - used, "%s%02x", dash ? "-" : "",
                                     uuid.bytes[k]);
        }
        if (strcasestr(assigned, text) == nullptr) {
            return status_fail(msg, STATUS_FAILED,
                               "CUDA sees the device %s, which was not assigned" FIX_CDI, text);
        }
    }
    return pass(s, "UUID");
}

static struct status kernel_run(struct steps *s, uint64_t memory, struct errmsg *msg)
{
    void *module = nullptr, *arguments[] = {&memory};
    if (s->kernel == nullptr) {
        CALL(module, &module, kernel_ptx);
        CALL(kernel, &s->kernel, module, KERNEL_NAME);
    }
    CALL(launch, s->kernel, STEPS_WORDS / BLOCK_THREADS, 1, 1, BLOCK_THREADS, 1, 1, 0, nullptr,
         arguments, nullptr);
    CALL(synchronize, );
    return status_ok();
}

static struct status step_kernel(struct steps *s, struct errmsg *msg)
{
    uint64_t memory = 0;
    TRY(device_fill(s, 0, &memory, msg));
    TRY(device_compare(s, memory, AS_WRITTEN, "a copy", msg));
    TRY(kernel_run(s, memory, msg));
    TRY(device_compare(s, memory, AS_COMPUTED, "a kernel", msg));
    return pass(s, "kernel");
}

static struct status step_pinned(struct steps *s, struct errmsg *msg)
{
    uint64_t memory = 0;
    void *pinned = s->words;
    TRY(device_use(s, 0, msg));
    CALL(alloc, &memory, BYTES);
    CALL(alloc_pinned, &pinned, BYTES);
    words_fill(pinned);
    CALL(upload, memory, pinned, BYTES);
    memset(pinned, 0, BYTES);
    CALL(download, pinned, memory, BYTES);
    TRY(words_compare(pinned, AS_WRITTEN, "a copy of pinned memory", msg));
    return pass(s, "pinned memory");
}

static struct status step_managed(struct steps *s, struct errmsg *msg)
{
    int supported = 0;
    uint64_t memory = 0;
    CALL(attribute, &supported, DRIVER_ATTRIBUTE_MANAGED_MEMORY, s->devices[0]);
    if (supported == 0) {
        return pass(s, "no managed memory on this device");
    }
    TRY(device_use(s, 0, msg));
    CALL(alloc_managed, &memory, BYTES, DRIVER_ATTACH_GLOBAL);
    uint32_t *words;
    memcpy(&words, &memory, sizeof memory);
    words_fill(words);
    TRY(kernel_run(s, memory, msg));
    TRY(words_compare(words, AS_COMPUTED, "a kernel on managed memory", msg));
    return pass(s, "managed memory");
}

/* ---- Several devices and processes ---- */

/* Copies from each device to the next, as a ring of NCCL does. */
static struct status step_peer(struct steps *s, struct errmsg *msg)
{
    int direct = 0;
    for (int from = 0; from < s->count; from++) {
        const int to = (from + 1) % s->count;
        uint64_t source = 0, target = 0;
        int can = 0;
        TRY(device_fill(s, from, &source, msg));
        TRY(device_use(s, to, msg));
        CALL(can_peer, &can, s->devices[to], s->devices[from]);
        if (can != 0) {
            CALL(enable_peer, s->contexts[from], 0);
            direct++;
        }
        CALL(alloc, &target, BYTES);
        CALL(copy_peer, target, s->contexts[to], source, s->contexts[from], BYTES);
        CALL(synchronize, );
        TRY(device_compare(s, target, AS_WRITTEN, "a peer copy", msg));
    }
    char text[64];
    (void)snprintf(text, sizeof text, "%d peer copies (%d direct)", s->count, direct);
    return pass(s, text);
}

static struct status second_read(struct steps *s, const struct driver_ipc_handle *handle,
                                 struct errmsg *msg)
{
    uint64_t memory = 0;
    int can = 0;
    TRY(step_init(s, msg));
    if (s->count > 1) {
        CALL(can_peer, &can, s->devices[1], s->devices[0]);
    }
    TRY(device_use(s, can != 0 ? 1 : 0, msg));
    CALL(ipc_open, &memory, *handle, DRIVER_IPC_LAZY_PEERS);
    return device_compare(s, memory, AS_WRITTEN, "opening a memory handle", msg);
}

/* Starts the process that receives a memory handle. CUDA does not work in a child that is forked
 * after cuInit, so this comes first. */
static struct status second_start(struct steps *s, struct errmsg *msg)
{
    int ends[2];
    const pid_t pid =
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (pid < 0) {
        return status_fail(msg, STATUS_FAILED, "start a second process: %s", strerror(errno));
    }
    if (pid > 0) {
        (void)close(ends[1]);
        s->second_fd = ends[0];
        return status_ok();
    }
    struct driver_ipc_handle handle;
    struct errmsg answer = {""};
    (void)close(ends[0]);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (recv(ends[1], &handle, sizeof handle, 0) == (ssize_t)sizeof handle) {
        (void)!status_is_ok(second_read(s, &handle, &answer));
        (void)send(ends[1], &answer, sizeof answer, MSG_NOSIGNAL);
    }
    _exit(0);
}

static struct status step_ipc(struct steps *s, struct errmsg *msg)
{
    uint64_t memory = 0;
    struct driver_ipc_handle handle = {};
    struct errmsg answer;
    if (s->exclusive) {
        return pass(s, "no second process in exclusive compute mode");
    }
    TRY(device_fill(s, 0, &memory, msg));
    CALL(ipc_get, &handle, memory);
    if (send(s->second_fd, &handle, sizeof handle, MSG_NOSIGNAL) < 0 ||
        recv(s->second_fd, &answer, sizeof answer, 0) != (ssize_t)sizeof answer) {
        return status_fail(msg, STATUS_FAILED, "the process that opens a memory handle crashed");
    }
    (void)wait(nullptr);
    return answer.text[0] == '\0'
               ? pass(s, "memory shared between processes")
               : status_fail(msg, STATUS_FAILED, "in a second process: %.400s", answer.text);
}

/* ---- Snapshots ---- */

static struct status device_save(struct steps *s, struct errmsg *msg)
{
    TRY(step_init(s, msg));
    return device_fill(s, 0, &s->saved, msg);
}

/* A driver may report a good restore, and fail only at the next kernel. */
static struct status device_verify(struct steps *s, struct errmsg *msg)
{
    TRY(device_compare(s, s->saved, AS_WRITTEN, "the restore of device memory", msg));
    TRY(kernel_run(s, s->saved, msg));
    return device_compare(s, s->saved, AS_COMPUTED, "a kernel on restored device memory", msg);
}

/* Like the front end of a model server, which asks about the GPUs and computes nothing. */
static struct status nvml_begin(struct steps *, struct errmsg *msg)
{
    void *library = dlopen("libnvidia-ml.so.1", RTLD_NOW);
    void *found = library != nullptr ? dlsym(library, "nvmlInit_v2") : nullptr;
    if (found == nullptr) {
        return status_fail(msg, STATUS_FAILED, "%.200s" FIX_CDI, dlerror());
    }
    int (*init)(void);
    memcpy(&init, &found, sizeof found);
    driver_announce("nvmlInit_v2");
    const int code = init();
    if (code != 0) {
        return status_fail(msg, STATUS_FAILED, "nvmlInit_v2: error (%d)", code);
    }
    return status_ok();
}

struct status steps_before_snapshot(struct steps *s, struct errmsg *msg)
{
    words_fill(s->words);
    if (getenv("SKEP_GPUS") == nullptr) {
        return status_ok();
    }
    s->has_children = getenv(CHECK_CHILDREN_VARIABLE) != nullptr;
    if (!s->has_children) {
        return device_save(s, msg);
    }
    s->cuda_child = (struct check_child){
        .name = "a child with CUDA", .before = device_save, .after = device_verify};
    s->nvml_child = (struct check_child){.name = "a child with only NVML", .before = nvml_begin};
    TRY(child_start(&s->cuda_child, s, msg));
    TRY(child_start(&s->nvml_child, s, msg));
    TRY(step_init(s, msg));
    if (s->exclusive) {
        return status_ok(); /* The child has the only context. */
    }
    return device_fill(s, 0, &s->saved, msg);
}

static struct status step_restored(struct steps *s, struct errmsg *msg)
{
    TRY(words_compare(s->words, AS_WRITTEN, "the restore", msg));
    if (s->saved == 0 && !s->has_children) {
        return pass(s, "the restored memory is intact");
    }
    if (s->saved != 0) {
        TRY(device_verify(s, msg));
    }
    if (!s->has_children) {
        return pass(s, "the restored device memory is intact");
    }
    TRY(child_ask(&s->cuda_child, msg));
    TRY(child_ask(&s->nvml_child, msg));
    return pass(s, "the restored device memory is intact, with several processes");
}

static struct status step_run(struct steps *s, const char *name, size_t size, struct errmsg *msg)
{
    static const struct {
        const char *name;
        struct status (*run)(struct steps *s, struct errmsg *msg);
    } all[] = {{"init", step_init},     {"uuid", step_uuid},        {"kernel", step_kernel},
               {"pinned", step_pinned}, {"managed", step_managed},  {"peer", step_peer},
               {"ipc", step_ipc},       {"restored", step_restored}};
    for (size_t i = 0; i < countof(all); i++) {
        if (strlen(all[i].name) == size && memcmp(all[i].name, name, size) == 0) {
            return all[i].run(s, msg);
        }
    }
    return status_fail(msg, STATUS_INVALID, "no step is named %.*s", (int)size, name);
}

struct status steps_run(struct steps *s, const char *list, struct errmsg *msg)
{
    s->passed[0] = '\0';
    if (strstr(list, "ipc") != nullptr) {
        TRY(second_start(s, msg));
    }
    for (const char *at = list; *at != '\0'; at += *at == ',' ? 1 : 0) {
        const size_t size = strcspn(at, ",");
        TRY(step_run(s, at, size, msg));
        at += size;
    }
    return list[0] == '\0' ? pass(s, "a function answers") : status_ok();
}
