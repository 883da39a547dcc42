#include "common/own_machine.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/hash.h"

#include <inttypes.h>
#include <limits.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/utsname.h>
#include <unistd.h>

enum { MOUNTINFO_BYTES_MAX = 4 << 20, LINE_BYTES = 4096, LINKS_MAX = 40, MACHINE_ID_DIGITS = 32 };

static uint64_t boot_id(void)
{
    char text[40];
    uint64_t first = 0, last = 0;
    if (!file_read_text(AT_FDCWD, "/proc/sys/kernel/random/boot_id", 0, text, sizeof text) ||
        sscanf(text, "%8" SCNx64 "-%*4x-%*4x-%*4x-%12" SCNx64, &first, &last) != 2) {
        return 0;
    }
    return first << 32 ^ last;
}

/* In a container with systemd, a service with its own /proc sees another boot ID than its
 * neighbors, so the machine ID comes first. The host name tells clones of one disk apart. */
uint64_t own_machine_id(void)
{
    char text[40];
    struct utsname names;
    if (!file_read_text(AT_FDCWD, "/etc/machine-id", 0, text, sizeof text) ||
        strspn(text, "0123456789abcdef") != MACHINE_ID_DIGITS || uname(&names) != 0) {
        return boot_id();
    }
    const uint64_t of_disk = hash_fnv1a(HASH_FNV1A, text, MACHINE_ID_DIGITS);
    return hash_fnv1a(of_disk, names.nodename, strlen(names.nodename));
}

/* Returns how many bytes of the path the mount point covers, plus one; 0: the path is elsewhere.
 * mountinfo writes a space as \040. */
static size_t point_match(const char *point, const char *path)
{
    size_t at = 0;
    if (point[0] != '/') {
        return 0;
    }
    if (point[1] == '\0') {
        return 1;
    }
    while (*point != '\0') {
        unsigned byte = (unsigned char)*point;
        const bool is_escaped = byte == '\\' && strnlen(point, 4) == 4;
        if (is_escaped && sscanf(point + 1, "%3o", &byte) != 1) {
            return 0;
        }
        if (path[at] == '\0' || byte != (unsigned char)path[at]) {
            return 0;
        }
        point += is_escaped ? 4 : 1;
        at++;
    }
    return path[at] == '\0' || path[at] == '/' ? at + 1 : 0;
}

static struct directory_source source_of(const char *type, const char *options)
{
    static const char *const local[] = {"btrfs",   "ext2",  "ext3", "ext4", "f2fs",
                                        "overlay", "tmpfs", "xfs",  "zfs"};
    struct directory_source source = {.is_local = false};
    for (size_t i = 0; i < countof(local); i++) {
        source.is_local = source.is_local || strcmp(type, local[i]) == 0;
    }
    const char *address = strstr(options, ",addr=");
    if (address != nullptr && (strcmp(type, "nfs") == 0 || strcmp(type, "nfs4") == 0)) {
        address += strlen(",addr=");
        (void)snprintf(source.nfs_server, sizeof source.nfs_server, "%.*s",
                       (int)strcspn(address, ","), address);
    }
    return source;
}

/* Returns the next word of the line, or "". */
static const char *word_take(char **rest)
{
    const char *word = strsep(rest, " ");
    return word != nullptr ? word : "";
}

struct directory_source own_machine_source_parse(const char *mountinfo, const char *path)
{
    struct directory_source source = {.is_local = false};
    size_t deepest = 1;
    while (*mountinfo != '\0') {
        /* "ID PARENT MAJOR:MINOR ROOT POINT OPTIONS [TAG...] - TYPE SOURCE SUPER_OPTIONS" */
        char line[LINE_BYTES];
        const size_t size = strcspn(mountinfo, "\n");
        (void)snprintf(line, sizeof line, "%.*s", (int)size, mountinfo);
        mountinfo += size + (mountinfo[size] == '\n');
        char *head = line, *tail = strstr(line, " - ");
        if (tail == nullptr) {
            continue;
        }
        *tail = '\0';
        tail += strlen(" - ");
        for (int skipped = 0; skipped < 4; skipped++) {
            (void)word_take(&head);
        }
        const size_t depth = point_match(word_take(&head), path);
        if (depth >= deepest) { /* A later mount hides an earlier one at the same point. */
            const char *type = word_take(&tail);
            (void)word_take(&tail);
            source = source_of(type, word_take(&tail));
            deepest = depth;
        }
    }
    return source;
}

/* A walk along a path, one name at a time. */
struct own_path_walk {
    char done[PATH_MAX]; /* without links; "" is the root */
    char rest[PATH_MAX];
    unsigned links;
    bool is_remote; /* It has passed a filesystem that is not local. */
};

static void walk_up(struct own_path_walk *w)
{
    char *slash = strrchr(w->done, '/');
    if (slash != nullptr) {
        *slash = '\0';
    }
}

/* Puts the target of a link in the place of the last name. False: too long, or a loop. */
static bool link_follow(struct own_path_walk *w)
{
    char target[PATH_MAX];
    const ssize_t size = readlink(w->done, target, sizeof target);
    if (size <= 0) {
        return true;
    }
    const size_t rest_bytes = strlen(w->rest) + 1;
    if (++w->links > LINKS_MAX || (size_t)size + rest_bytes > sizeof w->rest) {
        return false;
    }
    memmove(w->rest + size, w->rest, rest_bytes);
    memcpy(w->rest, target, (size_t)size);
    if (target[0] == '/') {
        w->done[0] = '\0';
    } else {
        walk_up(w);
    }
    return true;
}

/* Reads links only on local filesystems, since another filesystem may never answer. */
static bool walk_step(struct own_path_walk *w, const char *mountinfo)
{
    const char *name = w->rest + strspn(w->rest, "/");
    const size_t size = strcspn(name, "/"), used = strlen(w->done);
    const bool is_dots = size <= 2 && strspn(name, ".") == size;
    if (used + 1 + size >= sizeof w->done) {
        return false;
    }
    if (!is_dots) {
        w->done[used] = '/';
        memcpy(w->done + used + 1, name, size);
        w->done[used + 1 + size] = '\0';
    } else if (size == 2) {
        walk_up(w);
    }
    memmove(w->rest, name + size, strlen(name + size) + 1);
    w->is_remote = w->is_remote || !own_machine_source_parse(mountinfo, w->done).is_local;
    return is_dots || w->is_remote || link_follow(w);
}

struct directory_source own_machine_source_follow(const char *mountinfo, const char *path)
{
    struct own_path_walk w = {.links = 0};
    (void)snprintf(w.rest, sizeof w.rest, "%s", path);
    while (w.rest[0] != '\0') {
        if (!walk_step(&w, mountinfo)) {
            return (struct directory_source){.is_local = false};
        }
    }
    return own_machine_source_parse(mountinfo, w.done);
}

struct directory_source own_machine_source(const char *path)
{
    struct directory_source source = {.is_local = false};
    struct buffer text = {};
    AUTO_CLOSE int fd = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && file_read_all(fd, MOUNTINFO_BYTES_MAX, &text)) {
        source = own_machine_source_follow((const char *)text.data, path);
    }
    buffer_close(&text);
    return source;
}
