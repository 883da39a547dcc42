/* Instances of a former agent: found again, or ended. */
#include "agent/instance/instance_table.h"

#include "agent/cell/common/cell_usage.h"
#include "agent/instance/instance.h"
#include "common/clock.h"
#include "common/function/package.h"
#include "common/log.h"
#include "proto/routed.h"

#include <dirent.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Of the agent's own: their files name no revision. */
static bool meta_is_own(const struct instance_meta *m)
{
    return digest_is_zero(&m->revision);
}

/* ---- Adoption ---- */

/* The former agent may have been killed with frames in its hands, and no frame comes twice. Takes
 * the attempts of such results out of the file; returns whether a READY was among the frames. */
static bool received_forget(struct agent_instance *i)
{
    struct runner_header frames[PACKET_BATCH_MAX];
    size_t count = packet_batch_former(&i->table->batch, i->id, frames);
    bool ready = false;
    for (size_t k = 0; k < count; k++) {
        if (frames[k].type == RUNNER_RESULT) {
            attempt_file_remove(&i->attempts, frames[k].id);
        }
        struct attempt_slot *slot = attempt_file_find(&i->attempts, frames[k].id);
        if ((frames[k].type == RUNNER_ITEM || frames[k].type == RUNNER_CREDIT) && slot != nullptr) {
            slot->sent = ATTEMPT_STREAMS;
        }
        ready = ready || frames[k].type == RUNNER_READY;
    }
    return ready;
}

static void attempts_adopt(struct agent_instance *i, const struct instance_table_adoption *a)
{
    bool runs_durable = false;
    uint64_t now_ms = clock_unix_ms(clock_real());
    for (uint32_t k = 0; k < attempt_file_slots(&i->attempts); k++) {
        const struct attempt_slot *slot = attempt_file_at(&i->attempts, k);
        if (slot == nullptr) {
            continue;
        }
        if (slot->sent == 0) {
            attempt_file_remove(
                &i->attempts,
                slot->token); /* the runner has not got all of it and will not run it */
            continue;
        }
        uint64_t left_ms = slot->due_unix_ms > now_ms ? slot->due_unix_ms - now_ms : 0;
        if ((slot->flags & ATTEMPT_IS_HANDED) != 0) {
            left_ms = ROUTED_RESUME_MS + i->meta.timeout_ms; /* Its gateway knows its timeout. */
        }
        uint64_t term = attempt_file_term(&i->attempts, slot->token);
        const struct attempt_report report = {.invocation = slot->invocation,
                                              .attempt = slot->attempt,
                                              .instance = i->id,
                                              .attempt_term = term,
                                              .durable = term != 0,
                                              .lease_us =
                                                  term != 0 ? instance_lease_adopt(i, true) : 0,
                                              .routed = (slot->flags & ATTEMPT_IS_ROUTED) != 0};
        a->attempt(a->data, &report, left_ms < UINT32_MAX ? (uint32_t)left_ms : UINT32_MAX,
                   (slot->flags & ATTEMPT_IS_HTTP) != 0);
        runs_durable = runs_durable || term != 0;
    }
    (void)instance_lease_adopt(i, runs_durable);
}

static bool net_is_there(const struct instance_table *t, struct id128 id)
{
    char netns[EGRESS_PATH_BYTES_MAX];
    char resolv[EGRESS_PATH_BYTES_MAX];
    if (t->config.egress == nullptr) {
        return false;
    }
    egress_paths(t->config.egress, id, netns, resolv);
    return access(netns, F_OK) == 0;
}

static struct status stores_hold(struct agent_instance *i)
{
    const struct instance_table_config *c = &i->table->config;
    TRY(code_store_hold(c->code, &i->meta.revision));
    const struct status held = instance_images_hold(i);
    if (!status_is_ok(held)) {
        code_store_put(c->code, &i->meta.revision);
        return held;
    }
    i->code_held = true;
    return status_ok();
}

/* While a revision's code is in both places, the instance may use either, and keeps both. An
 * instance whose code the stores lack runs from a vault that has been replaced. */
