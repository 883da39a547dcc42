#include "cli/packages/ecosystems.h"

#include "cli/common/builder_files.h"
#include "cli/packages/git_logins.h"
#include "cli/packages/lock_file.h"
#include "common/manifest/packages.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

void ecosystem_begin(struct build *b, struct project *p, enum package_set set, struct errmsg *msg)
{
    static const struct ecosystem *const ecosystems[PACKAGE_SETS] = {
        [SET_IMAGE] = &ecosystem_registry, [SET_DEBIAN] = &ecosystem_debian,
        [SET_CONDA] = &ecosystem_conda,    [SET_PIP] = &ecosystem_python,
        [SET_NPM] = &ecosystem_npm,        [SET_MODELS] = &ecosystem_models,
        [SET_FILES] = &ecosystem_files};
    size_t count;
    const struct text *list = package_set_list(p->spec, set, &count);
    *b = (struct build){.project = p, .ecosystem = ecosystems[set], .msg = msg};
    b->file = packages_file(list, count);
    for (size_t i = 0; i < count && b->file == nullptr; i++) {
        words_add(b, &b->named, list[i].text);
    }
}

/* Above the function's directory, a builder has only enough to recognize a workspace. */
static struct status sent_check(struct build *b, const char *path)
{
    return path == nullptr || builder_own() == BUILDER_NONE || !build_is_outside(path)
               ? status_ok()
               : status_fail(b->msg, STATUS_INVALID,
                             "%s is outside the function's directory, so the cluster "
                             "cannot install it; put skep.yaml beside that file",
                             path);
}

struct status ecosystem_read(struct build *b)
{
    TRY(sent_check(b, b->file));
    TRY(b->ecosystem->inputs(b));
    if (b->ecosystem == &ecosystem_files) { /* The inputs alone determine its layers. */
        b->lock = b->header = "";
        return status_ok();
    }
    TRY(sent_check(b, b->native.lock_name));
    TRY(lock_file_read(b));
    return b->lock != nullptr && b->ecosystem->lock_check != nullptr ? b->ecosystem->lock_check(b)
                                                                     : status_ok();
}

struct status ecosystem_tool_check(struct build *b)
{
    return b->native.lock_name == nullptr || b->native.usable
               ? status_ok()
               : status_fail(b->msg, STATUS_UNSUPPORTED, "cannot install %s; %s", b->lock_name,
                             b->native.advice);
}

/* The tools skip a missing file, and would ask their public source for private names. The last
 * words are those of UnusableSource in programs/pip_settings.py. */
static struct status settings_check(struct build *b)
{
    for (const char *const *name = b->ecosystem->settings; name != nullptr && *name != nullptr;
         name++) {
        const char *path = getenv(*name);
        if (path != nullptr && path[0] == '/' && access(path, R_OK) != 0) {
            return status_fail(b->msg, STATUS_FAILED,
                               "%s names %s, which cannot be read; correct or unset the variable "
                               "(unusable package source)",
                               *name, path);
        }
    }
    return status_ok();
}

/* The tools create files by the umask, and the cell's user must be able to read them. */
struct status ecosystem_install(struct build *b)
{
    TRY(settings_check(b));
    TRY(git_logins_open(b));
    const mode_t before = umask(022);
    const struct status s = b->ecosystem->install(b);
    (void)umask(before);
    git_logins_close(b);
    return s;
}

void ecosystem_end(struct build *b)
{
    buffer_close(&b->inputs);
    buffer_close(&b->variant);
}
