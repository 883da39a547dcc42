#include "cli/packages/lock_file.h"

#include "cli/common/builder_files.h"
#include "cli/packages/lock_names.h"
#include "common/store/digest.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define LOCK_TITLE "# Written by skep deploy. Delete this file to resolve the packages again.\n"

static bool exists(struct build *b, const char *name)
{
    return access(build_path(b, name), F_OK) == 0;
}

/* The author's own pins of Python packages are a requirements file, which uv installs anywhere. */
static bool is_authors_requirements(struct build *b, const char *name)
{
    char *text = nullptr;
    return b->ecosystem == &ecosystem_python && status_is_ok(build_read(b, name, &text)) &&
           !lock_file_is_own(text);
}

void lock_file_choose(struct build *b, const char *usual)
{
    b->lock_name = usual;
    if (usual == nullptr || !b->ecosystem->lock_fits_one_architecture) {
        return;
    }
    b->usual_lock_name = usual;
    const char *own = lock_name_for(b, usual, architecture_own());
    if (exists(b, own) || !is_authors_requirements(b, usual)) {
        b->lock_name = own;
    }
}

void lock_file_warn_of_other(struct build *b, const char *usual)
{
    const struct architecture *own = architecture_own();
    const struct architecture *other =
        own == &ARCHITECTURE_X86_64 ? &ARCHITECTURE_ARM64 : &ARCHITECTURE_X86_64;
    const char *name = lock_name_for(b, usual, other);
    if (exists(b, name)) {
        (void)fprintf(stderr, "warning: %s is for %s, and is not used; this %s cluster uses %s\n",
                      name, other->name, own->name, lock_name_for(b, usual, own));
    }
}

/* Returns the lock of a file of Skep's that was written for the present inputs; otherwise NULL. */
static const char *current_lock(struct build *b)
{
    const struct ecosystem *e = b->ecosystem;
    if (b->on_disk == nullptr || strncmp(b->on_disk, b->header, strlen(b->header)) != 0) {
        return nullptr;
    }
    const char *lock = b->on_disk + strlen(b->header);
    return e->lock_is_stale != nullptr && e->lock_is_stale(b, lock) ? nullptr : lock;
}

/* With the architecture in its header, a file that was renamed for the other is out of date. */
struct status lock_file_header(struct build *b, struct bytes inputs, bool fits_one_architecture,
                               const char **out)
{
    struct digest digest;
    char hex[DIGEST_STRING_BYTES];
    TRY(digest_of(&inputs, 1, &digest));
    digest_format(&digest, hex);
    const char *line = "";
    if (fits_one_architecture && architecture_own() != &ARCHITECTURE_X86_64) {
        line = build_text(b, "# architecture: %s\n", architecture_own()->name);
    }
    *out = build_text(b, LOCK_TITLE "%s# inputs: %s\n", line, hex);
    return status_ok();
}

static struct status own_read(struct build *b)
{
    char *text = nullptr;
    b->header = "";
    if (!b->ecosystem->tool_locks) {
        TRY(lock_file_header(b, bytes_of(b->inputs.data, b->inputs.size),
                             b->ecosystem->lock_fits_one_architecture, &b->header));
    }
    const struct status read = build_read(b, b->lock_name, &text);
    b->on_disk = text;
    return read.code == STATUS_NOT_FOUND ? status_ok() : read;
}

static struct status native_read(struct build *b)
{
    struct bytes raw;
    char *text = nullptr;
    b->lock_name = b->native.lock_name;
    b->foreign = true;
    TRY(build_read_raw(b, b->lock_name, &raw));
    const struct status read = build_read(b, b->lock_name, &text);
    TRY(b->native.usable ? read : status_ok()); /* A tool that is not run may write binary files. */
    b->lock = text != nullptr ? text : "";
    build_variant(b, b->native.project != nullptr ? b->native.project : "");
    return status_ok();
}

/* What a directory depends on can change at any time, so such a lock only gives its pins. */
static void own_use(struct build *b, const char *lock)
{
    const struct ecosystem *e = b->ecosystem;
    const char *flaw = e->lock_flaw != nullptr ? e->lock_flaw(b, lock) : nullptr;
    if (flaw != nullptr) {
        (void)fprintf(stderr, "warning: %s contains %s; %s\n", b->lock_name, flaw,
                      b->project->locked ? "deploy without --locked to correct the file"
                                         : "the file is written again");
    }
    b->lock =
        b->project->locked || e->tool_locks || (!b->unstable && flaw == nullptr) ? lock : nullptr;
}

bool lock_file_is_own(const char *text)
{
    return strstr(text, "Written by skep deploy") != nullptr;
}

static bool is_foreign(const struct build *b)
{
    return b->on_disk != nullptr && !b->ecosystem->tool_locks && !lock_file_is_own(b->on_disk);
}

bool lock_file_holds(struct build *b)
{
    return status_is_ok(own_read(b)) && (current_lock(b) != nullptr || is_foreign(b));
}

/* A project that has locked all that its manifest names passes --locked. */
static bool is_implied(const struct build *b)
{
    return b->ecosystem == &ecosystem_conda && b->project->spec->packages_conda_count == 0;
}

struct status lock_file_read(struct build *b)
{
    TRY(own_read(b));
    const char *lock = current_lock(b);
    const bool foreign = is_foreign(b);
    const bool has_lock = lock != nullptr || foreign;
    if (b->native.lock_name != nullptr && (b->native.usable || b->native.required || !has_lock)) {
        if (b->on_disk != nullptr) {
            (void)fprintf(stderr, "packages.%s: %s decides, and %s is not used\n",
                          b->ecosystem->name, b->native.lock_name, b->lock_name);
        }
        return native_read(b);
    }
    if (b->native.lock_name != nullptr) {
        (void)fprintf(stderr, "warning: %s is installed instead of %s; to use that file, %s\n",
                      b->lock_name, b->native.lock_name, b->native.advice);
        b->native.lock_name = nullptr;
    }
    if (b->on_disk == nullptr && b->usual_lock_name != nullptr) {
        lock_file_warn_of_other(b, b->usual_lock_name);
    }
    if (b->objection != nullptr && !has_lock) {
        return status_fail(b->msg, STATUS_INVALID, "%s", b->objection);
    }
    if (b->objection != nullptr) {
        (void)fprintf(stderr, "warning: %s\n", b->objection);
    }
    b->outdated = b->on_disk;
    if (lock != nullptr) {
        own_use(b, lock);
    } else if (foreign) {
        b->foreign = true;
        b->lock = b->on_disk;
        (void)fprintf(stderr, "packages.%s: skep did not write %s, and installs it as it is\n",
                      b->ecosystem->name, b->lock_name);
    }
    return b->lock != nullptr || !b->project->locked || is_implied(b)
               ? status_ok()
               : status_fail(b->msg, STATUS_FAILED, "%s is %s; deploy without --locked to write it",
                             b->lock_name, b->on_disk == nullptr ? "missing" : "out of date");
}

bool lock_file_write(struct build *b)
{
    const char *text = build_text(b, "%s%s", b->header, b->lock);
    if (b->foreign || (b->project->locked && is_implied(b)) ||
        (b->on_disk != nullptr && strcmp(text, b->on_disk) == 0)) {
        return false;
    }
    if (!status_is_ok(build_write(b, b->lock_name, text))) {
        (void)fprintf(stderr, "warning: cannot write %s\n", b->msg->text);
        return false;
    }
    builder_result_add_file(b->lock_name, text);
    (void)fprintf(stderr, "packages.%s: wrote %s\n", b->ecosystem->name, b->lock_name);
    return true;
}
