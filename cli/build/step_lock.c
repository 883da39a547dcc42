#include "cli/build/step_lock.h"

#include "cli/build/driver.h"
#include "cli/common/builder_files.h"
#include "cli/deploy/deployment.h"
#include "cli/image/beneath.h"
#include "cli/packages/lock_file.h"
#include "cli/packages/lock_names.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "common/utf8.h"

#include <fcntl.h>
#include <limits.h>
#include <string.h>

struct step_lock {
    const char *name, *header;
    const char *text; /* NULL: the file is missing or out of date */
    bool exists;
};

/* A link to a directory could lead out of the function's directory. */
static struct status place_check(struct build *b, const char *path)
{
    char clean[PATH_MAX];
    const char *name;
    AUTO_CLOSE int root = open(build_path(b, "."), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const bool is_clean = root >= 0 && beneath_path_clean(path, clean, PACKAGE_DEPTH_MAX);
    AUTO_CLOSE int parent = is_clean ? beneath_parent(root, clean, false, &name) : -1;
    if (parent < 0) {
        return status_fail(b->msg, STATUS_INVALID,
                           "%s: its directory must exist, and must not be a symbolic link", path);
    }
    return status_ok();
}

static struct status lock_read(struct build *b, const struct step_spec *spec,
                               struct step_lock *lock)
{
    char *on_disk = nullptr;
    TRY(place_check(b, lock->name));
    TRY(lock_file_header(b, bytes_of(spec->resolve, strlen(spec->resolve)), true, &lock->header));
    const struct status s = build_read(b, lock->name, &on_disk);
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        return s;
    }
    lock->exists = on_disk != nullptr;
    if (!lock->exists) {
        lock_file_warn_of_other(b, spec->lock);
    }
    if (lock->exists && !lock_file_is_own(on_disk)) {
        return status_fail(b->msg, STATUS_INVALID,
                           "Skep did not write %s; delete that file, or choose another name",
                           lock->name);
    }
    if (lock->exists && strncmp(on_disk, lock->header, strlen(lock->header)) == 0) {
        lock->text = on_disk + strlen(lock->header);
    }
    return status_ok();
}

static struct status size_check(const struct step_lock *lock, struct errmsg *msg)
{
    if (strlen(lock->text) > STEP_LOCK_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "the text of %s has more than %d KiB", lock->name,
                           STEP_LOCK_BYTES_MAX >> 10);
    }
    return status_ok();
}

/* A read-only directory gets only a warning, as for the lock files of packages. */
static struct status lock_write(struct step_writer *w, const char *where,
                                const struct step_lock *lock)
{
    const char *whole = build_text(&w->build, "%s%s", lock->header, lock->text);
    if (!status_is_ok(build_write(&w->build, lock->name, whole))) {
        (void)fprintf(stderr, "warning: cannot write %s\n", w->build.msg->text);
        return status_ok();
    }
    builder_result_add_file(lock->name, whole);
    (void)fprintf(stderr, "%s: wrote %s\n", where, lock->name);
    return deployment_pack(w->planning.deployment, w->planning.msg);
}

/* A checkout can change the line ends of the file, so the text has only newlines. */
static const char *without_carriage_returns(struct step_writer *w, const char *text)
{
    char *out = mem_must(arena_zalloc(w->planning.arena, strlen(text) + 1, 1));
    for (char *end = out; *text != '\0'; text++) {
        if (*text != '\r') {
            *end++ = *text;
        }
    }
    return out;
}

static struct status lock_resolve(struct step_writer *w, const struct image_spec *image,
                                  const struct step *resolver, struct step_lock *lock)
{
    struct errmsg *msg = w->planning.msg;
    const char *output;
    (void)fprintf(stderr, "%s: resolving %s\n", resolver->where, lock->name);
    TRY(driver_ask(&w->planning, image, resolver, &output, nullptr));
    if (!utf8_is_valid(output, strlen(output))) {
        return status_fail(msg, STATUS_INVALID, "%s: the text of %s is not UTF-8", resolver->where,
                           lock->name);
    }
    lock->text = without_carriage_returns(w, output);
    TRY(status_prefix(msg, size_check(lock, msg), "%s", resolver->where));
    return lock_write(w, resolver->where, lock);
}

struct status step_lock_get(struct step_writer *w, const struct step_spec *spec,
                            const struct image_spec *image, const struct step *resolver,
                            const char **lock)
{
    CHECK(spec->lock[0] != '\0' && spec->resolve[0] != '\0');
    const struct options *options = &w->planning.deployment->cli->options;
    struct errmsg *msg = w->planning.msg;
    struct step_lock found = {.name = lock_name_for(&w->build, spec->lock, architecture_own())};
    TRY(status_prefix(msg, lock_read(&w->build, spec, &found), "%s", resolver->where));
    if (found.text != nullptr) {
        TRY(status_prefix(msg, size_check(&found, msg), "%s", resolver->where));
    } else if (options->locked != 0) {
        return status_fail(msg, STATUS_FAILED, "%s: %s is %s; deploy without --locked to write it",
                           resolver->where, found.name, found.exists ? "out of date" : "missing");
    } else if (options->plan != 0) {
        found.text = "";
    } else {
        TRY(lock_resolve(w, image, resolver, &found));
    }
    *lock = found.text;
    return status_ok();
}
