#include "agent/cell/sentry/lookups.h"

#include "agent/cell/common/lookup_log.h"
#include "agent/cell/sentry/calls.h"
#include "common/check.h"
#include "common/folders.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SEEN_SLOTS = 1 << 18, WORKING_DIRECTORY = -1 };
static_assert((int)LOOKUP_RECORDS_MAX < (int)SEEN_SLOTS, "a search ends at a free slot");

/* Beside those of enum lookup_kind. */
enum { OPENS = 'o', MAKES = 'm' };

/* execve is missing, since the sentry answers nothing until process 1 has become the program. */
static const struct lookup_call {
    int number;
    char kind;
    int directory, path; /* the indexes of the arguments; an open's flags follow its path */
} calls[] = {
    {SYS_openat, OPENS, 0, 1},
    {SYS_openat2, OPENS, 0, 1},
    {SYS_newfstatat, LOOKUP_STATUS, 0, 1},
    {SYS_statx, LOOKUP_STATUS, 0, 1},
    {SYS_faccessat, LOOKUP_EXISTS, 0, 1},
    {SYS_faccessat2, LOOKUP_EXISTS, 0, 1},
    {SYS_readlinkat, LOOKUP_EXISTS, 0, 1},
    {SYS_chdir, LOOKUP_EXISTS, WORKING_DIRECTORY, 0},
    {SYS_mkdirat, MAKES, 0, 1},
    {SYS_linkat, MAKES, 2, 3},
    {SYS_symlinkat, MAKES, 1, 2},
    {SYS_renameat, LOOKUP_WRITE, 0, 1},
    {SYS_renameat, LOOKUP_WRITE, 2, 3},
    {SYS_renameat2, LOOKUP_WRITE, 0, 1},
    {SYS_renameat2, LOOKUP_WRITE, 2, 3},
    {SYS_unlinkat, LOOKUP_WRITE, 0, 1},
    {SYS_utimensat, LOOKUP_WRITE, 0, 1},
    {SYS_truncate, LOOKUP_WRITE, WORKING_DIRECTORY, 0},
#ifdef SYS_open /* the older forms */
    {SYS_open, OPENS, WORKING_DIRECTORY, 0},
    {SYS_stat, LOOKUP_STATUS, WORKING_DIRECTORY, 0},
    {SYS_lstat, LOOKUP_STATUS, WORKING_DIRECTORY, 0},
    {SYS_access, LOOKUP_EXISTS, WORKING_DIRECTORY, 0},
    {SYS_readlink, LOOKUP_EXISTS, WORKING_DIRECTORY, 0},
    {SYS_mkdir, MAKES, WORKING_DIRECTORY, 0},
    {SYS_link, MAKES, WORKING_DIRECTORY, 1},
    {SYS_symlink, MAKES, WORKING_DIRECTORY, 1},
    {SYS_creat, LOOKUP_WRITE, WORKING_DIRECTORY, 0},
    {SYS_rename, LOOKUP_WRITE, WORKING_DIRECTORY, 0},
    {SYS_rename, LOOKUP_WRITE, WORKING_DIRECTORY, 1},
    {SYS_unlink, LOOKUP_WRITE, WORKING_DIRECTORY, 0},
    {SYS_rmdir, LOOKUP_WRITE, WORKING_DIRECTORY, 0},
#endif
};

static uint64_t seen[SEEN_SLOTS]; /* the hashes of kinds and paths; 0: free */
static size_t seen_count;         /* LOOKUP_RECORDS_MAX + 1: the log is given up */
static size_t log_bytes;

struct sock_fprog lookups_filter(struct sock_fprog first)
{
    static struct sock_filter code[BPF_MAXINSNS];
    uint32_t size = first.len;
    CHECK(size + countof(calls) + 3 <= BPF_MAXINSNS);
    for (uint32_t i = 0; i < size; i++) {
        code[i] = first.filter[i];
        if (code[i].code == (BPF_RET | BPF_K) && code[i].k == SECCOMP_RET_ALLOW) {
            code[i] = (struct sock_filter)BPF_STMT(BPF_JMP | BPF_JA, size - i - 1);
        }
    }
    code[size++] =
        (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr));
    for (size_t i = 0; i < countof(calls); i++) {
        code[size++] = (struct sock_filter)BPF_JUMP(
            BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)calls[i].number, (uint8_t)(countof(calls) - i), 0);
    }
    code[size++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    code[size++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF);
    return (struct sock_fprog){.len = (unsigned short)size, .filter = code};
}

int lookups_open()
{
    memset(seen, 0, sizeof seen);
    seen_count = 0;
    log_bytes = sizeof LOOKUP_LOG_NAME;
    const int fd = memfd_create(LOOKUP_LOG_NAME, MFD_CLOEXEC);
    if (fd >= 0) { /* Without its beginning, the log counts as incomplete. */
        (void)!write(fd, LOOKUP_LOG_NAME, sizeof LOOKUP_LOG_NAME);
    }
    return fd;
}

