/* The folders of instances and the logs of those that have ended. What may take long on a busy disk
 * is done by another thread, with copies of the paths; an agent that ends before leaves it to its
 * successor (instance_adopt.c). */
#include "agent/instance/instance.h"

#include "agent/disk/removal_queue.h"
#include "agent/instance/ended_log.h"
#include "agent/instance/ended_log_shares.h"
#include "agent/instance/log_class.h"
#include "common/check.h"
#include "common/clock.h"
#include "common/function/package.h"
#include "common/log.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* The module checks at its start that all paths below its folders fit. */
void instance_folder(const struct instance_table *t, struct id128 id,
                     char out[INSTANCE_PATH_BYTES_MAX])
{
    char text[ID_STRING_BYTES];
    id_format(id, INSTANCE_PREFIX, text);
    int n = snprintf(out, INSTANCE_PATH_BYTES_MAX, "%s/%s", t->folder, text);
    CHECK(n > 0 && n < INSTANCE_PATH_BYTES_MAX);
}

static void ended_log_of(const struct instance_table *t, const char *id_text, char *out,
                         size_t size)
{
    int n = snprintf(out, size, "%s/%s.log", t->ended_folder, id_text);
    CHECK(n > 0 && (size_t)n < size);
}

struct status instance_folder_make(const char *path, bool fresh, struct errmsg *msg)
{
    if (mkdir(path, 0700) != 0 && (fresh || errno != EEXIST)) {
        return status_fail(msg, status_from_errno(errno), "make %s: %s", path, strerror(errno));
    }
    return status_ok();
}

/* Their end is when they were written to last (instance_folder_remove). */
static bool log_is_due(const struct instance_table *t, const char *path, uint64_t now_ms)
{
    struct logring ring = {};
    const uint64_t ended_ms = ended_log_time_ms(path);
    if (ended_ms == 0) {
        return false;
    }
    uint64_t age_ms = now_ms > ended_ms ? now_ms - ended_ms : 0;
    if (age_ms < PHI_LOGS_KEEP_MS_MAX || age_ms >= t->config.logs_keep_ms) {
        return age_ms >= t->config.logs_keep_ms;
    }
    bool phi = status_is_ok(logring_open(&ring, path, nullptr)) && log_class_is_phi(&ring, path);
    logring_close(&ring);
    return phi;
}

static bool ends_with(const char *name, const char *suffix)
{
    size_t size = strlen(name), end = strlen(suffix);
    return size > end && strcmp(name + size - end, suffix) == 0;
}

static int is_log(const struct dirent *d)
{
    return d->d_name[0] != '.' && !ends_with(d->d_name, LOGRING_TIMES_SUFFIX) &&
           !ends_with(d->d_name, LOG_SPANS_SUFFIX) && !ends_with(d->d_name, LOG_CLASS_SUFFIX) &&
           !ends_with(d->d_name, ENDED_LOG_FUNCTION_SUFFIX);
}

/* Removes the logs that are too old, then those that exceed their share of the space. */
static void ended_logs_trim(const struct instance_table *t)
{
    uint64_t now_ms = clock_unix_ms(clock_real());
    struct dirent **names;
    int count = scandir(t->ended_folder, &names, is_log, alphasort);
    if (count < 0) {
        return;
    }
    size_t kept = 0;
    for (int k = 0; k < count; k++) {
        char path[INSTANCE_PATH_BYTES_MAX + NAME_MAX + 2];
        (void)snprintf(path, sizeof path, "%s/%s", t->ended_folder, names[k]->d_name);
        if (log_is_due(t, path, now_ms)) {
            (void)ended_log_remove(path);
            free(names[k]);
        } else {
            names[kept++] = names[k];
        }
    }
    ended_log_shares_enforce(t->ended_folder, names, kept);
    while (kept > 0) {
        free(names[--kept]);
    }
    free(names);
}

/* ---- On another thread ---- */

struct folder_work {
    uv_work_t work;
    struct instance_table *table;         /* there until the work is done */
    char folder[INSTANCE_PATH_BYTES_MAX]; /* to remove; "": the logs are looked at */
};

static void folder_remove(const char *folder)
{
    struct errmsg msg = {};
    if (!status_is_ok(package_remove(folder, &msg))) {
        LOG_WARN("cannot remove an instance's directory", LOG_STR("why", msg.text));
    }
}

static void on_work(uv_work_t *work)
{
    const struct folder_work *w = work->data;
    if (w->folder[0] != '\0') {
        folder_remove(w->folder);
    } else {
        ended_logs_trim(w->table);
    }
}

static void on_work_done(uv_work_t *work, int status)
{
    struct folder_work *w = work->data;
    struct instance_table *t = w->table;
    CHECK(status == 0);
    t->logs_looking = t->logs_looking && w->folder[0] != '\0';
    t->works--;
    mem_free(w);
    instance_table_settle(t);
}

/* False when there is no memory for it. */
static bool work_start(struct instance_table *t, const char *folder)
{
    struct folder_work *w = mem_alloc(sizeof *w);
    if (w == nullptr) {
        return false;
    }
    w->work.data = w;
    w->table = t;
    (void)snprintf(w->folder, sizeof w->folder, "%s", folder);
    removal_queue_add(t->config.loop, &w->work, nullptr, on_work, on_work_done);
    t->works++;
    return true;
}

