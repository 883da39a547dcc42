/* A libcuda.so.1 with the real functions' names, arguments and structs, for both sides of a
 * checkpoint. In a function's process it has memory on devices: their nodes /dev/nvidiaN are open
 * and mapped while the process runs, N being the last byte of a device's UUID. On a checkpoint the
 * content goes to the process's own memory and the nodes are closed, but /dev/nvidiactl stays open;
 * a restore brings it back. Calls wait while the process is locked. Whatever is left out, swapped
 * or mistaken is an error as the driver gives it, or seen in what is read.
 *
 * The other side reaches the process as the real library does: through descriptors that it finds
 * below /proc, and by the name of a thread. Like the real library, cuInit names that thread through
 * /proc, and a process with device memory listens on an abstract socket.
 *
 *     $FAKE_CUDA_DEV     where the nodes are, instead of /dev
 *     $CUDA_VISIBLE_DEVICES  the devices' UUIDs, for a host without nodes
 *     $FAKE_CUDA_FAULT   see fake_cuda_compute.c
 *     fakeCudaAnswer     what the next checkpoint call to this process answers; below 0: it never
 *                        does
 *     fakeCudaRank       see fake_cuda_ranks.c
 *
 * Built with FAKE_CUDA_OLD it lacks what drivers before CUDA 12.8 lack. */
#include "tests/unit/gpu/fake_cuda.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { PAIRS_MAX = 8 };

struct uuid {
    uint8_t bytes[16];
};
struct pair {
    struct uuid from, to;
};

#define THREAD_NAME "cuda00001400006"

/* ---- The process with a device ---- */

enum state { RUNNING, LOCKED, CHECKPOINTED };

struct order {
    enum verb verb;
    unsigned pairs_count;
    struct pair pairs[PAIRS_MAX];
};

/* Where the process has its two pipes: orders and answers, each to read and to write. */
enum { ORDER_OUT = 200, ORDER_IN, ANSWER_OUT, ANSWER_IN };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t unlocked = PTHREAD_COND_INITIALIZER;
static pid_t initialized; /* the process that has called cuInit */
static enum state state;
static int next_answer;
static struct uuid uuids[NODES_MAX];
static int uuids_count;
static int node_fds[NODES_MAX];
static bool has_devices; /* the process has made its first allocation or copy */
static bool was_restored;

static int file_open(const char *name)
{
    char path[256];
    const char *folder = getenv("FAKE_CUDA_DEV");
    (void)snprintf(path, sizeof path, "%s/%s", folder != nullptr ? folder : "/dev", name);
    return open(path, O_RDWR | O_CLOEXEC);
}

static int node_open(unsigned number)
{
    char name[32];
    if (getenv("CUDA_VISIBLE_DEVICES") != nullptr) {
        return open("/dev/zero", O_RDWR | O_CLOEXEC);
    }
    (void)snprintf(name, sizeof name, "nvidia%u", number);
    return file_open(name);
}

static void nodes_close(int count)
{
    for (int i = 0; i < count; i++) {
        (void)close(node_fds[i]);
    }
}

/* Opens the nodes of all devices, or of none. */
static bool nodes_open(const struct uuid devices[])
{
    for (int i = 0; i < uuids_count; i++) {
        node_fds[i] = node_open(devices[i].bytes[15]);
        if (node_fds[i] < 0) {
            nodes_close(i);
            return false;
        }
    }
    return true;
}

static int checkpoint_take(void)
{
    int code = SUCCESS;
    if (getpid() != 1 && fake_fault("child", &code)) {
        return code;
    }
    code = fake_memory_park();
    nodes_close(uuids_count);
    return code;
}

/* A list of pairs must name each device that the process sees, also one without memory. */
static bool targets_find(const struct order *o, struct uuid targets[NODES_MAX])
{
    for (int i = 0; i < uuids_count; i++) {
        bool named = o->pairs_count == 0;
        targets[i] = uuids[i];
        for (unsigned k = 0; k < o->pairs_count; k++) {
            if (memcmp(&o->pairs[k].from, &uuids[i], sizeof uuids[i]) == 0) {
                targets[i] = o->pairs[k].to;
                named = true;
            }
        }
        if (!named) {
            return false;
        }
    }
    return true;
}