static struct status parts_hold(struct agent_instance *i, struct errmsg *msg)
{
    if (meta_is_own(&i->meta)) {
        return status_fail(msg, STATUS_NOT_FOUND, "it is a spare or trial cell of that process");
    }
    i->left_behind = !status_is_ok(stores_hold(i)) ||
                     code_store_left_behind(i->table->config.code, &i->meta.revision);
    return status_ok();
}

/* A folder of a former life: attached when its cell lives. False: it is over. */
static bool instance_adopt(struct instance_table *t, struct id128 id,
                           const struct instance_table_adoption *a, struct errmsg *msg)
{
    struct agent_instance *i = instance_new(t, id);
    if (i == nullptr) {
        status_ignore(status_fail(msg, STATUS_NOMEM, "out of memory"));
        return true; /* its folder stays for another time */
    }
    char attempts[INSTANCE_PATH_BYTES_MAX + 16];
    (void)snprintf(attempts, sizeof attempts, "%s/attempts", i->folder);
    struct cell_pid pid;
    if (!status_is_ok(cell_pid_read(i->folder, &pid, msg)) || !cell_pid_is_alive(&pid) ||
        !status_is_ok(instance_meta_read(i->folder, &i->meta, msg)) ||
        !status_is_ok(attempt_file_open(&i->attempts, attempts, msg)) ||
        !status_is_ok(instance_volumes_hold(i)) || !status_is_ok(parts_hold(i, msg))) {
        instance_volumes_put(i);
        i->left_alone = true; /* the folder is the caller's */
        instance_free(i);
        return false;
    }
    bool ready_received = received_forget(i);
    i->has_net = net_is_there(t, id);
    if (!status_is_ok(instance_attach(i, msg))) {
        instance_end_soon(i, STATUS_CRASHED, msg->text);
        return true;
    }
    struct instance_found f = {
        .instance = id,
        .revision = i->meta.revision,
        .function = i->meta.function.text,
        .concurrency = i->meta.concurrency,
        .cpu_millis = i->meta.cpu_millis,
        .memory_bytes = i->meta.memory_bytes,
        .timeout_ms = i->meta.timeout_ms,
        .startup_ms = attempt_file_startup_ms(&i->attempts),
        .stop_grace_ms = i->meta.stop_grace_ms,
        .hold = i->meta.hold,
        .idle_ms = i->meta.idle_ms,
        .gpu_share_millis = i->meta.gpu_share_millis,
        .origin = i->meta.restored ? "restored" : "cold",
    };
    for (; f.gpus_count < i->meta.gpus_count; f.gpus_count++) {
        f.gpus[f.gpus_count].text = i->meta.gpus[f.gpus_count];
    }
    f.ready = attempt_file_ready(&i->attempts, &f.concurrency, &f.startup_us);
    f.ready_memory_bytes =
        f.ready ? cell_usage_own_memory(&t->mounts, i->meta.cgroup, i->runner_pid) : 0;
    /* It would never be ready: it has said so to the agent that is gone, or, being restored, waits
     * for a word of that agent. */
    bool stuck = !f.ready && (ready_received || i->meta.restored);
    if (stuck || !a->found(a->data, &f)) {
        instance_signal(i, true);
        return true;
    }
    attempts_adopt(i, a);
    if (i->channel_open) {
        instance_streams_lost(i); /* Otherwise when the channel opens, which the CANCEL needs. */
    }
    (void)(f.ready && instance_quota_set(i)); /* The former agent may not have come to it. */
    return true;
}

/* Something of its cell still runs. */
static void dead_await(struct instance_table *t, struct id128 id, const struct instance_meta *meta)
{
    struct agent_instance *i = instance_new(t, id);
    if (i == nullptr) {
        return; /* its folder stays for another time */
    }
    i->meta = *meta;
    i->own = meta_is_own(meta);
    i->has_net = net_is_there(t, id);
    i->phase = PHASE_ENDING;
    i->end_told = true;
    instance_timer_open(i);
    instance_group_end(i);
    instance_settle(i); /* The last process may have ended since the caller looked. */
}