/* A log may not have the file. */
static void beside_move(const char *from, const char *to, const char *suffix)
{
    char old[INSTANCE_PATH_BYTES_MAX + 16], new[INSTANCE_PATH_BYTES_MAX + 16];
    (void)snprintf(old, sizeof old, "%s%s", from, suffix);
    (void)snprintf(new, sizeof new, "%s%s", to, suffix);
    (void)rename(old, new);
}

void instance_folder_remove(struct instance_table *t, struct id128 id, const char *folder,
                            const char *function)
{
    char from[INSTANCE_PATH_BYTES_MAX + 8];
    char to[INSTANCE_PATH_BYTES_MAX];
    char text[ID_STRING_BYTES];
    id_format(id, INSTANCE_PREFIX, text);
    (void)snprintf(from, sizeof from, "%s/log", folder);
    ended_log_of(t, text, to, sizeof to);
    if (function != nullptr && rename(from, to) == 0) {
        beside_move(from, to, LOG_CLASS_SUFFIX);
        ended_log_label(to, function);
        beside_move(from, to, LOGRING_TIMES_SUFFIX);
        beside_move(from, to, LOG_SPANS_SUFFIX);
        (void)utimensat(AT_FDCWD, to, nullptr, AT_SYMLINK_NOFOLLOW); /* Its age counts from now. */
        t->logs_new++;
    }
    if (function != nullptr) {
        size_t at = t->logs_ended_count++ % ENDED_LOGS_RECENT_MAX;
        t->logs_ended[at].instance = id;
        (void)snprintf(t->logs_ended[at].function.text, sizeof(struct name), "%s", function);
    }
    if (!work_start(t, folder)) {
        folder_remove(folder);
    }
}

void instance_logs_look(struct instance_table *t)
{
    uint64_t now_us = instance_now_us();
    bool due = now_us - t->logs_looked_us >= ENDED_LOGS_LOOK_MS * UINT64_C(1000) ||
               t->logs_new >= ENDED_LOGS_NEW_MAX;
    if (due && !t->logs_looking && work_start(t, "")) {
        t->logs_looking = true;
        t->logs_looked_us = now_us;
        t->logs_new = 0;
    }
}

struct status instance_table_log(const struct instance_table *t, struct id128 instance, char *path,
                                 size_t size, bool *alive)
{
    const struct agent_instance *i = instance_find(t, instance);
    if (i != nullptr) {
        int n = snprintf(path, size, "%s/log", i->folder);
        *alive = i->phase != PHASE_ENDING;
        return status_of(n > 0 && (size_t)n < size ? STATUS_OK : STATUS_LIMIT);
    }
    char text[ID_STRING_BYTES];
    id_format(instance, INSTANCE_PREFIX, text);
    ended_log_of(t, text, path, size);
    *alive = false;
    return status_of(access(path, F_OK) == 0 ? STATUS_OK : STATUS_NOT_FOUND);
}

struct name instance_table_log_function(const struct instance_table *t, struct id128 instance)
{
    const struct agent_instance *i = instance_find(t, instance);
    if (i != nullptr) {
        return i->meta.function;
    }
    char text[ID_STRING_BYTES], path[INSTANCE_PATH_BYTES_MAX];
    id_format(instance, INSTANCE_PREFIX, text);
    ended_log_of(t, text, path, sizeof path);
    return ended_log_function(path);
}

typedef void (*log_visitor)(void *arg, struct id128 instance, const char *function, bool running);

/* The oldest first. */
static void kept_logs_visit(const struct instance_table *t, log_visitor fn, void *arg)
{
    struct dirent **names;
    int count = scandir(t->ended_folder, &names, is_log, alphasort);
    for (int k = 0; k < count; k++) {
        char text[ID_STRING_BYTES];
        struct id128 id;
        (void)snprintf(text, sizeof text, "%.*s", ID_STRING_BYTES - 1, names[k]->d_name);
        if (status_is_ok(id_parse(text, INSTANCE_PREFIX, &id, nullptr))) {
            const struct name function = instance_table_log_function(t, id);
            fn(arg, id, function.text, false);
        }
        free(names[k]);
    }
    if (count >= 0) {
        free(names);
    }
}

void instance_table_logs(const struct instance_table *t, bool all, uint64_t *ends, log_visitor fn,
                         void *arg)
{
    if (all || t->logs_ended_count - *ends > ENDED_LOGS_RECENT_MAX) {
        kept_logs_visit(t, fn, arg);
        *ends = t->logs_ended_count;
    }
    for (; *ends < t->logs_ended_count; ++*ends) {
        size_t at = *ends % ENDED_LOGS_RECENT_MAX;
        fn(arg, t->logs_ended[at].instance, t->logs_ended[at].function.text, false);
    }
    for (const struct agent_instance *i = t->all; i != nullptr; i = i->hh.next) {
        if (!i->own) {
            fn(arg, i->id, i->meta.function.text, true);
        }
    }
}
