#include "agent/cell/volume_sizes.h"

#include "agent/cell/common/cell.h"
#include "common/file.h"
#include "common/ids.h"

#include <errno.h>
#include <fts.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

enum {
    NAMESPACE_LEVEL = 1,
    VOLUME_LEVEL = 2,
    LEVELS_MAX = 200, /* fts gives up at a path of 64 KiB. */
};

/* A function that mounts all volumes can give an entry any name, which must not reach an alert. */
static void largest_note(struct cell_largest_volume *largest, const FTSENT *volume, uint64_t amount)
{
    struct name name = {.text = ""};
    if (amount <= largest->amount) {
        return;
    }
    const bool is_named =
        volume->fts_info == FTS_DP &&
        status_is_ok(name_parse("", volume->fts_name, volume->fts_namelen, &name, NULL));
    largest->amount = amount;
    (void)snprintf(largest->path, sizeof largest->path, "%.100s/%s", volume->fts_parent->fts_name,
                   is_named ? name.text : "");
}

/* Each hard link counts for its part of the file. */
static uint64_t bytes_of_entry(const FTSENT *e)
{
    if (e->fts_info == FTS_NS || e->fts_info == FTS_ERR) {
        return 0;
    }
    const struct stat *st = e->fts_statp;
    const uint64_t bytes = (uint64_t)st->st_blocks * 512;
    return S_ISDIR(st->st_mode) || st->st_nlink == 0 ? bytes : bytes / st->st_nlink;
}

int volume_sizes_report(const char *root, int report_fd)
{
    struct cell_volume_sizes sizes = {0};
    uint64_t bytes = 0, files = 0; /* of the current volume */
    char *const roots[] = {(char *)(uintptr_t)root, NULL};
    FTS *walk = fts_open(roots, FTS_PHYSICAL | FTS_XDEV, NULL);
    if (walk == NULL) {
        return errno;
    }
    for (FTSENT *e; (e = fts_read(walk)) != NULL;) {
        const bool is_hidden = e->fts_level == NAMESPACE_LEVEL && e->fts_name[0] == '.';
        if (e->fts_info == FTS_D && (is_hidden || e->fts_level == LEVELS_MAX)) {
            (void)fts_set(walk, e, FTS_SKIP);
        }
        if (e->fts_info == FTS_D || e->fts_level < VOLUME_LEVEL) {
            continue; /* A directory comes again, after its entries. */
        }
        bytes += bytes_of_entry(e);
        files++;
        if (e->fts_level == VOLUME_LEVEL) {
            largest_note(&sizes.by_bytes, e, bytes);
            largest_note(&sizes.by_files, e, files);
            sizes.total_bytes += bytes;
            bytes = files = 0;
        }
    }
    (void)fts_close(walk);
    return file_write(report_fd, bytes_of(&sizes, sizeof sizes)) ? 0 : errno;
}
