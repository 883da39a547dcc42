#include "cli/deploy/native_code.h"

#include "cli/common/builder_files.h"
#include "cli/common/target_architecture.h"
#include "cli/image/elf_file.h"

#include <fnmatch.h>
#include <sys/stat.h>

static bool may_be_native(const struct package_entry *e)
{
    if (!S_ISREG(e->mode)) {
        return false;
    }
    return (e->mode & S_IXUSR) != 0 || fnmatch("*.@(so|so.*|node)", e->path, FNM_EXTMATCH) == 0;
}

/* Returns a native file, if all native files are for one architecture. Packages often bring a
 * library for each architecture, and choose at run time. */
static const char *sole_architecture_find(const struct package_list *files,
                                          const struct architecture **out)
{
    const char *first = nullptr;
    for (const struct package_entry *e = files->entries; e < files->entries + files->count; e++) {
        const struct architecture *found =
            may_be_native(e) ? elf_file_architecture(files->root, e->path) : nullptr;
        if (found != nullptr && first == nullptr) {
            first = e->path;
            *out = found;
        } else if (found != nullptr && found != *out) {
            return nullptr;
        }
    }
    return first;
}

static void others_warn(const struct deployment *d)
{
    const struct architecture *found = nullptr;
    const char *path = sole_architecture_find(&d->code->files, &found);
    if (path == nullptr) {
        return;
    }
    const struct architecture *cluster = target_architecture_ask(d->client);
    if (found != cluster) {
        (void)fputs("warning: ", stderr);
        output_text(stderr, path);
        (void)fprintf(stderr, " is built for %s, and cannot run in this %s cluster\n", found->name,
                      cluster->name);
    }
}

struct status native_code_check(const struct deployment *d, const char *entry, struct errmsg *msg)
{
    const struct architecture *found =
        entry != nullptr ? elf_file_architecture(d->code->files.root, entry) : nullptr;
    if (found == nullptr) {
        /* The functions share their files, and BUILDER_DEPLOY has come before BUILDER_BUILD. */
        if (d->at == 0 && builder_own() != BUILDER_BUILD) {
            others_warn(d);
        }
        return status_ok();
    }
    const struct architecture *cluster = target_architecture_ask(d->client);
    if (found == cluster) {
        return status_ok();
    }
    return status_fail(msg, STATUS_INVALID,
                       "%s: %.200s is built for %s, but the cluster is %s; compile it for %s, or "
                       "in a build step",
                       d->spec.name, entry, found->name, cluster->name, cluster->name);
}
