#include "scheduler/recover_scheduler.h"

#include "common/cleanup.h"
#include "common/clock.h"
#include "common/config/config.h"
#include "common/folders.h"
#include "common/function/package.h"
#include "common/seal/payload_seal.h"
#include "scheduler/payloads/payload_store.h"
#include "scheduler/replica/folder.h"
#include "scheduler/replica/replica.h"
#include "scheduler/server/archive/log_files.h"
#include "scheduler/server/members/origins.h"
#include "scheduler/server/server.h"

#include <errno.h>
#include <grp.h>
#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

/* Becomes the data folder's owner for good: what root makes there would be closed to the scheduler,
 * which runs as that user. */
static struct status owner_become(const char *data, struct errmsg *msg)
{
    struct stat st;
    if (geteuid() != 0 || stat(data, &st) != 0 || st.st_uid == 0) {
        return status_ok();
    }
    if (setgroups(0, nullptr) != 0 || setresgid(st.st_gid, st.st_gid, st.st_gid) != 0 ||
        setresuid(st.st_uid, st.st_uid, st.st_uid) != 0) {
        return status_fail(msg, status_from_errno(errno), "become the owner of %s: %s", data,
                           strerror(errno));
    }
    return status_ok();
}

/* The history forks here: members that were not wiped are refused, and agents count terms anew. */
static struct status recovery_record(const char *folder, struct cluster_id cluster,
                                     struct errmsg *msg)
{
    uint64_t now_ms = clock_unix_ms(clock_real()), random[2];
    if (cluster.kind == CLUSTER_ID_NONE) {
        if (uv_random(nullptr, nullptr, random, sizeof random, 0, nullptr) != 0) {
            return status_fail(msg, STATUS_IO, "cannot get random bytes from the system");
        }
        cluster.id = id_make(now_ms, random[0], random[1]);
        cluster.kind = CLUSTER_ID_UPGRADING;
    }
    cluster.recovered_ms = now_ms > cluster.recovered_ms ? now_ms : cluster.recovered_ms + 1;
    return origins_write(folder, &(struct log_origin_record){.cluster = cluster}, msg);
}

struct status recover_scheduler(const struct scheduler_config *config, bool yes, struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 16];
    (void)snprintf(folder, sizeof folder, "%s/raft", config->data);
    uint64_t term, index;
    TRY(owner_become(config->data, msg));
    TRY(replica_folder_last(folder, &term, &index, msg));
    (void)printf("scheduler %s: the last entry is %" PRIu64 " of term %" PRIu64 " (%s)\n",
                 config->id.text, index, term, folder);
    struct log_origin_record origin;
    char cluster[CLUSTER_ID_TEXT_BYTES];
    TRY(origins_read(folder, &origin, msg));
    cluster_id_describe(&origin.cluster, cluster);
    if (!cluster_id_has_log(&origin.cluster) && index <= term + 1) { /* only barriers */
        return status_fail(msg, STATUS_NOT_FOUND,
                           "scheduler %s started with an empty data directory and has no data: "
                           "recover from another scheduler",
                           config->id.text);
    }
    (void)printf("Its log belongs to %s.\n", cluster);
    if (!yes) {
        (void)printf(
            "Among the schedulers of the cluster that has your data, choose the one with the "
            "highest term,\nthen the highest entry.\n"
            "Only there, repeat this with --yes: it becomes the only member. On every other "
            "scheduler, run skep-scheduler wipe\n"
            "before it starts again, and add it with skep cluster add.\n");
        return status_ok();
    }
    struct replica_member member = {.id = member_id_of(config->id.text), .role = REPLICA_VOTER};
    (void)snprintf(member.address, sizeof member.address, "%s", config->advertise);
    const struct replica_config replica = {
        .folder = folder, .id = member.id, .address = config->advertise};
    TRY(replica_recover(&replica, &member, msg));
    TRY(recovery_record(folder, origin.cluster, msg));
    (void)printf(
        "It is the only member now: start it. Run skep-scheduler wipe on the others before "
        "they start again,\nand add them with skep cluster add.\n");
    return status_ok();
}

/* The data keys are of the state that is gone. A cluster that was founded anew has others of the
 * same numbers. */
static struct status keys_put_aside(const char *data, struct errmsg *msg)
{
    char keys[CONFIG_PATH_BYTES_MAX + 16], aside[CONFIG_PATH_BYTES_MAX + 16];
    (void)snprintf(keys, sizeof keys, "%s/keys", data);
    (void)snprintf(aside, sizeof aside, "%s/keys.wiped", data);
    if (rename(keys, aside) != 0 && errno != ENOENT) {
        return status_fail(msg, status_from_errno(errno), "rename %s: %s", keys, strerror(errno));
    }
    return status_ok();
}

/* The statistics (stats_file.h) name the functions of the state that is gone. */
static struct status stats_delete(const char *data, struct errmsg *msg)
{
    static const char *const names[] = {"stats", "stats.new"};
    for (size_t i = 0; i < countof(names); i++) {
        char path[CONFIG_PATH_BYTES_MAX + 16];
        (void)snprintf(path, sizeof path, "%s/%s", data, names[i]);
        if (unlink(path) != 0 && errno != ENOENT) {
            return status_fail(msg, status_from_errno(errno), "delete %s: %s", path,
                               strerror(errno));
        }
    }
    return status_ok();
}

static struct status stored_logs_delete(const char *data, struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 16];
    (void)snprintf(folder, sizeof folder, "%s/" LOG_FILES_FOLDER, data);
    return package_remove(folder, msg);
}

/* Nothing else would delete the payloads if the scheduler never came back. The lock of Raft's
 * folder shows that it does not run. */
static struct status payloads_delete(const char *data, const char *raft, struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 16];
    AUTO_CLOSE int lock = -1;
    TRY(folder_lock(raft, &lock, msg));
    (void)snprintf(folder, sizeof folder, "%s/payloads", data);
    const struct payload_store_config config = {.folder = folder,
                                                .sealing = {.shred = payload_key_shred}};
    struct payload_store *store = nullptr;
    TRY(payload_store_open(&store, &config, msg));
    struct status s = payload_store_clear(store, msg);
    payload_store_close(store);
    return s;
}

struct status wipe_scheduler(const struct scheduler_config *config, bool yes, bool payloads,
                             struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 16];
    (void)snprintf(folder, sizeof folder, "%s/raft", config->data);
    if (!yes) {
        (void)printf("With --yes this deletes the log and the state of scheduler %s (%s)%s.\n"
                     "Remove it from the cluster first: skep cluster remove %s\n",
                     config->id.text, folder, payloads ? ", and its payloads" : "",
                     config->id.text);
        return status_ok();
    }
    /* On a new disk there is nothing yet, and without the note that a wipe leaves a member with an
     * empty folder would found a cluster. */
    TRY(folders_make(config->data, msg));
    TRY(owner_become(config->data, msg));
    TRY(folders_make(folder, msg));
    if (payloads) {
        TRY(payloads_delete(config->data, folder, msg));
    }
    TRY(replica_wipe(folder, msg));
    TRY(keys_put_aside(config->data, msg));
    TRY(stats_delete(config->data, msg));
    TRY(stored_logs_delete(config->data, msg));
    (void)printf("Wiped. Start it, then: skep cluster add %s --address %s\n", config->id.text,
                 config->advertise);
    /* Audit files are evidence. The survivor of a recovery may lack some payloads. */
    (void)printf("Its %saudit files are still there. If it does not come back, delete %s.\n",
                 payloads ? "" : "payloads and ", config->data);
    return status_ok();
}