/* A cell without a usable folder of ours is ended: nobody could use it. */
static void dead_remove(struct instance_table *t, struct id128 id)
{
    char folder[INSTANCE_PATH_BYTES_MAX];
    instance_folder(t, id, folder);
    struct cell_pid pid;
    int pidfd;
    if (status_is_ok(cell_pid_read(folder, &pid, nullptr)) &&
        status_is_ok(cell_pid_open(&pid, &pidfd, nullptr))) {
        (void)syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, nullptr, 0);
        (void)close(pidfd);
    }
    struct instance_meta meta = {.uid = 0};
    bool known = status_is_ok(instance_meta_read(folder, &meta, nullptr));
    if (known && !instance_cgroup_sweep(meta.cgroup, 0)) {
        dead_await(t, id, &meta);
        return;
    }
    instance_folder_remove(t, id, folder,
                           !known               ? ""
                           : meta_is_own(&meta) ? nullptr
                                                : meta.function.text);
}

struct status instance_table_adopt(struct instance_table *t,
                                   const struct instance_table_adoption *a, struct errmsg *msg)
{
    DIR *dir = opendir(t->folder);
    if (dir == nullptr) {
        return status_fail(msg, status_from_errno(errno), "open %s: %s", t->folder,
                           strerror(errno));
    }
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        struct id128 id;
        if (!status_is_ok(id_parse(e->d_name, INSTANCE_PREFIX, &id, nullptr)) ||
            instance_find(t, id) != nullptr) {
            continue;
        }
        struct errmsg why = {.text = "its cell has ended"};
        if (!instance_adopt(t, id, a, &why)) {
            LOG_INFO("cannot adopt an instance of the previous agent process",
                     LOG_STR("instance", e->d_name), LOG_STR("why", why.text));
            dead_remove(t, id);
        }
    }
    (void)closedir(dir);
    return status_ok();
}

/* ---- Ending all ---- */

enum { KILL_ALL_MS = 10 * 1000 };

static struct status kill_one(const char *folder, bool *killed, struct errmsg *msg)
{
    struct cell_pid pid;
    int pidfd;
    *killed = false;
    if (!status_is_ok(cell_pid_read(folder, &pid, nullptr)) ||
        !status_is_ok(cell_pid_open(&pid, &pidfd, nullptr))) {
        return status_ok();
    }
    struct cell_client client;
    bool asked = false;
    if (status_is_ok(cell_client_connect(folder, &client, nullptr))) {
        asked = status_is_ok(cell_client_send(&client, CELL_KILL, nullptr));
    }
    if (!asked) {
        (void)syscall(SYS_pidfd_send_signal, pidfd, SIGKILL, nullptr, 0);
    }
    struct pollfd p = {.fd = pidfd, .events = POLLIN};
    bool ended = poll(&p, 1, KILL_ALL_MS) == 1;
    if (asked) {
        cell_client_close(&client);
    }
    (void)close(pidfd);
    if (!ended) {
        return status_fail(msg, STATUS_TIMEOUT, "%s: the cell does not exit", folder);
    }
    *killed = true;
    return status_ok();
}

struct status instance_table_kill_all(const char *data, size_t *count, struct errmsg *msg)
{
    char path[INSTANCE_PATH_BYTES_MAX];
    (void)snprintf(path, sizeof path, "%s/instances", data);
    *count = 0;
    DIR *dir = opendir(path);
    if (dir == nullptr) {
        return errno == ENOENT ? status_ok()
                               : status_fail(msg, status_from_errno(errno), "open %s: %s", path,
                                             strerror(errno));
    }
    struct status s = status_ok();
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        struct id128 id;
        if (!status_is_ok(id_parse(e->d_name, INSTANCE_PREFIX, &id, nullptr))) {
            continue;
        }
        char folder[INSTANCE_PATH_BYTES_MAX + ID_STRING_BYTES + 1];
        (void)snprintf(folder, sizeof folder, "%s/%s", path, e->d_name);
        bool killed;
        struct status one = kill_one(folder, &killed, msg);
        if (!status_is_ok(one)) {
            s = one;
            continue;
        }
        *count += killed;
        struct instance_meta meta;
        if (status_is_ok(instance_meta_read(folder, &meta, nullptr))) {
            (void)instance_cgroup_sweep(meta.cgroup, KILL_ALL_MS);
        }
        one = package_remove(folder, msg);
        if (!status_is_ok(one)) {
            s = one;
        }
    }
    (void)closedir(dir);
    struct status nets = egress_host_clear(data, msg);
    return status_is_ok(s) ? nets : s;
}
