#include "scheduler/server/members/origins.h"

#include "common/cleanup.h"
#include "common/log.h"
#include "common/pki/pki.h"
#include "scheduler/core/nodes/conflicts.h"
#include "scheduler/replica/folder.h"
#include "scheduler/server/base/server_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { PATH_BYTES = CONFIG_PATH_BYTES_MAX + 32, NUMBERS = 2 };

/* ---- The file ---- */

static void path_of(const char *folder, char out[PATH_BYTES])
{
    (void)snprintf(out, PATH_BYTES, "%s/" FOLDER_CLUSTER_ID, folder);
}

static struct status io_failed(struct errmsg *msg, const char *path)
{
    return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
}

struct status origins_read(const char *folder, struct log_origin_record *out, struct errmsg *msg)
{
    char path[PATH_BYTES], line[CLUSTER_ID_LINE_BYTES] = "";
    uint64_t numbers[NUMBERS] = {};
    struct cluster_id cluster = {.kind = CLUSTER_ID_NONE};
    path_of(folder, path);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 ? errno != ENOENT : read(fd, line, sizeof line - 1) < 0) {
        return io_failed(msg, path);
    }
    if (fd >= 0 && !status_is_ok(cluster_id_line_read(line, &cluster, numbers, NUMBERS))) {
        return status_fail(msg, STATUS_CORRUPT,
                           "%s is damaged: copy that file from another member. If no other member "
                           "has your data, delete the file: the cluster gets a new ID",
                           path);
    }
    *out = (struct log_origin_record){cluster, numbers[0], numbers[1]};
    return status_ok();
}

struct status origins_write(const char *folder, const struct log_origin_record *record,
                            struct errmsg *msg)
{
    char path[PATH_BYTES], line[CLUSTER_ID_LINE_BYTES];
    const uint64_t numbers[NUMBERS] = {record->catch_up_term, record->catch_up_index};
    path_of(folder, path);
    cluster_id_line_write(&record->cluster, numbers, NUMBERS, line);
    return pki_write(path, false, line, msg);
}

struct status origins_forget(const char *folder, struct errmsg *msg)
{
    char path[PATH_BYTES];
    path_of(folder, path);
    return unlink(path) == 0 || errno == ENOENT ? status_ok() : io_failed(msg, path);
}

/* ---- Sessions ---- */

static void refuse(struct server *s, struct session *p)
{
    char theirs[CLUSTER_ID_TEXT_BYTES], ours[CLUSTER_ID_TEXT_BYTES];
    cluster_id_describe(&p->cluster, theirs);
    cluster_id_describe(&s->origin.record.cluster, ours);
    LOG_ERROR("scheduler of another cluster refused: see docs/operate/disaster-recovery.md",
              LOG_STR("scheduler", p->who.name.text), LOG_STR("peer", link_address(p->link)),
              LOG_STR("theirs", theirs), LOG_STR("ours", ours));
    s->refused_hello++;
    members_disconnected(s, p);
    p->hello = false;
    p->foreign = true;
    DL_APPEND2(s->foreign, p, aside_prev, aside_next);
}

bool origins_hello(struct server *s, struct session *p, const struct hello *hello)
{
    p->cluster = cluster_id_of(hello->cluster, hello->cluster_count);
    if (!log_origin_meet(&s->origin, &p->cluster) && !p->foreign) {
        refuse(s, p);
    }
    return !p->foreign;
}

void origins_lead(struct server *s)
{
    /* A sole voter applies its log while the replica opens, and reports its role later. */
    if (s->origin.replica != nullptr) {
        log_origin_lead(&s->origin, core_cluster_version(s->core));
    }
}

void origins_tick(struct server *s)
{
    for (const struct session *p = s->foreign; p != nullptr; p = p->aside_next) {
        conflicts_foreign_scheduler(s->core, server_now(s), p->who.name.text,
                                    p->address[0] != '\0' ? p->address : link_address(p->link),
                                    &p->cluster);
    }
}

const struct session *origins_session(const struct server *s, uint64_t member_id)
{
    for (const struct session *p = s->schedulers; p != nullptr; p = p->scheduler_next) {
        if (member_id_of(p->who.name.text) == member_id) {
            return p;
        }
    }
    for (const struct session *p = s->foreign; p != nullptr; p = p->aside_next) {
        if (member_id_of(p->who.name.text) == member_id) {
            return p;
        }
    }
    return nullptr;
}

/* ---- Changes ---- */

static bool on_store(void *data, const struct log_origin_record *record)
{
    struct server *s = data;
    char folder[SERVER_PATH_BYTES];
    struct errmsg msg = {.text = ""};
    server_replica_path(s, folder);
    if (!status_is_ok(origins_write(folder, record, &msg))) {
        s->on_fatal(s->data, msg.text);
        return false;
    }
    return true;
}

static void tell_core(struct server *s)
{
    const struct log_origin_record *r = &s->origin.record;
    char id[ID_STRING_BYTES];
    cluster_id_format(&r->cluster, id);
    conflicts_own_cluster(s->core, &r->cluster);
    if (r->cluster.kind == CLUSTER_ID_WAITING) {
        LOG_WARN("this scheduler is empty and another has a log: it waits for a leader, and "
                 "neither votes nor bootstraps. Without a leader, see skep cluster recover");
    } else if (id[0] != '\0') {
        LOG_INFO("cluster ID", LOG_STR("id", id),
                 LOG_BOOL("permanent", cluster_id_is_permanent(&r->cluster)),
                 LOG_BOOL("catching_up", r->catch_up_term != 0));
    }
    /* A member that lost its disk during an upgrade must not finalize the upgrade. */
    if (s->bootstrapped && r->cluster.kind == CLUSTER_ID_BOOTSTRAPPED) {
        core_founded(s->core);
    }
}

static void on_changed(void *data)
{
    struct server *s = data;
    struct session *p, *next;
    tell_core(s);
    HASH_ITER(hh, s->sessions, p, next) {
        if (p->who.role != ROLE_SCHEDULER) {
            continue;
        }
        session_hello(s, p, p->told_index, bytes_of(nullptr, 0));
        if (p->hello && cluster_id_conflicts(&s->origin.record.cluster, &p->cluster)) {
            refuse(s, p);
        }
    }
}

struct status origins_open(struct server *s, const struct log_origin_record *record,
                           struct errmsg *msg)
{
    char folder[SERVER_PATH_BYTES];
    server_replica_path(s, folder);
    s->origin = (struct log_origin){.record = *record,
                                    .replica = s->replica,
                                    .store = on_store,
                                    .changed = on_changed,
                                    .data = s};
    tell_core(s);
    uint64_t high = core_env_random(s);
    log_origin_start(&s->origin, id_make(server_now(s).unix_ms, high, core_env_random(s)));
    return s->origin.failed
               ? status_fail(msg, STATUS_IO, "cannot write %s/" FOLDER_CLUSTER_ID, folder)
               : status_ok();
}
