#include "scheduler/backup/target.h"

#include "common/cleanup.h"
#include "common/dates.h"
#include "common/file.h"
#include "common/mem.h"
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

enum { COPY_BYTES = 1 << 20, STAMP_BYTES = 16 };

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
    uint64_t stay_ms;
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
    if (size >= sizeof e.name || memchr(name, '\0', size) != NULL) {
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
    for (const char *at = strchr(name, '-'); at != NULL; at = strchr(at + 1, '-')) {
        struct name head;
        if (status_is_ok(name_parse("cluster", name, (size_t)(at - name), &head, NULL)) &&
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
    if (items == NULL) {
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
    return NULL;
}

const struct target_entry *target_list_latest(const struct target_list *l, uint64_t now_ms)
{
    size_t i = newest_of(l, now_ms + TARGET_CLOCKS_APART_MS);
    bool extra = i + 1 < l->count && !l->items[i].payloads && l->items[i + 1].payloads;
    return i < l->count ? &l->items[i + extra] : NULL;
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
    return status_fail(msg, status_from_errno(error), "%s: %s: %s", t->folder, what,
                       strerror(error));
}

/* Removes what a scheduler that was killed while it wrote has left. */
static void remove_stale(const struct target *t, int folder, const char *name)
{
    const size_t head = sizeof temporary_prefix - 1;
    struct target_entry e;
    struct stat st;
    if (strncmp(name, temporary_prefix, head) == 0 &&
        target_name_parse(&t->cluster, name + head, strlen(name + head), &e) &&
        fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode) &&
        time(NULL) - st.st_mtime > TARGET_NEW_S) {
        (void)unlinkat(folder, name, 0);
    }
}

static struct status folder_list(const struct target *t, struct target_list *out,
                                 struct errmsg *msg)
{
    DIR *dir = opendir(t->folder);
    if (dir == NULL) {
        return folder_fail(t, "open", errno, msg);
    }
    struct status s = status_ok();
    for (struct dirent *d = readdir(dir); d != NULL && status_is_ok(s); d = readdir(dir)) {
        struct target_entry e;
        struct stat st;
        remove_stale(t, dirfd(dir), d->d_name);
        if (target_name_parse(&t->cluster, d->d_name, strlen(d->d_name), &e) &&
            fstatat(dirfd(dir), d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st.st_mode)) {
            e.bytes = (uint64_t)st.st_size;
            s = target_list_add(out, &e);
        }
    }
    (void)closedir(dir);
    return status_is_ok(s) ? s : status_fail(msg, s.code, "%s: too many backups", t->folder);
}

static struct status copy_piece(const struct target *t, int from, int to, uint64_t at, size_t size,
                                uint8_t *piece, struct errmsg *msg)
{
    if (atomic_load(t->canceled)) {
        return status_fail(msg, STATUS_CANCELED, "the scheduler is stopping");
    }
    const ssize_t got = file_read_at(from, piece, size, at);
    if (got != (ssize_t)size) {
        return folder_fail(t, "read the backup", got < 0 ? errno : EIO, msg);
    }
    return file_write(to, bytes_of(piece, size)) ? status_ok()
                                                 : folder_fail(t, "write", errno, msg);
}

static struct status copy(const struct target *t, int from, int to, uint64_t bytes,
                          struct errmsg *msg)
{
    struct status s = status_ok();
    uint8_t *piece = mem_alloc(COPY_BYTES);
    if (piece == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (uint64_t at = 0; at < bytes && status_is_ok(s);) {
        size_t want = bytes - at < COPY_BYTES ? (size_t)(bytes - at) : COPY_BYTES;
        s = copy_piece(t, from, to, at, want, piece, msg);
        at += want;
    }
    mem_free(piece);
    return s;
}

static struct status folder_put(const struct target *t, const char *name, int fd, uint64_t bytes,
                                struct errmsg *msg)
{
    AUTO_CLOSE int folder = open(t->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) {
        return folder_fail(t, "open", errno, msg);
    }
    char temporary[TARGET_NAME_BYTES + sizeof temporary_prefix];
    (void)snprintf(temporary, sizeof temporary, "%s%s", temporary_prefix, name);
    AUTO_DRAFT struct file_draft d = {0};
    if (!file_draft_open(&d, folder, name, temporary, 0600)) {
        return folder_fail(t, temporary, errno, msg);
    }
    TRY(copy(t, fd, d.fd, bytes, msg));
    return file_draft_commit(&d, bytes_of(NULL, 0), FILE_SYNCED) ? status_ok()
                                                                 : folder_fail(t, name, errno, msg);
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
    (void)unlinkat(folder, name, 0);
    return status_ok();
}

/* Renews the file, and looks for others'. */
static struct status folder_use(const struct target *t, const char *own, bool *shared,
                                struct errmsg *msg)
{
    DIR *dir = opendir(t->folder);
    if (dir == NULL) {
        return folder_fail(t, "open", errno, msg);
    }
    struct status s = status_ok();
    AUTO_CLOSE int file =
        openat(dirfd(dir), own, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (file < 0 || futimens(file, NULL) != 0) {
        s = folder_fail(t, own, errno, msg);
    }
    *shared = false;
    for (struct dirent *d = readdir(dir); d != NULL && !*shared; d = readdir(dir)) {
        struct stat st;
        *shared = strncmp(d->d_name, user_prefix, sizeof user_prefix - 1) == 0 &&
                  strcmp(d->d_name, own) != 0 &&
                  fstatat(dirfd(dir), d->d_name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
                  time(NULL) - st.st_mtime < TARGET_USED_S;
    }
    (void)closedir(dir);
    return s;
}

static struct status folder_remove(const struct target *t, const char *name, struct errmsg *msg)
{
    AUTO_CLOSE int folder = open(t->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0 || (unlinkat(folder, name, 0) != 0 && errno != ENOENT)) {
        return folder_fail(t, name, errno, msg);
    }
    return status_ok();
}

static struct status folder_get(const struct target *t, const char *name, int *fd,
                                struct errmsg *msg)
{
    AUTO_CLOSE int folder = open(t->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    *fd = folder < 0 ? -1 : openat(folder, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    return *fd < 0 ? folder_fail(t, name, errno, msg) : status_ok();
}

/* ---- Either ---- */

struct status target_open(struct target **out, const struct config_backup *config,
                          const struct name *cluster, const atomic_bool *canceled,
                          struct errmsg *msg)
{
    struct target *t = mem_zalloc(1, sizeof *t);
    if (t == NULL) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    t->cluster = *cluster;
    t->canceled = canceled;
    t->kinds_apart = !config->without_payloads;
    t->stay_ms = TARGET_PAYLOADS_MS;
    struct status s = status_ok();
    if (config_backup_is_folder(config)) {
        t->folder = mem_strdup(config->to + strlen(CONFIG_BACKUP_FOLDER));
        s = t->folder == NULL ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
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
    if (t != NULL) {
        mem_free(t->folder);
        s3_close(t->s3);
        mem_free(t);
    }
}

void target_stay(struct target *t, uint64_t stay_ms)
{
    t->stay_ms = stay_ms;
}

struct status target_try(struct target *t, struct errmsg *msg)
{
    return t->folder != NULL ? folder_try(t, msg) : status_ok();
}

struct status target_list(struct target *t, struct target_list *out, struct errmsg *msg)
{
    struct target_list list = {.count = 0};
    struct status s =
        t->folder != NULL ? folder_list(t, &list, msg) : s3_list(t->s3, &t->cluster, &list, msg);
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

struct status target_put(struct target *t, const char *name, int fd, uint64_t bytes,
                         struct errmsg *msg)
{
    return t->folder != NULL ? folder_put(t, name, fd, bytes, msg)
                             : s3_put(t->s3, name, fd, bytes, msg);
}

struct status target_temporary(const char *directory, int *fd, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 64];
    (void)snprintf(path, sizeof path, "%s/skepbackup.XXXXXX", directory);
    int made = mkostemp(path, O_CLOEXEC);
    if (made < 0 || unlink(path) != 0) {
        struct status s =
            status_fail(msg, status_from_errno(errno), "create a temporary file in %s: %s",
                        directory, strerror(errno));
        if (made >= 0) {
            (void)close(made);
        }
        return s;
    }
    *fd = made;
    return status_ok();
}

struct status target_get(struct target *t, const char *name, const char *temporary, int *fd,
                         uint64_t *bytes, struct errmsg *msg)
{
    AUTO_CLOSE int file = -1;
    struct stat st;
    if (t->folder != NULL) {
        TRY(folder_get(t, name, &file, msg));
    } else {
        TRY(target_temporary(temporary, &file, msg));
        TRY(s3_get(t->s3, name, file, msg));
    }
    if (fstat(file, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size == 0) {
        return status_fail(msg, STATUS_CORRUPT, "%s is empty or not a regular file", name);
    }
    *fd = file;
    *bytes = (uint64_t)st.st_size;
    file = -1;
    return status_ok();
}

struct status target_remove(struct target *t, const char *name, struct errmsg *msg)
{
    return t->folder != NULL ? folder_remove(t, name, msg) : s3_remove(t->s3, name, msg);
}

/* The backup of that kind that must go next; NULL: none must. */
static struct target_entry *one_too_many(const struct target *t, const struct target_list *own,
                                         bool payloads, size_t keep, const char *stored)
{
    struct target_entry *last = NULL, *before = NULL;
    size_t count = 0;
    for (size_t i = 0; i < own->count; i++) {
        if (!t->kinds_apart || own->items[i].payloads == payloads) {
            before = last;
            last = &own->items[i];
            count++;
        }
    }
    if (count <= keep || last == NULL) {
        return NULL;
    }
    bool future = before != NULL && before->time_ms > (uint64_t)time(NULL) * 1000;
    return future && strcmp(last->name, stored) == 0 ? before : last;
}

struct status target_retain(struct target *t, struct target_list *l, uint64_t since_ms, size_t keep,
                            const char *stored, struct errmsg *msg)
{
    struct target_list own = {.items = l->items, .count = target_list_since(l, since_ms)};
    for (;;) {
        struct target_entry *e = one_too_many(t, &own, true, keep, stored);
        e = e != NULL ? e : one_too_many(t, &own, false, keep, stored);
        if (e == NULL) {
            return status_ok();
        }
        TRY(target_remove(t, e->name, msg));
        l->count--;
        own.count--;
        memmove(e, e + 1, (l->count - (size_t)(e - l->items)) * sizeof *e);
    }
}

struct status target_expire(struct target *t, struct target_list *l, uint64_t since_ms,
                            uint64_t now_ms, uint64_t elsewhere_ms, struct errmsg *msg)
{
    const struct target_entry *whole = t->kinds_apart ? target_list_newest(l, true, now_ms) : NULL;
    size_t kept = whole != NULL ? (size_t)(whole - l->items) : newest_of(l, now_ms);
    kept = kept < l->count && l->items[kept].time_ms < elsewhere_ms ? l->count : kept;
    for (size_t i = target_list_since(l, since_ms); i > 0; i--) {
        struct target_entry *e = &l->items[i - 1];
        uint64_t over_ms =
            e->spawned_ms != 0 ? e->spawned_ms + t->stay_ms : e->time_ms + TARGET_PAYLOADS_MS;
        if (i - 1 == kept || !e->payloads || over_ms > now_ms) {
            continue;
        }
        TRY(target_remove(t, e->name, msg));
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
    return t->folder != NULL ? folder_use(t, own, shared, msg) : status_ok();
}