static int restore_take(const struct order *o)
{
    struct uuid targets[NODES_MAX];
    const size_t targets_bytes = (size_t)uuids_count * sizeof targets[0];
    int code = SUCCESS;
    if (!targets_find(o, targets)) {
        return INVALID_VALUE;
    }
    const bool moves = memcmp(targets, uuids, targets_bytes) != 0;
    if (moves && fake_fault("move", &code)) {
        return code;
    }
    const bool pretends = fake_fault("cuCheckpointProcessRestore", &code);
    if (code != SUCCESS) {
        return code;
    }
    if (!nodes_open(targets)) {
        return OPERATING_SYSTEM;
    }
    memcpy(uuids, targets, targets_bytes);
    was_restored = true;
    return fake_memory_restore(node_fds, !pretends);
}

static int order_take(const struct order *o)
{
    static const struct {
        enum state from, to;
    } moves[] = {[LOCK] = {RUNNING, LOCKED},
                 [CHECKPOINT] = {LOCKED, CHECKPOINTED},
                 [RESTORE] = {CHECKPOINTED, LOCKED},
                 [UNLOCK] = {LOCKED, RUNNING}};
    int code = next_answer;
    if (code < 0) {
        fake_hang();
    }
    next_answer = SUCCESS;
    if (code != SUCCESS) {
        return code;
    }
    if (state != moves[o->verb].from) {
        return ILLEGAL_STATE;
    }
    code = fake_ranks_before(o->verb);
    if (code == SUCCESS && o->verb == CHECKPOINT) {
        code = checkpoint_take();
    }
    if (code == SUCCESS && o->verb == RESTORE) {
        code = restore_take(o);
    }
    if (code != SUCCESS) {
        return code;
    }
    state = moves[o->verb].to;
    fake_ranks_after(o->verb);
    (void)pthread_cond_broadcast(&unlocked);
    return SUCCESS;
}

static void *orders_serve(void *data)
{
    struct order order;
    while (read(ORDER_OUT, &order, sizeof order) == (ssize_t)sizeof order) {
        (void)pthread_mutex_lock(&mutex);
        int answer = order_take(&order);
        (void)pthread_mutex_unlock(&mutex);
        if (write(ANSWER_IN, &answer, sizeof answer) != (ssize_t)sizeof answer) {
            break;
        }
    }
    return data;
}

static bool orders_open(void)
{
    pthread_t thread;
    for (int at = ORDER_OUT; at <= ANSWER_OUT; at += 2) {
        int ends[2];
        if (pipe2(ends, O_CLOEXEC) != 0 || dup3(ends[0], at, O_CLOEXEC) != at ||
            dup3(ends[1], at + 1, O_CLOEXEC) != at + 1) {
            return false;
        }
        (void)close(ends[0]);
        (void)close(ends[1]);
    }
    return pthread_create(&thread, nullptr, orders_serve, nullptr) == 0;
}

static bool listener_open(void)
{
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    struct stat space;
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    if (fd < 0 || stat("/proc/self/ns/pid", &space) != 0) {
        return false;
    }
    const int size = snprintf(at.sun_path + 1, sizeof at.sun_path - 1, "cuda-uvmfd-%lu-%d",
                              (unsigned long)space.st_ino, (int)getpid());
    const size_t with_nuls = offsetof(struct sockaddr_un, sun_path) + (size_t)size + 2;
    return bind(fd, (struct sockaddr *)&at, (socklen_t)with_nuls) == 0 && listen(fd, 128) == 0;
}

static int devices_get(void)
{
    if (uuids_count == 0 || !nodes_open(uuids)) {
        return NO_DEVICE;
    }
    has_devices = orders_open() && listener_open();
    return has_devices ? SUCCESS : OPERATING_SYSTEM;
}

/* Reads "GPU-0a1b-..." up to the next comma. */
static const char *uuid_read(const char *text, struct uuid *out)
{
    *out = (struct uuid){};
    text += strcspn(text, "-,");
    for (size_t digits = 0; *text != '\0' && *text != ','; text++) {
        if (*text != '-' && digits < 2 * sizeof out->bytes) {
            uint8_t *byte = &out->bytes[digits++ / 2];
            *byte = (uint8_t)(*byte << 4 | strtol((char[]){*text, '\0'}, nullptr, 16));
        }
    }
    return *text == ',' ? text + 1 : text;
}

static void devices_find(void)
{
    const char *visible = getenv("CUDA_VISIBLE_DEVICES");
    uuids_count = 0;
    while (visible != nullptr && *visible != '\0' && uuids_count < NODES_MAX) {
        visible = uuid_read(visible, &uuids[uuids_count++]);
    }
    for (unsigned i = 0; visible == nullptr && i < NODES_MAX; i++) {
        const int fd = node_open(i);
        if (fd >= 0) {
            (void)close(fd);
            uuids[uuids_count++] = (struct uuid){.bytes[15] = (uint8_t)i};
        }
    }
}

