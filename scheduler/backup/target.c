#include "scheduler/backup/target.h"

#include "common/cleanup.h"
#include "common/dates.h"
#include "common/file.h"
#include "common/mem.h"
#include "common/store/disk_space.h"
#include "common/write_back.h"
#include "scheduler/backup/s3.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

enum { COPY_BYTES = 32 << 10, STAMP_BYTES = 16, RETRY_MS_MAX = 6 * 3600 * 1000 };
/* S3 takes 10,000 parts, and some services require parts of one size. */
enum { PARTS_MAX = 9000, PART_BYTES_MIN = 40 << 20, PART_BYTES_MAX = 512 << 20 };

static const char suffix[] = ".skepbackup";
static const char suffix_without[] = ".no-payloads.skepbackup";
static const char since_prefix[] = ".since-";
static const char temporary_prefix[] = ".new.";
static const char user_prefix[] = ".used-by-";

struct target {
    struct name cluster;
    char *folder; /* NULL: a bucket */
    struct s3 *s3;
    const atomic_bool *canceled;
    bool kinds_apart; /* for `keep` */
    time_t now_s;
    uint64_t stay_ms;
    uint64_t kept_ms;  /* how long the schedule keeps a backup */
    uint64_t retry_ms; /* An interrupted upload continues for so long, whatever the rules are. */
    bool has_floor;
    uint64_t raft_free_min;
};

struct target_upload {
    struct target *target;
    char path[TARGET_PATH_BYTES];
    int fd; /* the file's directory, or a bucket's current part in memory */
    struct file_draft draft;
    struct s3_upload parts;
    size_t part_bytes, filled;
};

/* ---- Names ---- */

static const char *stamp_of(uint64_t time_ms, char out[DATE_STRING_BYTES])
{
    struct date d;
    date_of_unix(time_ms / 1000, &d);
    int size =
        snprintf(out, DATE_STRING_BYTES,
                 "%04" PRIu32 "%02" PRIu32 "%02" PRIu32 "T%02" PRIu32 "%02" PRIu32 "%02" PRIu32 "Z",
                 d.year, d.month, d.day, d.hour, d.minute, d.second);
    return size > 0 ? out : "";
}

void target_name(const struct name *cluster, uint64_t time_ms, uint64_t index, bool payloads,
                 char out[TARGET_NAME_BYTES])
{
    char made[DATE_STRING_BYTES];
    (void)snprintf(out, TARGET_NAME_BYTES, "%s-%.16s-%" PRIu64 "%s", cluster->text,
                   stamp_of(time_ms, made), index, payloads ? suffix : suffix_without);
}

void target_name_since(const struct name *cluster, uint64_t time_ms, uint64_t index,
                       uint64_t spawned_ms, char out[TARGET_NAME_BYTES])
{
    char made[DATE_STRING_BYTES], spawned[DATE_STRING_BYTES];
    (void)snprintf(out, TARGET_NAME_BYTES, "%s-%.16s-%" PRIu64 "%s%.16s%s", cluster->text,
                   stamp_of(time_ms, made), index, since_prefix, stamp_of(spawned_ms, spawned),
                   suffix);
}

static bool digits_take(const char **at, size_t count, uint64_t *out)
{
    *out = 0;
    for (size_t i = 0; i < count; i++) {
        if ((*at)[i] < '0' || (*at)[i] > '9') {
            return false;
        }
        *out = *out * 10 + (uint64_t)((*at)[i] - '0');
    }
    *at += count;
    return true;
}

static bool stamp_take(const char **at, uint64_t *time_ms)
{
    uint64_t v[6];
    static const size_t digits[6] = {4, 2, 2, 2, 2, 2};
    for (size_t i = 0; i < 6; i++) {
        if ((i == 3 && *(*at)++ != 'T') || !digits_take(at, digits[i], &v[i])) {
            return false;
        }
    }
    if (*(*at)++ != 'Z' || v[0] < DATE_YEAR_MIN || v[1] < 1 || v[1] > 12 || v[2] < 1 ||
        v[2] > date_days_of_month((uint32_t)v[0], (uint32_t)v[1]) || v[3] > 23 || v[4] > 59 ||
        v[5] > 59) {
        return false;
    }
    uint64_t days = date_days((uint32_t)v[0], (uint32_t)v[1], (uint32_t)v[2]);
    *time_ms = (((days * 24 + v[3]) * 60 + v[4]) * 60 + v[5]) * 1000;
    return true;
}

