#include "agent/runners/command/hub_cache.h"

#include "agent/runners/channel.h"
#include "common/file.h"
#include "common/function/layer_kind.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <fts.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { REF_BYTES = 128 }; /* A ref holds the ID of a commit. */

/* The client rewrites a ref in place when its branch has moved, so a ref cannot be a link. */
static bool ref_copy(const char *source, const char *target)
{
    char commit[REF_BYTES];
    return file_read_text(AT_FDCWD, source, 0, commit, sizeof commit) &&
           file_write_path(AT_FDCWD, target, O_CREAT | O_TRUNC, 0644,
                           bytes_of(commit, strlen(commit)));
}

/* The root of a saved sandbox may have the entry already. Sets errno on failure. */
static bool entry_add(const char *cache, const FTSENT *entry)
{
    const char *relative = entry->fts_path + strlen(LAYER_MODELS_FOLDER);
    char target[PATH_MAX];
    if (snprintf(target, sizeof target, "%s%s", cache, relative) >= (int)sizeof target) {
        errno = ENAMETOOLONG;
        return false;
    }
    if (entry->fts_info == FTS_D) {
        return mkdir(target, 0755) == 0 || errno == EEXIST;
    }
    if (fnmatch("/*/refs", relative, FNM_PATHNAME | FNM_LEADING_DIR) == 0) {
        return ref_copy(entry->fts_path, target);
    }
    return symlink(entry->fts_path, target) == 0 || errno == EEXIST;
}

/* Returns 0 or an errno. */
static int cache_fill(const char *cache)
{
    char models[] = LAYER_MODELS_FOLDER;
    char *const roots[] = {models, NULL};
    FTS *tree = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    if (tree == NULL) {
        return errno;
    }
    int error = 0;
    for (FTSENT *entry = fts_read(tree); entry != NULL; entry = fts_read(tree)) {
        if (entry->fts_info != FTS_DP && !entry_add(cache, entry)) {
            error = errno;
            break;
        }
    }
    (void)fts_close(tree);
    return error;
}

void hub_cache_exec(const char *cache, char *const *runner)
{
    const int error = cache_fill(cache);
    if (error != 0) {
        channel_log("skep-runner: link the packaged models into %s: %s", cache, strerror(error));
        return;
    }
    (void)execvp(runner[0], runner);
    channel_log("skep-runner: run %s: %s", runner[0], strerror(errno));
}