int fake_devices(void)
{
    return uuids_count;
}

static pid_t named_thread;

static void *thread_idle(void *started)
{
    named_thread = gettid();
    (void)sem_post(started);
    while (pause() < 0) {
    }
    return nullptr;
}

static bool thread_start(void)
{
    static sem_t started;
    pthread_t thread;
    char path[64];
    if (sem_init(&started, 0, 0) != 0 ||
        pthread_create(&thread, nullptr, thread_idle, &started) != 0 || sem_wait(&started) != 0) {
        return false;
    }
    (void)snprintf(path, sizeof path, "/proc/self/task/%d/comm", (int)named_thread);
    FILE *name = fopen(path, "wbe");
    return name != nullptr && fputs(THREAD_NAME, name) >= 0 && fclose(name) == 0;
}

/* Waits until the process may use its device; SUCCESS: with the mutex held. */
static int begin(void)
{
    (void)pthread_mutex_lock(&mutex);
    while (state != RUNNING) {
        (void)pthread_cond_wait(&unlocked, &mutex);
    }
    int code = SUCCESS;
    if (initialized != getpid()) {
        code = NOT_INITIALIZED;
    } else if (!has_devices) {
        code = devices_get();
    } else if (was_restored) {
        (void)fake_fault("restored", &code);
    }
    if (code != SUCCESS) {
        (void)pthread_mutex_unlock(&mutex);
    }
    return code;
}

EXPORT int cuInit(unsigned flags);
EXPORT int cuInit(unsigned flags)
{
    PLAY_FAULT();
    if (flags != 0 || initialized == getpid()) {
        return flags != 0 ? INVALID_VALUE : SUCCESS;
    }
    if (!thread_start()) {
        return OPERATING_SYSTEM;
    }
    devices_find();
    (void)file_open("nvidiactl"); /* It is never closed. A host without nodes lacks it. */
    initialized = getpid();
    return SUCCESS;
}

EXPORT int cuGetErrorName(int code, const char **name);
EXPORT int cuGetErrorName(int code, const char **name)
{
    *name = code == OUT_OF_MEMORY ? "CUDA_ERROR_OUT_OF_MEMORY"
            : code == 802         ? "CUDA_ERROR_SYSTEM_NOT_READY"
                                  : nullptr;
    return *name != nullptr ? SUCCESS : INVALID_VALUE;
}

FUNCTION(cuMemAlloc_v2, uint64_t *address, size_t size)
{
    PLAY_FAULT();
    return fake_alloc(address, size);
}

int fake_alloc(uint64_t *address, size_t size)
{
    int code = begin();
    if (code != SUCCESS) {
        return code;
    }
    const int device = fake_current_device();
    code = fake_memory_add(device, node_fds[device], size, address);
    (void)pthread_mutex_unlock(&mutex);
    return code;
}

EXPORT int cuMemcpyHtoD_v2(uint64_t to, const void *from, size_t size);
EXPORT int cuMemcpyHtoD_v2(uint64_t to, const void *from, size_t size)
{
    PLAY_FAULT();
    int code = begin();
    if (code == SUCCESS) {
        memcpy((void *)(uintptr_t)to, from, size);
        (void)pthread_mutex_unlock(&mutex);
    }
    return code;
}

EXPORT int cuMemcpyDtoH_v2(void *to, uint64_t from, size_t size);
EXPORT int cuMemcpyDtoH_v2(void *to, uint64_t from, size_t size)
{
    PLAY_FAULT();
    int code = begin();
    if (code == SUCCESS) {
        memcpy(to, (const void *)(uintptr_t)from, size);
        (void)pthread_mutex_unlock(&mutex);
    }
    return code;
}

FUNCTION(cuDeviceGetUuid_v2, struct uuid *out, int ordinal)
{
    PLAY_FAULT();
    if (ordinal < 0 || ordinal >= uuids_count) {
        return INVALID_DEVICE;
    }
    *out = uuids[ordinal];
    return SUCCESS;
}

FUNCTION(cuDeviceGetUuid, struct uuid *out, int ordinal)
{
    return cuDeviceGetUuid_v2(out, ordinal);
}

