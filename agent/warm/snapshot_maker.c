#include "agent/warm/snapshot_maker.h"

#include "agent/gpu/parked.h"
#include "agent/instance/image_settings.h"
#include "agent/instance/instance_files.h"
#include "agent/instance/instance_root.h"
#include "agent/snapshot/format/layout.h"
#include "agent/snapshot/format/refusal.h"
#include "common/arena.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/function/layer_kind.h"
#include "common/log.h"
#include "common/manifest/sizes.h"
#include "common/manifest/web.h"
#include "common/mem.h"
#include "common/retention.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <utlist.h>

/* IDLE -> STARTS (until parked) -> WRITES (skep-checkpoint) -> TRIES -> ENDS (the last instance is
 * killed) -> IDLE. */
enum maker_phase { MAKER_IDLE, MAKER_STARTS, MAKER_WRITES, MAKER_TRIES, MAKER_ENDS };

enum { STATE_FD = 3, MEMORY_FD = 4, EXIT_REFUSED = 1 };
enum {
    MOUNTS_MAX = VOLUMES_MAX + LAYER_KINDS + 2, /* with the image and the scratch disk */
    MOUNT_BYTES = sizeof(SNAPSHOT_CACHE_PREFIX SNAPSHOT_WATCHED_PREFIX) + VOLUME_PATH_BYTES_MAX,
    PROGRAM_ARGS_MAX = 16 + MOUNTS_MAX,
};
enum {
    GPU_WAIT_MS_MAX = 30 * 60 * 1000, /* for GPUs that nobody needs; another start asks again */
    GPU_REST_MS = 10 * 1000,          /* after a start has needed one: it comes again for it */
};

#define GPU_WAITS "waiting for a free GPU of the same kind"
#define GPU_LOST "its GPU was needed for an instance: waiting for a free GPU"

/* One revision whose turn comes. */
struct snapshot_job {
    struct arena arena;
    struct start start;
    uint64_t memory_bytes; /* that its instance is expected to need */
    uint64_t since_ms;     /* of the loop */
    struct snapshot_job *prev, *next;
};