bool lookups_have(long number)
{
    for (size_t i = 0; i < countof(calls); i++) {
        if (calls[i].number == number) {
            return true;
        }
    }
    return false;
}

static void log_give_up(int log_fd)
{
    seen_count = LOOKUP_RECORDS_MAX + 1;
    (void)!ftruncate(log_fd, 0);
}

/* Returns whether the pair is new. */
static bool seen_add(enum lookup_kind kind, const char *path)
{
    const uint64_t hash = lookup_hash(path) << 8 | (uint64_t)kind;
    size_t at = (hash >> 8) % SEEN_SLOTS;
    for (; seen[at] != 0; at = (at + 1) % SEEN_SLOTS) {
        if (seen[at] == hash) {
            return false;
        }
    }
    seen[at] = hash;
    seen_count++;
    return true;
}

static void record_add(int log_fd, enum lookup_kind kind, const char *path)
{
    if (seen_count > LOOKUP_RECORDS_MAX || !seen_add(kind, path)) {
        return;
    }
    struct stat file;
    if (stat(path, &file) != 0) {
        file = (struct stat){};
    }
    char record[1 + LOOKUP_STAMP_CHARS + 2 * PATH_MAX];
    const int size = 1 + snprintf(record, sizeof record, "%c%0*" PRIx64 "%s", kind,
                                  LOOKUP_STAMP_CHARS, lookup_stamp(kind, &file), path);
    log_bytes += (size_t)size;
    if (seen_count > LOOKUP_RECORDS_MAX || log_bytes > LOOKUP_LOG_BYTES_MAX ||
        write(log_fd, record, (size_t)size) != size) {
        log_give_up(log_fd);
    }
}

/* Returns 0 or a negative errno. EACCES: the process is undumpable (prctl(2)). */
static int path_get(const struct sentry_call *c, const struct lookup_call *row,
                    char out[2 * PATH_MAX])
{
    char path[PATH_MAX], link[64];
    if (guest_read_text(&c->guest, c->a[row->path], path, sizeof path) != 0 || path[0] == '\0') {
        return -ENOENT; /* The call fails, or is about a file that is open already. */
    }
    ssize_t size = 0;
    if (path[0] != '/') {
        const int fd = row->directory == WORKING_DIRECTORY ? AT_FDCWD : (int)c->a[row->directory];
        if (fd == AT_FDCWD) {
            (void)snprintf(link, sizeof link, "%d/cwd", (int)c->guest.tid);
        } else {
            (void)snprintf(link, sizeof link, "%d/fd/%d", (int)c->guest.tid, fd);
        }
        size = readlinkat(c->guest.proc_fd, link, out, PATH_MAX - 1);
        if (size < 0) {
            return -errno;
        }
        out[size++] = '/';
    }
    memcpy(out + size, path, strlen(path) + 1);
    return out[0] == '/' ? 0 : -ENOTDIR;
}

static void open_note(int log_fd, const struct sentry_call *c, const struct lookup_call *row,
                      const char *path)
{
    uint64_t flags = c->a[row->path + 1];
    if (c->number == SYS_openat2 && guest_read(&c->guest, flags, &flags, sizeof flags) != 0) {
        return;
    }
    if ((flags & O_PATH) != 0) {
        record_add(log_fd, LOOKUP_STATUS, path);
        return;
    }
    if ((flags & O_TMPFILE) == O_TMPFILE) {
        return;
    }
    if ((flags & O_ACCMODE) != O_WRONLY && (flags & (O_TRUNC | O_EXCL)) == 0) {
        record_add(log_fd, LOOKUP_READ, path);
    }
    if ((flags & (O_ACCMODE | O_CREAT)) != 0) {
        record_add(log_fd, LOOKUP_WRITE, path);
    }
}

void lookups_note(int log_fd, const struct sentry_call *c)
{
    for (const struct lookup_call *row = calls; row < calls + countof(calls); row++) {
        char path[2 * PATH_MAX];
        struct stat file;
        const int error = row->number == c->number ? path_get(c, row, path) : -ENOENT;
        if (error == -EACCES) {
            log_give_up(log_fd);
        }
        if (error != 0 || path_is_within(path, "/proc") || path_is_within(path, "/sys")) {
            continue;
        }
        if (row->kind == OPENS) {
            open_note(log_fd, c, row, path);
        } else if (row->kind == MAKES) {
            record_add(log_fd, lstat(path, &file) == 0 ? LOOKUP_EXISTS : LOOKUP_WRITE, path);
        } else {
            record_add(log_fd, (enum lookup_kind)row->kind, path);
        }
    }
}