EXPORT void fakeCudaAnswer(int code);
EXPORT void fakeCudaAnswer(int code)
{
    next_answer = code;
}

/* ---- The process that parks others ---- */

#ifndef FAKE_CUDA_OLD

static int end_open(int pid, int number, int flags)
{
    char path[64];
    char link[64] = "";
    (void)snprintf(path, sizeof path, "/proc/%d/fd/%d", pid, number);
    if (readlink(path, link, sizeof link - 1) < 0 || strncmp(link, "pipe:", 5) != 0) {
        return -1;
    }
    return open(path, flags | O_CLOEXEC);
}

static bool has_named_thread(int pid)
{
    char text[64];
    glob_t names = {};
    bool has = false;
    (void)snprintf(text, sizeof text, "/proc/%d/task/*/comm", pid);
    (void)glob(text, 0, nullptr, &names);
    for (size_t i = 0; i < names.gl_pathc && !has; i++) {
        FILE *f = fopen(names.gl_pathv[i], "re");
        has = f != nullptr && fgets(text, sizeof text, f) != nullptr &&
              strcmp(text, THREAD_NAME "\n") == 0;
        (void)(f != nullptr && fclose(f));
    }
    globfree(&names);
    return has;
}

static int ask(int pid, const struct order *order)
{
    if (!has_named_thread(pid)) {
        return NOT_INITIALIZED; /* It may have inherited the pipes. */
    }
    int to = end_open(pid, ORDER_IN, O_WRONLY);
    int from = end_open(pid, ANSWER_OUT, O_RDONLY);
    int answer = INVALID_VALUE;
    if (to >= 0 && from >= 0 &&
        (write(to, order, sizeof *order) != (ssize_t)sizeof *order ||
         read(from, &answer, sizeof answer) != (ssize_t)sizeof answer)) {
        answer = OPERATING_SYSTEM;
    }
    (void)(to >= 0 && close(to));
    (void)(from >= 0 && close(from));
    return answer;
}

static bool is_zero(const void *bytes, size_t size)
{
    static const uint8_t zeros[64];
    return memcmp(bytes, zeros, size) == 0;
}

struct lock_args {
    unsigned timeout_ms, reserved[15];
};
struct restore_args {
    const struct pair *pairs;
    unsigned pairs_count;
    uint8_t reserved[52];
};

EXPORT int cuCheckpointProcessGetRestoreThreadId(int pid, int *thread);
EXPORT int cuCheckpointProcessGetRestoreThreadId(int pid, int *thread)
{
    PLAY_FAULT();
    const int end = end_open(pid, ORDER_IN, O_WRONLY);
    *thread = pid;
    if (end < 0) {
        return NOT_INITIALIZED;
    }
    (void)close(end);
    /* NVIDIA does not document the code for a child that has only inherited descriptors. */
    return has_named_thread(pid) ? SUCCESS : OPERATING_SYSTEM;
}

EXPORT int cuCheckpointProcessLock(int pid, const struct lock_args *args);
EXPORT int cuCheckpointProcessLock(int pid, const struct lock_args *args)
{
    const struct order order = {.verb = LOCK};
    return is_zero(args->reserved, sizeof args->reserved) ? ask(pid, &order) : INVALID_VALUE;
}

EXPORT int cuCheckpointProcessCheckpoint(int pid, const void *args);
EXPORT int cuCheckpointProcessCheckpoint(int pid, const void *args)
{
    const struct order order = {.verb = CHECKPOINT};
    return is_zero(args, 64) ? ask(pid, &order) : INVALID_VALUE;
}

EXPORT int cuCheckpointProcessRestore(int pid, const struct restore_args *args);
EXPORT int cuCheckpointProcessRestore(int pid, const struct restore_args *args)
{
    struct order order = {.verb = RESTORE, .pairs_count = args->pairs_count};
    if (initialized != getpid()) {
        return NOT_INITIALIZED;
    }
    if (args->pairs_count > PAIRS_MAX || !is_zero(args->reserved, sizeof args->reserved)) {
        return INVALID_VALUE;
    }
    for (unsigned i = 0; i < args->pairs_count; i++) {
        order.pairs[i] = args->pairs[i];
    }
    return ask(pid, &order);
}

EXPORT int cuCheckpointProcessUnlock(int pid, const void *args);
EXPORT int cuCheckpointProcessUnlock(int pid, const void *args)
{
    const struct order order = {.verb = UNLOCK};
    return is_zero(args, 64) ? ask(pid, &order) : INVALID_VALUE;
}

#endif
