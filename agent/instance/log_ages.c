#include "agent/instance/log_ages.h"

#include "agent/cell/common/logring.h"
#include "agent/instance/ended_log.h"
#include "agent/instance/instance_files.h"
#include "agent/instance/log_class.h"
#include "agent/instance/log_keys.h"
#include "common/ids.h"
#include "common/log.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { EARLY_STEPS = 2, PATH_BYTES = PATH_MAX + NAME_MAX + 32 };

struct log_file {
    const struct log_ages *ages;
    char path[PATH_BYTES];
    bool ended;
    uint64_t born_ms; /* of its instance: no line is older */
    bool tracer;      /* written by log_ages_mark */
    struct logring ring;
    uint64_t limit_ms;
    struct finding *finding; /* NULL: nobody asks */
    struct log_keys *keys;   /* of log_ages_rewrap */
};

uint64_t log_ages_limit_ms(const struct log_ages *a, bool phi)
{
    bool longer = a->retention_ms == 0 && !phi && a->keep_ms > RETENTION_MS_MAX;
    return longer ? a->keep_ms : retention_of(a->retention_ms).limit_ms;
}

/* Logs are ID/log below instances, and ID.log below ended. */
static bool log_file_open(struct log_file *l, const char *folder, const char *name)
{
    char text[ID_STRING_BYTES];
    struct id128 id;
    (void)snprintf(text, sizeof text, "%.*s", ID_STRING_BYTES - 1, name);
    if (!status_is_ok(id_parse(text, INSTANCE_PREFIX, &id, nullptr)) ||
        strcmp(name + strlen(text), l->ended ? ".log" : "") != 0) {
        return false;
    }
    l->born_ms = id.high >> 16;
    l->tracer = id_compare(id, id_make(l->born_ms, 0, 0)) == 0;
    int size = snprintf(l->path, sizeof l->path, "%s/%s%s", folder, name, l->ended ? "" : "/log");
    if (size < 0 || (size_t)size >= sizeof l->path ||
        !status_is_ok(logring_open(&l->ring, l->path, nullptr))) {
        return false;
    }
    l->limit_ms = log_ages_limit_ms(l->ages, log_class_is_phi(&l->ring, l->path));
    return true;
}

static void folder_walk(struct log_file *l, const char *name, void (*fn)(struct log_file *l))
{
    char folder[PATH_MAX];
    (void)snprintf(folder, sizeof folder, "%s/%s", l->ages->data, name);
    DIR *dir = opendir(folder);
    if (dir == nullptr) {
        if (l->finding != nullptr) {
            finding_error(l->finding, folder, strerror(errno));
        }
        return;
    }
    for (const struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        if (log_file_open(l, folder, d->d_name)) {
            fn(l);
            logring_close(&l->ring);
        }
    }
    (void)closedir(dir);
}

/* In the order in which a log moves, so that none is missed. */
static void logs_walk(struct log_file *l, void (*fn)(struct log_file *l))
{
    folder_walk(l, "instances", fn);
    l->ended = true;
    folder_walk(l, "ended", fn);
}

static bool is_of_deleted_namespace(const struct log_file *l)
{
    const struct log_deletion *all = l->ages->deletions;
    if (all[0].space.text[0] == '\0') {
        return false;
    }
    const struct name function = ended_log_function(l->path);
    struct name space;
    qname_namespace(function.text, &space);
    for (size_t i = 0; function.text[0] != '\0' && i < LOG_DELETIONS_MAX; i++) {
        if (l->born_ms <= all[i].before_ms && strcmp(all[i].space.text, space.text) == 0) {
            return true;
        }
    }
    return false;
}

