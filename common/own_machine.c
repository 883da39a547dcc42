#include "common/own_machine.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { MOUNTINFO_BYTES_MAX = 4 << 20, LINE_BYTES = 4096 };

uint64_t own_machine_id(void)
{
    char text[40];
    uint64_t first = 0, last = 0;
    if (!file_read_text(AT_FDCWD, "/proc/sys/kernel/random/boot_id", 0, text, sizeof text) ||
        sscanf(text, "%8" SCNx64 "-%*4x-%*4x-%*4x-%12" SCNx64, &first, &last) != 2) {
        return 0;
    }
    return first << 32 ^ last;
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
    for (size_t i = 0; i < sizeof local / sizeof local[0]; i++) {
        source.is_local = source.is_local || strcmp(type, local[i]) == 0;
    }
    const char *address = strstr(options, ",addr=");
    if (address != NULL && (strcmp(type, "nfs") == 0 || strcmp(type, "nfs4") == 0)) {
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
    return word != NULL ? word : "";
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
        if (tail == NULL) {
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

struct directory_source own_machine_source(const char *path)
{
    struct directory_source source = {.is_local = false};
    struct buffer text = {0};
    AUTO_CLOSE int fd = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
    if (fd >= 0 && file_read_all(fd, MOUNTINFO_BYTES_MAX, &text)) {
        source = own_machine_source_parse((const char *)text.data, path);
    }
    buffer_close(&text);
    return source;
}