struct snapshot_maker {
    struct snapshot_maker_config config;
    struct snapshot_job *jobs; /* the first is under way when not idle */
    enum maker_phase phase;
    struct id128 instance;
    bool instance_alive;
    struct cell_restore files;
    char gpus[PARKED_TEXT_BYTES]; /* the devices that it is made on, or "" */
    int said_fd;                  /* what skep-checkpoint says */
    uv_process_t process;
    bool process_alive;
    uv_timer_t deadline;
    uint64_t begun_us;
    uint64_t held_bytes, bytes_max; /* of the frozen instance, and of its snapshot */
    uint64_t gpus_after_ms;         /* no GPUs are taken before */
    bool loaded;                    /* the first instance is ready, and runs before_snapshot */
    bool written, good, refused;
    bool faulty;        /* the function's code or the trial has failed */
    bool wanted_secret; /* the code has looked for a secret before the snapshot */
    bool yielded;       /* its GPUs went to an instance: it has its turn again */
    char why[SNAPSHOT_TEXT_BYTES];
    bool quotes;      /* why ends with the function's own text, which is not logged */
    unsigned handles; /* that are open */
    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

static void job_free(struct snapshot_job *j)
{
    arena_close(&j->arena);
    mem_free(j);
}

static void files_close(struct snapshot_maker *m)
{
    cleanup_close(&m->files.state_fd);
    cleanup_close(&m->files.memory_fd);
    cleanup_close(&m->said_fd);
    m->files = (struct cell_restore){-1, -1};
    m->said_fd = -1;
}

static void maybe_closed(struct snapshot_maker *m)
{
    if (!m->closing || m->handles > 0) {
        return;
    }
    void (*closed)(void *data) = m->closed;
    void *data = m->closed_data;
    struct snapshot_job *j;
    struct snapshot_job *next;
    DL_FOREACH_SAFE(m->jobs, j, next) {
        DL_DELETE(m->jobs, j);
        job_free(j);
    }
    files_close(m);
    mem_free(m);
    closed(data);
}

static void next_begin(struct snapshot_maker *m);

/* ---- The end of one ---- */

static void outcome_tell(struct snapshot_maker *m, const struct start *s)
{
    struct errmsg msg = {};
    uint64_t ms = (uv_hrtime() / 1000 - m->begun_us) / 1000;
    if (m->good) {
        struct status put = snapshots_put(m->config.snapshots, s, m->gpus, &m->files, &msg);
        m->good = status_is_ok(put);
        if (!m->good) {
            (void)snprintf(m->why, sizeof m->why, "%.*s", (int)sizeof m->why - 1, msg.text);
        }
    }
    if (m->good) {
        LOG_INFO("snapshot created", LOG_STR("function", s->spec->name), LOG_UINT("ms", ms));
        return;
    }
    if (m->faulty && !m->refused) {
        snapshots_trial_failed(m->config.snapshots, &s->revision, m->why);
    } else {
        snapshots_not_made(m->config.snapshots, &s->revision, m->refused, m->why);
    }
    if (m->quotes) {
        quote_erase(m->why, sizeof m->why);
    }
    LOG_WARN("cannot create a snapshot", LOG_STR("function", s->spec->name),
             LOG_STR("why", m->why));
}

static void gpus_let_go(struct snapshot_maker *m)
{
    if (m->config.spare->count > 0) {
        spare_gpus_give_back(m->config.spare);
        m->config.gpus_changed(m->config.data);
    }
}

/* Nothing of this one lives any more: the next has its turn. */
static void maybe_idle(struct snapshot_maker *m)
{
    if (m->phase != MAKER_ENDS || m->instance_alive || m->process_alive || m->closing) {
        return;
    }
    (void)uv_timer_stop(&m->deadline);
    struct snapshot_job *done = m->jobs;
    DL_DELETE(m->jobs, done);
    if (m->yielded && status_is_ok(snapshots_making(m->config.snapshots, &done->start, GPU_LOST))) {
        DL_APPEND(m->jobs, done);
    } else {
        outcome_tell(m, &done->start);
        job_free(done);
    }
    files_close(m);
    gpus_let_go(m);
    m->quotes = false;
    m->phase = MAKER_IDLE;
    next_begin(m);
}

static void instance_kill(struct snapshot_maker *m)
{
    if (m->instance_alive) {
        instance_table_stop(m->config.instances, m->instance, true);
    }
}

/* One that could not be started, or has ended, has no number that is its own. */
static void process_kill(struct snapshot_maker *m)
{
    if (m->process_alive && uv_is_active((const uv_handle_t *)&m->process)) {
        (void)uv_process_kill(&m->process, SIGKILL);
    }
}

/* The first reason counts. */
static void give_up(struct snapshot_maker *m, const char *why)
{
    if (m->phase == MAKER_IDLE || m->phase == MAKER_ENDS) {
        return;
    }
    m->phase = MAKER_ENDS;
    (void)snprintf(m->why, sizeof m->why, "%s", why);
    process_kill(m);
    instance_kill(m);
    maybe_idle(m);
}

/* As give_up, for a failure that the instance's log may explain. */
static void give_up_faulty(struct snapshot_maker *m, const char *why)
{
    if (m->phase == MAKER_IDLE || m->phase == MAKER_ENDS) {
        return;
    }
    m->faulty = true;
    instance_table_keep_log(m->config.instances, m->instance);
    give_up(m, why);
}

static void on_deadline(uv_timer_t *timer)
{
    struct snapshot_maker *m = timer->data;
    static const char *const late[] = {
        [MAKER_STARTS] = "an instance was not ready in time",
        [MAKER_WRITES] = "the process could not be written in time",
        [MAKER_TRIES] = "a restored instance was not ready in time",
        [MAKER_IDLE] = "",
        [MAKER_ENDS] = "",
    };
    if (m->phase == MAKER_STARTS && m->loaded) {
        give_up_faulty(m, "before_snapshot did not finish within startup_timeout");
    } else {
        give_up_faulty(m, late[m->phase]);
    }
}

static void phase_begin(struct snapshot_maker *m, enum maker_phase phase, uint64_t ms)
{
    m->phase = phase;
    (void)uv_timer_start(&m->deadline, on_deadline, ms, 0);
}

/* ---- The steps ---- */

static struct status instance_begin(struct snapshot_maker *m, const struct cell_restore *files,
                                    struct errmsg *msg)
{
    uint64_t random[2] = {0, 0};
    (void)uv_random(nullptr, nullptr, random, sizeof random, 0, nullptr);
    struct start start = m->jobs->start;
    start.gpus = m->config.spare->list;
    start.gpus_count = m->config.spare->count;
    start.instance = id_make(clock_unix_ms(clock_real()), random[0], random[1]);
    struct status s = instance_table_start_trial(m->config.instances, &start, files, msg);
    m->instance = start.instance;
    m->instance_alive = status_is_ok(s);
    const size_t command_words =
        files == nullptr ? start.spec->before_snapshot_count : start.spec->after_restore_count;
    if (command_words > 0) { /* The command's output belongs in the function's log. */
        instance_table_keep_log(m->config.instances, m->instance);
    }
    return s;
}

/* What skep-checkpoint said, in one line. */
static void said_read(const struct snapshot_maker *m, char *out, size_t size)
{
    ssize_t n = pread(m->said_fd, out, size - 1, 0);
    out[n > 0 ? n : 0] = '\0';
    out[strcspn(out, "\n")] = '\0';
}

/* The checkpoint programs know their limit, but not where it comes from. Under gVisor the limit is
 * the size of a tmpfs. */
static void size_explain(const struct snapshot_maker *m, char said[SNAPSHOT_TEXT_BYTES])
{
    if (strstr(said, SNAPSHOT_TOO_LARGE) == nullptr &&
        !(spec_is_gvisors(m->jobs->start.spec) && strcasestr(said, strerror(ENOSPC)) != nullptr)) {
        return;
    }
    const bool known = m->held_bytes > m->bytes_max;
    (void)snprintf(said, SNAPSHOT_TEXT_BYTES,
                   SNAPSHOT_TOO_LARGE ": the instance holds %s%llu MiB, and %s allows %llu MiB",
                   known ? "" : "over ",
                   (unsigned long long)(known ? m->held_bytes : m->bytes_max) >> 20,
                   m->bytes_max == m->config.memory_bytes_max ? "the agent's limits.snapshot_memory"
                                                              : "resources.memory",
                   (unsigned long long)m->bytes_max >> 20);
}

static struct status files_seal(const struct cell_restore *files)
{
    const int seals = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE | F_SEAL_SEAL;
    return fcntl(files->state_fd, F_ADD_SEALS, seals) == 0 &&
                   fcntl(files->memory_fd, F_ADD_SEALS, seals) == 0
               ? status_ok()
               : status_of(status_from_errno(errno));
}

static void try_begin(struct snapshot_maker *m)
{
    struct errmsg msg = {};
    phase_begin(m, MAKER_TRIES, m->jobs->start.spec->startup_timeout_ms + SNAPSHOT_TRY_MARGIN_MS);
    if (!status_is_ok(instance_begin(m, &m->files, &msg))) {
        give_up(m, msg.text);
    }
}

/* Written, and nothing of the first instance is left: there would be no room for two. */
static void maybe_try(struct snapshot_maker *m)
{
    if (m->phase == MAKER_WRITES && m->written && !m->instance_alive && !m->process_alive &&
        !m->closing) {
        try_begin(m);
    }
}

static void on_process_closed(uv_handle_t *handle)
{
    struct snapshot_maker *m = handle->data;
    m->handles--;
    m->process_alive = false;
    maybe_try(m);
    maybe_idle(m);
    maybe_closed(m);
}

static void on_written(uv_process_t *process, int64_t exit_status, int signal)
{
    struct snapshot_maker *m = process->data;
    uv_close((uv_handle_t *)process, on_process_closed);
    if (m->phase != MAKER_WRITES || m->closing) {
        return;
    }
    if (exit_status != 0 || signal != 0) {
        char said[SNAPSHOT_TEXT_BYTES];
        said_read(m, said, sizeof said);
        size_explain(m, said);
        m->refused = exit_status == EXIT_REFUSED;
        give_up(m, said[0] != '\0' ? said : "the checkpoint was killed");
        return;
    }
    if (!status_is_ok(files_seal(&m->files))) {
        give_up(m, "cannot seal the memory file");
        return;
    }
    m->written = true;
    instance_kill(m);
}

static struct status files_make(struct snapshot_maker *m)
{
    m->files.state_fd = memfd_create("skep-state", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    m->files.memory_fd = memfd_create("skep-memory", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    m->said_fd = memfd_create("skep-said", MFD_CLOEXEC);
    return m->files.state_fd >= 0 && m->files.memory_fd >= 0 && m->said_fd >= 0
               ? status_ok()
               : status_of(status_from_errno(errno));
}

/* Starts the program that writes process pid: with GPUs, skep-gpu becomes it after its part. */
static int program_start(struct snapshot_maker *m, char *pid, const uv_process_options_t *program)
{
    const struct spare_gpus *spare = m->config.spare;
    uv_process_options_t options = *program;
    char library[PATH_MAX];
    char *args[PROGRAM_ARGS_MAX] = {(char *)(uintptr_t)m->config.gpu, "park", library, pid};
    if (spare->count > 0) {
        agent_gpus_libcuda(spare->gpus, spare->list, spare->count, library, sizeof library);
        for (size_t i = 0; program->args[i] != nullptr; i++) {
            CHECK(4 + i < PROGRAM_ARGS_MAX - 1);
            args[4 + i] = program->args[i];
        }
        options.file = args[0];
        options.args = args;
    }
    return uv_spawn(m->config.loop, &m->process, &options);
}

/* 0: not known. */
static uint64_t resident_bytes(int pid)
{
    char path[32], text[128] = "";
    (void)snprintf(path, sizeof path, "/proc/%d/statm", pid);
    const char *second =
        file_read_text(AT_FDCWD, path, 0, text, sizeof text) ? strchr(text, ' ') : nullptr;
    return second == nullptr ? 0 : strtoull(second, nullptr, 10) * (uint64_t)sysconf(_SC_PAGESIZE);
}

bool snapshot_maker_identity(const struct instance_table *instances, const struct start *s,
                             char out[SNAPSHOT_IDENTITY_BYTES])
{
    if (!instance_root_is_writable(instances, s->spec)) {
        return false;
    }
    struct cell_spec cell = {.user = 0};
    image_settings_user(s, true, &cell);
    (void)snprintf(out, SNAPSHOT_IDENTITY_BYTES, "%u %u", cell.user, cell.group);
    for (size_t i = 0; i < cell.groups_count; i++) {
        const size_t used = strlen(out);
        (void)snprintf(out + used, SNAPSHOT_IDENTITY_BYTES - used, " %u", cell.groups[i]);
    }
    return true;
}

/* Writes the arguments VOLUME of skep-checkpoint, and returns their number. */
static size_t mounts_list(const struct function_spec *spec, bool writable,
                          char out[MOUNTS_MAX][MOUNT_BYTES])
{
    size_t count = 0;
    for (size_t i = 0; i < spec->volumes_count && i < VOLUMES_MAX; i++) {
        const struct volume_use *v = &spec->volumes[i];
        (void)snprintf(out[count++], MOUNT_BYTES, "%s%s%s",
                       volume_is_cache(v) ? SNAPSHOT_CACHE_PREFIX : "",
                       spec_watches_volume(v) ? SNAPSHOT_WATCHED_PREFIX : "", v->path);
    }
    if (spec->disk_bytes > 0 && !writable) {
        (void)snprintf(out[count++], MOUNT_BYTES, SCRATCH_PATH);
    }
    if (spec_is_gvisors(spec)) {
        return count; /* runsc itself refers to the files of read-only mounts. */
    }
    if (spec->image != nullptr && spec->image[0] != '\0') {
        (void)snprintf(out[count++], MOUNT_BYTES, SNAPSHOT_IMMUTABLE_PREFIX "/");
    }
    bool listed[LAYER_KINDS] = {false};
    for (size_t i = 0; i < spec->layers_count; i++) {
        const enum layer_kind kind = layer_kind_find(spec->layers[i].key);
        if (kind < LAYER_KINDS && !listed[kind]) {
            listed[kind] = true;
            (void)snprintf(out[count++], MOUNT_BYTES, SNAPSHOT_IMMUTABLE_PREFIX "%s",
                           layer_places[kind].folder);
        }
    }
    return count;
}

static void checkpoint_begin(struct snapshot_maker *m, int pid)
{
    char pid_text[16];
    char mib_text[24];
    char state_text[] = "3";
    char memory_text[] = "4";
    static_assert(STATE_FD == 3 && MEMORY_FD == 4, "the texts say so");
    (void)snprintf(pid_text, sizeof pid_text, "%d", pid);
    char root[sizeof SNAPSHOT_WRITABLE_PREFIX + SNAPSHOT_IDENTITY_BYTES] = SNAPSHOT_WRITABLE_PREFIX;
    const bool writable =
        snapshot_maker_identity(m->config.instances, &m->jobs->start, root + strlen(root));
    /* Its own memory, the programs and libraries that it maps, and a root on its disk. */
    uint64_t bytes = spec_memory_limit(m->jobs->start.spec) + SNAPSHOT_PROGRAM_BYTES_MAX;
    bytes += writable ? m->jobs->start.spec->disk_bytes : 0;
    bytes = bytes < m->config.memory_bytes_max ? bytes : m->config.memory_bytes_max;
    m->bytes_max = bytes;
    m->held_bytes = resident_bytes(pid);
    (void)snprintf(mib_text, sizeof mib_text, "%llu", (unsigned long long)bytes >> 20);
    if (!status_is_ok(files_make(m))) {
        give_up(m, "cannot create memory files");
        return;
    }
    bool gvisor = spec_is_gvisors(m->jobs->start.spec);
    const char *program = gvisor ? m->config.gvisor : m->config.checkpoint;
    char *args[8 + MOUNTS_MAX] = {(char *)(uintptr_t)program};
    size_t count = 1;
    if (gvisor) {
        args[count++] = "checkpoint";
    }
    args[count++] = pid_text;
    args[count++] = state_text;
    args[count++] = memory_text;
    args[count++] = mib_text;
    if (writable && !gvisor) {
        args[count++] = root;
    }
    char mounts[MOUNTS_MAX][MOUNT_BYTES];
    const size_t mounts_count = mounts_list(m->jobs->start.spec, writable, mounts);
    for (size_t i = 0; i < mounts_count; i++) {
        args[count++] = mounts[i];
    }
    char *env[] = {nullptr};
    uv_stdio_container_t stdio[] = {
        {.flags = UV_IGNORE},
        {.flags = UV_INHERIT_FD, .data.fd = m->said_fd},
        {.flags = UV_INHERIT_FD, .data.fd = STDERR_FILENO},
        [STATE_FD] = {.flags = UV_INHERIT_FD, .data.fd = m->files.state_fd},
        [MEMORY_FD] = {.flags = UV_INHERIT_FD, .data.fd = m->files.memory_fd},
    };
    const uv_process_options_t options = {
        .exit_cb = on_written,
        .file = program,
        .args = args,
        .env = env,
        .stdio = stdio,
        .stdio_count = countof(stdio),
    };
    m->process.data = m;
    int rc = program_start(m, pid_text, &options);
    m->handles++;
    m->process_alive = true;
    uint64_t write_ms = SNAPSHOT_CHECKPOINT_MS_MAX + (bytes >> 30) * SNAPSHOT_GIB_MS_MAX;
    if (m->gpus[0] != '\0') { /* The driver first copies the device memory. */
        write_ms += m->jobs->start.spec->startup_timeout_ms;
    }
    phase_begin(m, MAKER_WRITES, write_ms);
    if (rc != 0) {
        uv_close((uv_handle_t *)&m->process, on_process_closed);
        give_up(m, "the checkpoint cannot be started");
    }
}

/* Those that wait for GPUs, longest first, have had their time: all but `left` of them are dropped,
 * and those that have waited for GPU_WAIT_MS_MAX. */
static void waiting_drop(struct snapshot_maker *m, size_t left)
{
    const struct snapshot_job *under_way = m->phase != MAKER_IDLE ? m->jobs : nullptr;
    uint64_t now = uv_now(m->config.loop);
    size_t count = 0;
    struct snapshot_job *j;
    struct snapshot_job *next;
    DL_COUNT(m->jobs, j, count);
    DL_FOREACH_SAFE(m->jobs, j, next) {
        if (j != under_way && j->start.gpus_count > 0 &&
            (count > left || now - j->since_ms > GPU_WAIT_MS_MAX)) {
            snapshots_not_made(m->config.snapshots, &j->start.revision, false,
                               "no GPU of the same kind became free");
            DL_DELETE(m->jobs, j);
            job_free(j);
            count--;
        }
    }
}

/* Brings the first that can be made now to the front; false: there is none. */
static bool job_choose(struct snapshot_maker *m)
{
    bool may_take = uv_now(m->config.loop) >= m->gpus_after_ms;
    struct snapshot_job *j;
    waiting_drop(m, SNAPSHOT_MAKER_QUEUE_MAX);
    DL_FOREACH(m->jobs, j) {
        if (instance_table_is_scrubbing(m->config.instances, &j->start)) {
            continue; /* A snapshot would keep the image's damage, and spread it to other nodes. */
        }
        if (j->start.gpus_count == 0 || (may_take && spare_gpus_take(m->config.spare, &j->start))) {
            DL_DELETE(m->jobs, j);
            DL_PREPEND(m->jobs, j);
            return true;
        }
    }
    return false;
}

/* What the snapshot will say of its devices. */
static struct status gpus_begin(struct snapshot_maker *m, struct errmsg *msg)
{
    const struct spare_gpus *spare = m->config.spare;
    m->gpus[0] = '\0';
    if (spare->count == 0) {
        return status_ok();
    }
    m->config.gpus_changed(m->config.data);
    (void)!status_is_ok(snapshots_making(m->config.snapshots, &m->jobs->start, ""));
    return parked_write(agent_gpus_inventory(spare->gpus), spare->list, spare->count, m->gpus, msg);
}

static void next_begin(struct snapshot_maker *m)
{
    if (m->phase == MAKER_IDLE && !m->closing && snapshots_known(m->config.snapshots) &&
        job_choose(m)) {
        const struct start *s = &m->jobs->start;
        struct errmsg msg = {};
        m->good = m->refused = m->written = m->yielded = m->wanted_secret = false;
        m->loaded = m->faulty = false;
        m->begun_us = uv_hrtime() / 1000;
        phase_begin(m, MAKER_STARTS, s->spec->startup_timeout_ms);
        if (!m->config.room(m->config.data, s->spec, m->jobs->memory_bytes)) {
            give_up(m, "the node has no capacity for another instance");
        } else if (!status_is_ok(gpus_begin(m, &msg)) ||
                   !status_is_ok(instance_begin(m, nullptr, &msg))) {
            give_up(m, msg.text);
        }
    }
}

void snapshot_maker_cancel(struct snapshot_maker *m, const struct digest *revision)
{
    struct snapshot_job *j = m->phase != MAKER_IDLE ? m->jobs->next : m->jobs;
    while (j != nullptr && digest_compare(&j->start.revision, revision) != 0) {
        j = j->next;
    }
    if (j != nullptr) {
        snapshots_not_made(m->config.snapshots, revision, false, "it was deleted");
        DL_DELETE(m->jobs, j);
        job_free(j);
    }
}

void snapshot_maker_look(struct snapshot_maker *m)
{
    next_begin(m);
}

void snapshot_maker_yield(struct snapshot_maker *m, const struct start *s)
{
    if (spare_gpus_wanted(m->config.spare, s)) {
        m->yielded = m->phase != MAKER_IDLE && m->phase != MAKER_ENDS;
        m->gpus_after_ms = uv_now(m->config.loop) + GPU_REST_MS;
        gpus_let_go(m); /* First: the next snapshot may have its turn at once. */
        give_up(m, "its GPU was needed for an instance");
    }
}

/* ---- Events ---- */

static bool is_ours(const struct snapshot_maker *m, struct id128 instance)
{
    return m->instance_alive && id_compare(m->instance, instance) == 0;
}

bool snapshot_maker_ready(struct snapshot_maker *m, struct id128 instance)
{
    if (!is_ours(m, instance)) {
        return false;
    }
    if (m->phase == MAKER_STARTS) { /* The hook has a time of its own. */
        m->loaded = true;
        phase_begin(m, MAKER_STARTS, m->jobs->start.spec->startup_timeout_ms);
    } else if (m->phase == MAKER_TRIES) {
        m->good = true;
        m->phase = MAKER_ENDS;
        instance_kill(m);
    }
    return true;
}

/* As give_up_faulty, for a reason that ends with the function's own text. */
static void give_up_quoting(struct snapshot_maker *m, const char *what, const char *quote)
{
    char text[SNAPSHOT_TEXT_BYTES];
    (void)snprintf(text, sizeof text, "%s%s%s", what, quote[0] != '\0' ? ": " : "", quote);
    m->quotes = m->quotes || m->phase != MAKER_ENDS;
    give_up_faulty(m, text);
}

/* Refuses the snapshot of code that has looked for a secret. That reason replaces any other, since
 * the missing secret may have caused the other failure. */
static void secrets_check(struct snapshot_maker *m)
{
    char path[SNAPSHOT_TEXT_BYTES];
    if (!instance_table_secret_wanted(m->config.instances, m->instance, path) || m->wanted_secret) {
        return;
    }
    give_up(m, "");
    const struct function_spec *spec = m->jobs->start.spec;
    const bool is_probed = spec_is_server(spec) &&
                           (spec->web_ready == nullptr || strcmp(spec->web_ready, "port") != 0);
    if (is_probed) {
        (void)snprintf(
            m->why, sizeof m->why,
            "the code looks for %.60s while it loads or answers the readiness probe, and "
            "a snapshot is taken without secrets; read them in a route, and set "
            "web.ready to a path that reads none",
            path);
    } else {
        (void)snprintf(m->why, sizeof m->why,
                       "the code looks for %.100s while it loads, and a snapshot is taken without "
                       "secrets; read secrets in the handler or in after_restore",
                       path);
    }
    m->wanted_secret = m->refused = true;
    m->quotes = false;
}

bool snapshot_maker_parked(struct snapshot_maker *m, struct id128 instance, int pid,
                           struct status s, const char *why)
{
    if (!is_ours(m, instance)) {
        return false;
    }
    secrets_check(m);
    if (m->phase == MAKER_STARTS && pid > 0) {
        checkpoint_begin(m, pid);
    } else if (m->phase == MAKER_STARTS && s.code == STATUS_UNSUPPORTED) {
        m->refused = true;
        give_up_quoting(m, "a restored instance would differ from a cold one", why);
    } else if (m->phase == MAKER_STARTS) {
        give_up_quoting(m, "its runner is not ready to be frozen", why);
    }
    return true;
}

bool snapshot_maker_ended(struct snapshot_maker *m, struct id128 instance, const char *message)
{
    if (!is_ours(m, instance)) {
        return false;
    }
    secrets_check(m); /* Also a thread's lookup until the freeze. */
    m->instance_alive = false;
    if (m->phase == MAKER_WRITES) {
        maybe_try(m);
    } else {
        give_up_quoting(m,
                        m->phase == MAKER_TRIES ? "a restored instance failed its trial"
                                                : "an instance exited",
                        message);
        maybe_idle(m);
    }
    return true;
}

/* Could a snapshot be made on such devices? */
static struct status gpus_check(const struct snapshot_maker *m, const struct start *s,
                                struct errmsg *msg)
{
    char made[PARKED_TEXT_BYTES];
    if (s->gpus_count == 0) {
        return status_ok();
    }
    return m->config.gpu != nullptr
               ? parked_write(agent_gpus_inventory(m->config.spare->gpus), s->gpus, s->gpus_count,
                              made, msg)
               : status_fail(msg, STATUS_UNSUPPORTED, "skep-gpu is not installed on this node");
}

void snapshot_maker_consider(struct snapshot_maker *m, const struct start *s, uint64_t ready_bytes)
{
    const uint64_t bytes =
        ready_bytes > s->spec->memory_bytes ? ready_bytes : s->spec->memory_bytes;
    const char *how = s->gpus_count > 0 ? GPU_WAITS : "";
    struct errmsg msg = {};
    size_t count = 0;
    const struct snapshot_job *other;
    waiting_drop(m, SNAPSHOT_MAKER_QUEUE_MAX - 1);
    DL_COUNT(m->jobs, other, count);
    if (m->closing || count >= SNAPSHOT_MAKER_QUEUE_MAX ||
        !snapshots_wanted(m->config.snapshots, &s->revision) ||
        !m->config.room(m->config.data, s->spec, bytes)) { /* The next start asks again. */
        return;
    }
    struct snapshot_job *j = mem_zalloc(1, sizeof *j);
    if (j == nullptr) {
        return; /* the next start asks again */
    }
    if (!status_is_ok(start_copy(&j->arena, s, &j->start)) ||
        !status_is_ok(snapshots_making(m->config.snapshots, s, how))) {
        job_free(j);
        return;
    }
    struct status able = gpus_check(m, s, &msg);
    if (!status_is_ok(able)) {
        snapshots_not_made(m->config.snapshots, &s->revision, able.code == STATUS_UNSUPPORTED,
                           msg.text);
        job_free(j);
        return;
    }
    j->memory_bytes = bytes;
    j->since_ms = uv_now(m->config.loop);
    DL_APPEND(m->jobs, j);
    next_begin(m);
}

/* ---- Opening and closing ---- */

struct status snapshot_maker_open(struct snapshot_maker **out,
                                  const struct snapshot_maker_config *config)
{
    struct snapshot_maker *m = mem_zalloc(1, sizeof *m);
    if (m == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    m->config = *config;
    m->files = (struct cell_restore){-1, -1};
    m->said_fd = -1;
    CHECK(uv_timer_init(config->loop, &m->deadline) == 0);
    m->deadline.data = m;
    m->handles = 1;
    *out = m;
    return status_ok();
}

static void on_timer_closed(uv_handle_t *handle)
{
    struct snapshot_maker *m = handle->data;
    m->handles--;
    maybe_closed(m);
}

/* The instance is swept by the next agent should it outlive this one. */
void snapshot_maker_close(struct snapshot_maker *m, void (*closed)(void *data), void *data)
{
    m->closing = true;
    m->closed = closed;
    m->closed_data = data;
    instance_kill(m);
    process_kill(m);
    uv_close((uv_handle_t *)&m->deadline, on_timer_closed);
}
