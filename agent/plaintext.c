#include "agent/plaintext.h"

#include "agent/artifact/image_file.h"
#include "agent/instance/log_ages.h"
#include "common/check.h"
#include "common/function/package.h"
#include "common/log.h"
#include "common/mem.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { SWEEP_MS = 30 * 1000, LEFT_BYTES = 128 };

struct plaintext {
    uv_loop_t *loop;
    const char *data;
    uint64_t due_ms;
    bool working, clean;
    char left[LEFT_BYTES];
    void (*closed)(void *data);
    void *closed_data;
    /* The thread's, while it works. */
    uv_work_t work;
    struct buffer used; /* digests of revisions and images */
    size_t revisions, images, logs;
    bool failed;
};

/* ---- On the thread pool ---- */

static bool is_used(const struct plaintext *p, const struct digest *id)
{
    for (size_t at = 0; at < p->used.size; at += sizeof *id) {
        if (memcmp(p->used.data + at, id, sizeof *id) == 0) {
            return true;
        }
    }
    return false;
}

static struct status entry_remove(const char *folder, const char *name, struct errmsg *msg)
{
    char path[PATH_MAX + NAME_MAX + 2];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return remove(path) == 0 ? status_ok() : package_remove(path, msg);
}

/* Empties DATA/NAME of all that no instance uses, and returns how many directories stay. The names
 * of code and of an image's files begin with the digest. */
static size_t cache_sweep(struct plaintext *p, const char *name)
{
    char folder[PATH_MAX];
    size_t kept = 0;
    (void)snprintf(folder, sizeof folder, "%s/%s", p->data, name);
    DIR *dir = opendir(folder);
    if (dir == nullptr) {
        return 0;
    }
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        char hex[DIGEST_STRING_BYTES];
        struct digest id;
        struct errmsg msg = {.text = ""};
        (void)snprintf(hex, sizeof hex, "%.*s", DIGEST_STRING_BYTES - 1, e->d_name);
        bool named = status_is_ok(digest_parse(hex, &id, nullptr));
        const char *suffix = e->d_name + strlen(hex);
        bool mount = named && strcmp(suffix, ".mnt") == 0;
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0) {
            continue;
        }
        if (named && is_used(p, &id)) {
            kept += mount || suffix[0] == '\0';
        } else if (!status_is_ok(mount ? image_file_unmount(folder, &id, &msg)
                                       : entry_remove(folder, e->d_name, &msg))) {
            LOG_WARN("cannot delete an unencrypted cache", LOG_STR("why", msg.text));
            p->failed = true;
        }
    }
    (void)closedir(dir);
    return kept;
}

/* A scheduler that was given the same data directory keeps the cluster's code in DATA/chunks. */
static bool has_scheduler(const struct plaintext *p)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/raft", p->data);
    return access(path, F_OK) == 0;
}

static void on_work(uv_work_t *work)
{
    struct plaintext *p = work->data;
    p->failed = false;
    if (!has_scheduler(p)) {
        (void)cache_sweep(p, "chunks");
    }
    p->revisions = cache_sweep(p, "code");
    p->images = cache_sweep(p, "images");
    p->logs = log_ages_count_plain(p->data);
}

/* ---- On the loop ---- */

static void left_add(struct plaintext *p, const char *before, size_t count, const char *noun)
{
    size_t size = strlen(p->left);
    if (count > 0) {
        (void)snprintf(p->left + size, sizeof p->left - size, "%s%s%zu %s%s", size > 0 ? ", " : "",
                       before, count, noun, count > 1 ? "s" : "");
    }
}

static void release(struct plaintext *p)
{
    void (*closed)(void *data) = p->closed;
    void *data = p->closed_data;
    buffer_close(&p->used);
    mem_free(p);
    closed(data);
}

static void on_work_done(uv_work_t *work, int status)
{
    struct plaintext *p = work->data;
    CHECK(status == 0);
    p->working = false;
    if (p->closed != nullptr) {
        release(p);
        return;
    }
    (void)snprintf(p->left, sizeof p->left, "%s", p->failed ? "files that cannot be deleted" : "");
    left_add(p, "code of ", p->revisions, "revision");
    left_add(p, "", p->images, "image");
    left_add(p, "", p->logs, "log");
    p->clean = p->left[0] == '\0' && p->used.size == 0;
}

void plaintext_tick(struct plaintext *p, const struct instance_table *instances)
{
    struct buffer used = {};
    if (p->working || p->clean || !status_is_ok(instance_table_left_behind(instances, &used)) ||
        (used.size == p->used.size && uv_now(p->loop) < p->due_ms)) {
        buffer_close(&used);
        return;
    }
    buffer_close(&p->used);
    p->used = used;
    p->due_ms = uv_now(p->loop) + SWEEP_MS;
    p->working = true;
    CHECK(uv_queue_work(p->loop, &p->work, on_work, on_work_done) == 0);
}

const char *plaintext_left(const struct plaintext *p)
{
    return p->left;
}

struct status plaintext_open(struct plaintext **out, uv_loop_t *loop, const char *data)
{
    struct plaintext *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    *p = (struct plaintext){.loop = loop, .data = data, .work = {.data = p}};
    *out = p;
    return status_ok();
}

void plaintext_close(struct plaintext *p, void (*closed)(void *data), void *data)
{
    p->closed = closed;
    p->closed_data = data;
    if (!p->working) {
        release(p);
    }
}
