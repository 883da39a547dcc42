#include "common/function/gpu_names.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

/* False if the name is empty, or had to be cut. */
static bool name_read(const char *text, size_t size, struct gpu_name *out)
{
    for (; size > 0 && text[0] == ' '; size--) {
        text++;
    }
    while (size > 0 && strchr(" !+", text[size - 1]) != nullptr) {
        size--;
    }
    (void)snprintf(out->text, sizeof out->text, "%.*s", (int)size, text);
    return size > 0 && size < sizeof out->text;
}

bool gpu_name_next(const char **at, struct gpu_name *out)
{
    *at += strspn(*at, ", ");
    const size_t size = strcspn(*at, ",");
    (void)name_read(*at, size, out);
    *at += size;
    return size > 0;
}

/* ---- The setting ---- */

/* Reads NAME=MODEL, and moves *at behind it and its comma. */
static bool entry_read(const char **at, struct gpu_name *name, struct gpu_name *model)
{
    const char *text = *at;
    const size_t size = strcspn(text, ","), left = strcspn(text, ",=");
    *at += size + (text[size] == ',');
    return left < size && name_read(text, left, name) &&
           name_read(text + left + 1, size - left - 1, model) &&
           strpbrk(model->text, "=*") == nullptr;
}

static bool entry_find(const char *setting, const char *wanted, struct gpu_name *out)
{
    for (const char *at = setting; *at != '\0';) {
        struct gpu_name name, model;
        if (entry_read(&at, &name, &model) && strcasecmp(name.text, wanted) == 0) {
            *out = model;
            return true;
        }
    }
    return false;
}

struct status gpu_names_check(const char *setting, struct errmsg *msg)
{
    for (const char *at = setting; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || (unsigned char)*at > '~') {
            return status_fail(msg, STATUS_INVALID, "write printable ASCII");
        }
    }
    size_t number = 1;
    for (const char *at = setting; *at != '\0'; number++) {
        struct gpu_name name, model, later;
        if (!entry_read(&at, &name, &model)) {
            return status_fail(msg, STATUS_INVALID,
                               "entry %zu is not NAME=MODEL with at most %d bytes on each side, as "
                               "in A10G=L4,T4=any,*=none",
                               number, MANIFEST_GPU_MODEL_BYTES_MAX);
        }
        if (entry_find(at, name.text, &later) && strcasecmp(later.text, model.text) != 0) {
            return status_fail(msg, STATUS_INVALID, "%s has two entries", name.text);
        }
    }
    return status_ok();
}

/* ---- Mapping ---- */

static bool is_listed(const char *list, const char *wanted)
{
    struct gpu_name name;
    while (gpu_name_next(&list, &name)) {
        if (strcasecmp(name.text, wanted) == 0) {
            return true;
        }
    }
    return false;
}

/* False if the list is full. */
static bool list_add(struct gpu_name *list, const char *name)
{
    const size_t used = strlen(list->text), left = sizeof list->text - used;
    return is_listed(list->text, name) ||
           (size_t)snprintf(list->text + used, left, "%s%s", used > 0 ? "," : "", name) < left;
}

struct status gpu_names_map(const struct gpu_names *names, const char *model, struct gpu_name *out,
                            struct errmsg *msg)
{
    struct gpu_name name, list = {""};
    bool mapped = false, offered = false, any = false, none = false, fits = true;
    for (const char *at = model[0] != '\0' ? model : GPU_ANY; gpu_name_next(&at, &name);) {
        const bool has_entry = entry_find(names->setting, name.text, &name);
        mapped = mapped || has_entry;
        if (has_entry && strcasecmp(name.text, GPU_NONE) == 0) {
            none = true;
            continue;
        }
        offered = offered || names->cluster_has(names->data, name.text);
        any = any || strcasecmp(name.text, GPU_ANY) == 0;
        fits = fits && list_add(&list, name.text);
    }
    *out = (struct gpu_name){""};
    if (!mapped) {
        if (offered || !entry_find(names->setting, "*", &list)) {
            return status_ok();
        }
        any = strcasecmp(list.text, GPU_ANY) == 0;
        none = strcasecmp(list.text, GPU_NONE) == 0;
    }
    if (none && !offered) {
        *out = (struct gpu_name){GPU_NONE};
    } else if (any) {
        *out = (struct gpu_name){GPU_ANY};
    } else if (fits || !mapped) {
        *out = list;
    } else {
        return status_fail(msg, STATUS_LIMIT,
                           "resources.gpu.model: the setting " GPU_NAMES_SETTING
                           " maps %s to more than %d bytes; name fewer alternatives",
                           model, MANIFEST_GPU_MODEL_BYTES_MAX);
    }
    return status_ok();
}