/* An ended log keeps its time of change: that is when the instance ended. */
static void trim(struct log_file *l)
{
    uint64_t stay_ms = l->limit_ms - EARLY_STEPS * retention_of(l->limit_ms).step_ms;
    struct errmsg msg = {.text = ""};
    struct stat st;
    if (l->ended && is_of_deleted_namespace(l) && ended_log_remove(l->path)) {
        return;
    }
    if (l->born_ms + stay_ms >= l->ages->now_ms || fstat(l->ring.fd, &st) != 0) {
        return;
    }
    if (l->ended && (uint64_t)(st.st_mtim.tv_sec + 1) * 1000 + stay_ms < l->ages->now_ms &&
        ended_log_remove(l->path)) {
        return;
    }
    struct status s = logring_forget(&l->ring, l->path, l->ages->now_ms - stay_ms, &msg);
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        LOG_WARN("cannot remove expired log lines", LOG_STR("why", msg.text));
    }
    if (l->ended) {
        const struct timespec times[2] = {st.st_atim, st.st_mtim};
        (void)futimens(l->ring.fd, times);
    }
}

void log_ages_trim(const struct log_ages *a)
{
    logs_walk(&(struct log_file){.ages = a}, trim);
}

static void count(struct log_file *l)
{
    struct finding *f = l->finding, one = {.kind = f->kind, .limit_ms = l->limit_ms};
    uint64_t since_ms;
    if (!logring_since(&l->ring, &since_ms)) {
        return;
    }
    finding_count(&one, l->path, since_ms != 0 ? since_ms : l->born_ms, l->ages->now_ms);
    if (f->count++ == 0 || one.age_ms + f->limit_ms > f->age_ms + one.limit_ms) {
        f->age_ms = one.age_ms;
        f->limit_ms = one.limit_ms;
        memcpy(f->oldest, one.oldest, sizeof f->oldest);
    }
}

void log_ages_survey(const struct log_ages *a, struct finding *f)
{
    f->limit_ms = log_ages_limit_ms(a, false);
    logs_walk(&(struct log_file){.ages = a, .finding = f}, count);
}

/* The agent's first cell starts before the cluster's key arrives. A log that has gone meanwhile is
 * counted among the ended logs, if it is kept. */
static bool may_get_user_data(const struct log_file *l)
{
    char folder[PATH_BYTES];
    struct instance_meta meta;
    (void)snprintf(folder, sizeof folder, "%.*s", (int)(strrchr(l->path, '/') - l->path), l->path);
    return status_is_ok(instance_meta_read(folder, &meta, nullptr)) ? !instance_meta_is_check(&meta)
                                                                    : access(l->path, F_OK) == 0;
}

static void count_plain(struct log_file *l)
{
    uint64_t since_ms;
    l->finding->count += l->ring.state == LOGRING_PLAIN && !l->tracer &&
                         (l->ended ? logring_since(&l->ring, &since_ms) : may_get_user_data(l));
}

size_t log_ages_count_plain(const char *data)
{
    const struct log_ages ages = {.data = data};
    struct finding f = {.kind = "logs"};
    logs_walk(&(struct log_file){.ages = &ages, .finding = &f}, count_plain);
    return f.count;
}

static void rewrap(struct log_file *l)
{
    struct errmsg msg = {.text = ""};
    if (!status_is_ok(log_keys_rewrap(l->keys, &l->ring, l->path, &msg))) {
        LOG_WARN("cannot encrypt a log's key with the current key", LOG_STR("why", msg.text));
    }
}

void log_ages_rewrap(const char *data, struct log_keys *keys)
{
    const struct log_ages ages = {.data = data};
    logs_walk(&(struct log_file){.ages = &ages, .keys = keys}, rewrap);
}

struct status log_ages_mark(const struct log_ages *a, const char *marker, struct errmsg *msg)
{
    char id[ID_STRING_BYTES], path[PATH_BYTES], line[MARKER_TEXT_BYTES + 1];
    struct logring ring;
    id_format(id_make(a->now_ms, 0, 0), INSTANCE_PREFIX, id);
    (void)snprintf(path, sizeof path, "%s/ended/%s.log", a->data, id);
    (void)snprintf(line, sizeof line, "%.*s\n", MARKER_TEXT_BYTES - 1, marker);
    TRY(logring_create(&ring, AT_FDCWD, path, LOGRING_BYTES_MIN, nullptr, msg));
    logring_write(&ring, bytes_of(line, strlen(line)));
    logring_close(&ring);
    return status_ok();
}
