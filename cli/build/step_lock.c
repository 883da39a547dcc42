#include "cli/build/step_lock.h"

#include "cli/build/driver.h"
#include "cli/common/builder_files.h"
#include "cli/deploy/deployment.h"
#include "cli/packages/lock_file.h"
#include "common/check.h"

#include <string.h>

struct step_lock {
    const char *name, *header;
    const char *text; /* NULL: the file is missing or out of date */
    bool exists;
};

static struct status lock_read(struct build *b, const struct step_spec *spec, struct step_lock *out)
{
    struct step_lock lock = {.name = spec->lock};
    char *on_disk = NULL;
    TRY(lock_file_header(b, bytes_of(spec->resolve, strlen(spec->resolve)), &lock.header));
    const struct status s = build_read(b, lock.name, &on_disk);
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        return s;
    }
    lock.exists = on_disk != NULL;
    if (lock.exists && strncmp(on_disk, lock.header, strlen(lock.header)) == 0) {
        lock.text = on_disk + strlen(lock.header);
    }
    *out = lock;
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

static struct status lock_resolve(struct step_writer *w, const struct image_spec *image,
                                  const struct step *resolver, struct step_lock *lock)
{
    struct errmsg *msg = w->planning.msg;
    int code;
    (void)fprintf(stderr, "%s: resolving %s\n", resolver->where, lock->name);
    TRY(driver_ask(&w->planning, image, resolver, &lock->text, &code));
    if (code != 0) {
        return status_fail(msg, STATUS_FAILED, "%s: resolving %s failed with exit code %d",
                           resolver->where, lock->name, code);
    }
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
    struct step_lock found;
    TRY(status_prefix(msg, lock_read(&w->build, spec, &found), "%s", resolver->where));
    if (found.text != NULL) {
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