bool target_name_parse(const struct name *cluster, const char *name, size_t size,
                       struct target_entry *out)
{
    struct target_entry e = {.bytes = 0};
    size_t head = strlen(cluster->text);
    if (size >= sizeof e.name || memchr(name, '\0', size) != nullptr) {
        return false;
    }
    memcpy(e.name, name, size);
    e.name[size] = '\0';
    if (strncmp(e.name, cluster->text, head) != 0 || e.name[head] != '-') {
        return false;
    }
    const char *at = e.name + head + 1;
    size_t rest = strlen(at);
    if (rest < STAMP_BYTES + 2 || !stamp_take(&at, &e.time_ms) || *at++ != '-') {
        return false;
    }
    size_t digits = strspn(at, "0123456789");
    if (digits == 0 || digits > 19 || !digits_take(&at, digits, &e.index)) {
        return false;
    }
    bool since = strncmp(at, since_prefix, strlen(since_prefix)) == 0;
    at += since ? strlen(since_prefix) : 0;
    if (since && (strlen(at) < STAMP_BYTES || !stamp_take(&at, &e.spawned_ms))) {
        return false;
    }
    e.payloads = strcmp(at, suffix) == 0;
    if (!e.payloads && (since || strcmp(at, suffix_without) != 0)) {
        return false;
    }
    *out = e;
    return true;
}

bool target_name_split(const char *name, struct name *cluster, struct target_entry *out)
{
    for (const char *at = strchr(name, '-'); at != nullptr; at = strchr(at + 1, '-')) {
        struct name head;
        if (status_is_ok(name_parse("cluster", name, (size_t)(at - name), &head, nullptr)) &&
            target_name_parse(&head, name, strlen(name), out)) {
            *cluster = head;
            return true;
        }
    }
    return false;
}

/* ---- Lists ---- */

struct status target_list_add(struct target_list *l, const struct target_entry *e)
{
    if (l->count == TARGET_ENTRIES_MAX) {
        return status_of(STATUS_LIMIT);
    }
    struct target_entry *items = mem_grow(l->items, l->count, &l->capacity, sizeof *items);
    if (items == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    l->items = items;
    l->items[l->count++] = *e;
    return status_ok();
}

void target_list_close(struct target_list *l)
{
    mem_free(l->items);
    *l = (struct target_list){.count = 0};
}

/* The newest but those of the future, which a clock that was ahead has made; l->count: none. */
static size_t newest_of(const struct target_list *l, uint64_t now_ms)
{
    size_t i = 0;
    while (i < l->count && l->items[i].time_ms > now_ms) {
        i++;
    }
    return i;
}

uint64_t target_list_age_ms(const struct target_list *l, uint64_t now_ms)
{
    size_t i = newest_of(l, now_ms);
    return i < l->count ? now_ms - l->items[i].time_ms : UINT64_MAX;
}

const struct target_entry *target_list_newest(const struct target_list *l, bool payloads,
                                              uint64_t now_ms)
{
    for (size_t i = newest_of(l, now_ms); i < l->count; i++) {
        if (l->items[i].payloads == payloads) {
            return &l->items[i];
        }
    }
    return nullptr;
}

const struct target_entry *target_list_latest(const struct target_list *l, uint64_t now_ms)
{
    size_t i = newest_of(l, now_ms + TARGET_CLOCKS_APART_MS);
    bool extra = i + 1 < l->count && !l->items[i].payloads && l->items[i + 1].payloads;
    return i < l->count ? &l->items[i + extra] : nullptr;
}

size_t target_list_since(const struct target_list *l, uint64_t since_ms)
{
    size_t count = 0;
    while (count < l->count && l->items[count].time_ms >= since_ms) {
        count++;
    }
    return count;
}

static int newest_first(const void *a, const void *b)
{
    return strcmp(((const struct target_entry *)b)->name, ((const struct target_entry *)a)->name);
}

/* ---- Folders ---- */

static struct status folder_fail(const struct target *t, const char *what, int error,
                                 struct errmsg *msg)
{
    if (error == EACCES) {
        return status_fail(msg, status_from_errno(error),
                           "%s: %s: %s; give the directory to the scheduler's user, as with: sudo "
                           "chown -R skep: %s",
                           t->folder, what, strerror(error), t->folder);
    }
    return status_fail(msg, status_from_errno(error), "%s: %s: %s", t->folder, what,
                       strerror(error));
}

/* Removes what a scheduler that was killed while it wrote has left. */
static void remove_stale(const struct target *t, int folder, bool inner, const char *name)
{
    const size_t head = sizeof temporary_prefix - 1;
    struct target_entry e;
    struct stat st;
    if (strncmp(name, temporary_prefix, head) == 0 &&
        (inner || target_name_parse(&t->cluster, name + head, strlen(name + head), &e)) &&
        fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
        t->now_s - st.st_mtime > TARGET_NEW_S) {
        (void)unlinkat(folder, name, 0);
    }
}

static const char *base_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == nullptr ? path : slash + 1;
}

