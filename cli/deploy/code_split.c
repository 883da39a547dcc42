#include "cli/deploy/code_split.h"

#include "cli/common/builder_files.h"
#include "cli/common/builder_preamble.h"
#include "cli/common/large_files.h"
#include "common/manifest/packages.h"
#include "common/mem.h"

#include <string.h>

const struct package_entry *code_split_end(const struct deployment *d)
{
    return d->code->files.count > 0 ? d->code->files.entries + d->code->files.count : nullptr;
}

bool code_split_is_within(const char *path, const char *top, size_t size)
{
    return strncmp(path, top, size) == 0 && (path[size] == '\0' || path[size] == '/');
}

bool code_split_is_model_of(const struct function_spec *s, const char *path)
{
    for (size_t i = 0, size; i < s->packages_models_count; i++) {
        const char *folder = packages_model_folder(s->packages_models[i].text, &size);
        if (folder != nullptr && code_split_is_within(path, folder, size)) {
            return true;
        }
    }
    return false;
}

/* The functions of a manifest share their code, so a directory leaves it for all of them. */
bool code_split_is_model(const struct deployment *d, const char *path)
{
    size_t i = 0;
    while (i < d->manifest.count && !code_split_is_model_of(&d->manifest.specs[i], path)) {
        i++;
    }
    return i < d->manifest.count;
}

/* A compiled handler changes with each edit, and starts sooner without layers. With packages.npm,
 * functions differ in their node_modules. */
bool code_split_is_large(const struct deployment *d, const struct package_entry *e)
{
    return !d->keeps_large_files && large_file_is(e) && !code_split_is_model(d, e->path) &&
           !deployment_runs(d, e) &&
           (d->omitted.size == 0 || strstr(e->path, "node_modules/") == nullptr);
}

bool code_split_is_withheld(const struct deployment *d, struct package_entry *e)
{
    return S_ISREG(e->mode) &&
           builder_preamble_withheld(d->code->files.root, e->path, &e->size) != nullptr;
}

void code_split_rest(struct deployment *d, struct package_list *out)
{
    bool lacks = false;
    *out = d->code->files;
    out->entries = mem_must(mem_zalloc(out->count + 1, sizeof *out->entries));
    out->count = out->bytes = 0;
    /* The client has sent one archive, because a builder has asked it to or no file is large. */
    if (builder_own() != BUILDER_NONE && json_object_size(builder_preamble_get("files")) == 0) {
        d->keeps_large_files = true;
    }
    for (struct package_entry *e = d->code->files.entries; e != code_split_end(d); e++) {
        const bool withheld = code_split_is_withheld(d, e);
        if (code_split_is_model(d, e->path) || code_split_is_large(d, e)) {
            continue;
        }
        out->entries[out->count++] = *e;
        out->bytes += e->size;
        if (withheld) {
            builder_result_need_file(e->path);
            lacks = true;
        }
    }
    if (lacks && out->bytes <= PACKAGE_BYTES_MAX) {
        builder_rerun(nullptr, builder_own());
    }
}