/* Opens the directory of that path. Fails as open(2) does. */
static int directory_open(const struct target *t, const char *path, bool create)
{
    char inner[TARGET_PATH_BYTES];
    AUTO_CLOSE int top = open(t->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (top < 0 || base_of(path) == path) {
        return fd_steal(&top);
    }
    (void)snprintf(inner, sizeof inner, "%.*s", (int)(base_of(path) - path - 1), path);
    if (create && (mkdirat(top, inner, 0700) == 0 ? fsync(top) != 0 : errno != EEXIST)) {
        return -1;
    }
    return openat(top, inner, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

/* An entry that cannot be read fails the listing: an overlooked backup would lose its objects. */
static struct status entries_visit(const struct target *t, DIR *dir, const char *start,
                                   struct target_visitor v, struct errmsg *msg)
{
    const char *base = base_of(start);
    for (;;) {
        struct stat st;
        errno = 0;
        const struct dirent *d = readdir(dir);
        if (d == nullptr) {
            return errno == 0 ? status_ok() : folder_fail(t, "list", errno, msg);
        }
        remove_stale(t, dirfd(dir), base != start, d->d_name);
        if (strncmp(d->d_name, base, strlen(base)) != 0) {
            continue;
        }
        const bool found = fstatat(dirfd(dir), d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0;
        if (!found && errno != ENOENT) {
            return folder_fail(t, d->d_name, errno, msg);
        }
        const struct status s =
            found && S_ISREG(st.st_mode)
                ? v.visit(v.data, d->d_name + strlen(base), (uint64_t)st.st_size)
                : status_ok();
        if (!status_is_ok(s)) {
            return status_fail(msg, s.code, "%s: too many backups", t->folder);
        }
    }
}

static struct status folder_visit(const struct target *t, const char *start,
                                  struct target_visitor v, struct errmsg *msg)
{
    AUTO_CLOSE int fd = directory_open(t, start, false);
    DIR *dir = fd < 0 ? nullptr : fdopendir(fd);
    if (dir == nullptr) {
        return errno == ENOENT && base_of(start) != start ? status_ok()
                                                          : folder_fail(t, "open", errno, msg);
    }
    (void)fd_steal(&fd);
    const struct status s = entries_visit(t, dir, start, v, msg);
    (void)closedir(dir);
    return s;
}

static struct status draft_open(struct target_upload *u, struct errmsg *msg)
{
    char temporary[TARGET_PATH_BYTES + sizeof temporary_prefix];
    (void)snprintf(temporary, sizeof temporary, "%s%s", temporary_prefix, base_of(u->path));
    u->fd = directory_open(u->target, u->path, true);
    if (u->fd < 0) {
        return folder_fail(u->target, "open", errno, msg);
    }
    return file_draft_open(&u->draft, u->fd, base_of(u->path), temporary, 0600)
               ? status_ok()
               : folder_fail(u->target, temporary, errno, msg);
}

static struct status folder_try(const struct target *t, struct errmsg *msg)
{
    char name[sizeof temporary_prefix + 8];
    (void)snprintf(name, sizeof name, "%stry", temporary_prefix);
    AUTO_CLOSE int folder = open(t->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) {
        return folder_fail(t, "open", errno, msg);
    }
    AUTO_CLOSE int file = openat(folder, name, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (file < 0) {
        return folder_fail(t, "write", errno, msg);
    }
    const int error = file_write(file, bytes_of("\n", 1)) && fsync(file) == 0 ? 0 : errno;
    (void)unlinkat(folder, name, 0);
    return error == 0 ? status_ok() : folder_fail(t, "write", error, msg);
}

/* Renews the file, and looks for others'. */
static struct status folder_use(const struct target *t, const char *own, bool *shared,
                                struct errmsg *msg)
{
    DIR *dir = opendir(t->folder);
    if (dir == nullptr) {
        return folder_fail(t, "open", errno, msg);
    }
    struct status s = status_ok();
    AUTO_CLOSE int file =
        openat(dirfd(dir), own, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (file < 0 || futimens(file, nullptr) != 0) {
        s = folder_fail(t, own, errno, msg);
    }
    *shared = false;
    for (struct dirent *d = readdir(dir); d != nullptr && !*shared; d = readdir(dir)) {
        struct stat st;
        *shared = strncmp(d->d_name, user_prefix, sizeof user_prefix - 1) == 0 &&
                  strcmp(d->d_name, own) != 0 &&
                  fstatat(dirfd(dir), d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
                  t->now_s - st.st_mtime < TARGET_USED_S;
    }
    (void)closedir(dir);
    return s;
}

static struct status folder_remove(const struct target *t, const char *name, struct errmsg *msg)
{
    AUTO_CLOSE int folder = directory_open(t, name, false);
    if (folder < 0 || (unlinkat(folder, base_of(name), 0) != 0 && errno != ENOENT)) {
        return folder_fail(t, name, errno, msg);
    }
    return status_ok();
}

static struct status folder_get(const struct target *t, const char *path, struct backup_sink sink,
                                struct errmsg *msg)
{
    uint8_t piece[COPY_BYTES];
    struct stat st;
    AUTO_CLOSE int folder = directory_open(t, path, false);
    AUTO_CLOSE int fd =
        folder < 0 ? -1
                   : openat(folder, base_of(path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return folder_fail(t, path, errno, msg);
    }
    if (!S_ISREG(st.st_mode)) {
        return status_fail(msg, STATUS_CORRUPT, "%s is not a regular file", path);
    }
    for (;;) {
        const ssize_t got = file_read(fd, piece, sizeof piece);
        if (got <= 0) {
            return got == 0 ? status_ok() : folder_fail(t, path, errno, msg);
        }
        TRY(sink.write(sink.data, bytes_of(piece, (size_t)got), msg));
    }
}

/* ---- Either ---- */

struct status target_open(struct target **out, const struct config_backup *config,
                          const struct name *cluster, const atomic_bool *canceled,
                          struct errmsg *msg)
{
    struct target *t = mem_zalloc(1, sizeof *t);
    if (t == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    t->cluster = *cluster;
    t->canceled = canceled;
    t->kinds_apart = !config->without_payloads;
    t->stay_ms = TARGET_PAYLOADS_MS;
    t->retry_ms = config->every_ms / 2 < RETRY_MS_MAX ? config->every_ms / 2 : RETRY_MS_MAX;
    t->kept_ms = config->every_ms * (config->keep + 1);
    struct status s = status_ok();
    if (config_backup_is_folder(config)) {
        t->folder = mem_strdup(config->to + strlen(CONFIG_BACKUP_FOLDER));
        s = t->folder == nullptr ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
    } else {
        s = s3_open(&t->s3, config, canceled, msg);
    }
    if (!status_is_ok(s)) {
        target_close(t);
        return s;
    }
    *out = t;
    return status_ok();
}

void target_close(struct target *t)
{
    if (t != nullptr) {
        mem_free(t->folder);
        s3_close(t->s3);
        mem_free(t);
    }
}

const struct name *target_cluster(const struct target *t)
{
    return &t->cluster;
}

void target_stay(struct target *t, uint64_t stay_ms)
{
    t->stay_ms = stay_ms;
}

void target_set_time(struct target *t, uint64_t now_ms)
{
    t->now_s = (time_t)(now_ms / 1000);
}

void target_use_floor(struct target *t, const char *data, uint64_t raft_free_min)
{
    struct stat own, other;
    t->has_floor = t->folder != nullptr && stat(t->folder, &own) == 0 && stat(data, &other) == 0 &&
                   own.st_dev == other.st_dev;
    t->raft_free_min = raft_free_min;
}

struct status target_reuse_ms(struct target *t, const char *start, uint64_t *ms, struct errmsg *msg)
{
    uint64_t expiry_ms = UINT64_MAX;
    TRY(t->s3 != nullptr ? s3_expiry_ms(t->s3, start, &expiry_ms, msg) : status_ok());
    const uint64_t left_ms =
        expiry_ms > t->kept_ms + t->retry_ms ? expiry_ms - t->kept_ms : t->retry_ms;
    *ms = left_ms < *ms ? left_ms : *ms;
    return status_ok();
}

struct status target_try(struct target *t, struct errmsg *msg)
{
    return t->folder != nullptr ? folder_try(t, msg) : status_ok();
}

struct status target_visit(struct target *t, const char *start, struct target_visitor v,
                           struct errmsg *msg)
{
    return t->folder != nullptr ? folder_visit(t, start, v, msg) : s3_list(t->s3, start, v, msg);
}

struct listing {
    const struct name *cluster;
    struct target_list *list;
};

static struct status backup_take(void *data, const char *rest, uint64_t bytes)
{
    const struct listing *l = data;
    char name[TARGET_PATH_BYTES];
    struct target_entry e;
    (void)snprintf(name, sizeof name, "%s-%s", l->cluster->text, rest);
    if (!target_name_parse(l->cluster, name, strlen(name), &e)) {
        return status_ok();
    }
    e.bytes = bytes;
    return target_list_add(l->list, &e);
}

struct status target_list(struct target *t, struct target_list *out, struct errmsg *msg)
{
    struct target_list list = {.count = 0};
    struct listing listing = {&t->cluster, &list};
    char start[TARGET_NAME_BYTES];
    (void)snprintf(start, sizeof start, "%s-", t->cluster.text);
    struct status s = target_visit(t, start, (struct target_visitor){&listing, backup_take}, msg);
    if (!status_is_ok(s)) {
        target_list_close(&list);
        return s;
    }
    if (list.count > 0) {
        qsort(list.items, list.count, sizeof list.items[0], newest_first);
    }
    *out = list;
    return status_ok();
}

struct status target_upload_open(struct target_upload **out, struct target *t, const char *path,
                                 uint64_t bytes_max, struct errmsg *msg)
{
    struct target_upload *u = mem_zalloc(1, sizeof *u);
    if (u == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    const uint64_t part =
        bytes_max / PARTS_MAX < PART_BYTES_MAX ? bytes_max / PARTS_MAX : PART_BYTES_MAX;
    u->target = t;
    u->part_bytes = part > PART_BYTES_MIN ? part : PART_BYTES_MIN;
    u->parts.name = u->path;
    (void)snprintf(u->path, sizeof u->path, "%s", path);
    struct status s;
    if (t->folder != nullptr) {
        s = draft_open(u, msg);
    } else {
        u->fd = file_in_memory("skep-upload", bytes_of("", 0));
        s = u->fd >= 0 ? status_ok() : file_error(msg, "buffer", path);
    }
    if (!status_is_ok(s)) {
        target_upload_close(u);
        return s;
    }
    *out = u;
    return s;
}

static struct status upload_write(void *data, struct bytes bytes, struct errmsg *msg)
{
    struct target_upload *u = data;
    struct target *t = u->target;
    if (atomic_load(t->canceled)) {
        return status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
    }
    if (t->folder != nullptr) {
        TRY(t->has_floor ? disk_floor_check(t->folder, t->raft_free_min, bytes.size, msg)
                         : status_ok());
        return file_write(u->draft.fd, bytes) ? status_ok() : folder_fail(t, "write", errno, msg);
    }
    for (size_t at = 0; at < bytes.size;) {
        if (u->filled == u->part_bytes) {
            TRY(s3_upload_part(t->s3, &u->parts, u->fd, u->filled, msg));
            u->filled = 0;
        }
        const size_t space = u->part_bytes - u->filled;
        const size_t size = bytes.size - at < space ? bytes.size - at : space;
        if (!file_write_at(u->fd, bytes_of(bytes.data + at, size), u->filled)) {
            return file_error(msg, "buffer", u->path);
        }
        u->filled += size;
        at += size;
    }
    return status_ok();
}

struct backup_sink target_upload_sink(struct target_upload *u)
{
    return (struct backup_sink){.data = u, .write = upload_write};
}

struct status target_upload_commit(struct target_upload *u, struct errmsg *msg)
{
    struct target *t = u->target;
    if (t->folder != nullptr) {
        return write_back(u->draft.fd) &&
                       file_draft_commit(&u->draft, bytes_of(nullptr, 0), FILE_SYNCED)
                   ? status_ok()
                   : folder_fail(t, u->path, errno, msg);
    }
    if (u->parts.count == 0) {
        return s3_put(t->s3, u->path, u->fd, u->filled, msg);
    }
    TRY(s3_upload_part(t->s3, &u->parts, u->fd, u->filled, msg));
    return s3_upload_complete(t->s3, &u->parts, msg);
}

void target_upload_close(struct target_upload *u)
{
    if (u == nullptr) {
        return;
    }
    if (u->target->s3 != nullptr) {
        s3_upload_close(u->target->s3, &u->parts);
    }
    file_draft_close(&u->draft);
    cleanup_close(&u->fd);
    mem_free(u);
}

struct status target_put(struct target *t, const char *path, struct bytes content,
                         struct errmsg *msg)
{
    struct target_upload *u = nullptr;
    TRY(target_upload_open(&u, t, path, content.size, msg));
    struct status s = upload_write(u, content, msg);
    s = status_is_ok(s) ? target_upload_commit(u, msg) : s;
    target_upload_close(u);
    return s;
}

struct status target_get_start(struct target *t, const char *path, size_t bytes,
                               struct backup_sink sink, struct errmsg *msg)
{
    return t->folder != nullptr ? folder_get(t, path, sink, msg)
                                : s3_get(t->s3, path, bytes, sink, msg);
}

struct status target_get(struct target *t, const char *path, struct backup_sink sink,
                         struct errmsg *msg)
{
    return target_get_start(t, path, 0, sink, msg);
}

struct status target_remove(struct target *t, const char *name, struct errmsg *msg)
{
    return t->folder != nullptr ? folder_remove(t, name, msg) : s3_remove(t->s3, name, msg);
}

static struct status backup_remove(struct target *t, const struct target_entry *e,
                                   struct errmsg *msg)
{
    return atomic_load(t->canceled) ? status_fail(msg, STATUS_CANCELED, "the removal was canceled")
                                    : target_remove(t, e->name, msg);
}

/* The backup of that kind that must go next; NULL: none must. */
static struct target_entry *one_too_many(const struct target *t, const struct target_list *own,
                                         bool payloads, size_t keep, const char *stored)
{
    struct target_entry *last = nullptr, *before = nullptr;
    size_t count = 0;
    for (size_t i = 0; i < own->count; i++) {
        if (!t->kinds_apart || own->items[i].payloads == payloads) {
            before = last;
            last = &own->items[i];
            count++;
        }
    }
    if (count <= keep || last == nullptr) {
        return nullptr;
    }
    bool future = before != nullptr && before->time_ms > (uint64_t)time(nullptr) * 1000;
    return future && strcmp(last->name, stored) == 0 ? before : last;
}

struct status target_retain(struct target *t, struct target_list *l, uint64_t since_ms, size_t keep,
                            const char *stored, struct errmsg *msg)
{
    struct target_list own = {.items = l->items, .count = target_list_since(l, since_ms)};
    for (;;) {
        struct target_entry *e = one_too_many(t, &own, true, keep, stored);
        e = e != nullptr ? e : one_too_many(t, &own, false, keep, stored);
        if (e == nullptr) {
            return status_ok();
        }
        TRY(backup_remove(t, e, msg));
        l->count--;
        own.count--;
        memmove(e, e + 1, (l->count - (size_t)(e - l->items)) * sizeof *e);
    }
}

struct status target_expire(struct target *t, struct target_list *l, uint64_t since_ms,
                            uint64_t now_ms, uint64_t elsewhere_ms, struct errmsg *msg)
{
    const struct target_entry *whole =
        t->kinds_apart ? target_list_newest(l, true, now_ms) : nullptr;
    size_t kept = whole != nullptr ? (size_t)(whole - l->items) : newest_of(l, now_ms);
    kept = kept < l->count && l->items[kept].time_ms < elsewhere_ms ? l->count : kept;
    for (size_t i = target_list_since(l, since_ms); i > 0; i--) {
        struct target_entry *e = &l->items[i - 1];
        uint64_t over_ms =
            e->spawned_ms != 0 ? e->spawned_ms + t->stay_ms : e->time_ms + TARGET_PAYLOADS_MS;
        if (i - 1 == kept || !e->payloads || over_ms > now_ms) {
            continue;
        }
        TRY(backup_remove(t, e, msg));
        memmove(e, e + 1, (l->count - i) * sizeof *e);
        l->count--;
    }
    return status_ok();
}

struct status target_use(struct target *t, const struct name *scheduler, bool *shared,
                         struct errmsg *msg)
{
    char own[sizeof user_prefix + NAME_BYTES_MAX];
    *shared = true;
    (void)snprintf(own, sizeof own, "%s%s", user_prefix, scheduler->text);
    return t->folder != nullptr ? folder_use(t, own, shared, msg) : status_ok();
}
