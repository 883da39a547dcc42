#include "proto/volumes.h"

#include <stdio.h>
#include <string.h>

bool cache_is_of_steps(const char *name)
{
    enum { DIGITS = 16 };
    const char *slash = strchr(name, '/');
    const char *own = slash != nullptr ? slash + 1 : name;
    const size_t head = strlen(STEP_CACHE_PREFIX);
    return strncmp(own, STEP_CACHE_PREFIX, head) == 0 && strlen(own + head) == DIGITS &&
           strspn(own + head, "0123456789abcdef") == DIGITS;
}

bool spec_has_caches(const struct function_spec *spec)
{
    for (size_t i = 0; i < spec->volumes_count; i++) {
        if (volume_is_cache(&spec->volumes[i])) {
            return true;
        }
    }
    return false;
}

bool spec_writes_shared(const struct function_spec *spec)
{
    size_t i = 0;
    while (i < spec->volumes_count && !spec->volumes[i].write) {
        i++;
    }
    return i < spec->volumes_count;
}

struct status cache_qualify(const char *function, const char *cache, struct name *out,
                            struct errmsg *msg)
{
    struct name space, plain;
    char joined[2 * sizeof space];
    TRY(name_parse("the cache's name", cache, strlen(cache), &plain, msg));
    qname_namespace(function, &space);
    (void)snprintf(joined, sizeof joined, "%s/%s", space.text, plain.text);
    const char *text = qname_strip_default(joined);
    return qname_parse("the cache's name with its namespace", text, strlen(text), out, msg);
}

const struct directory_report *directory_find(const struct volume_inventory *v, const char *name)
{
    for (size_t k = 0; k < v->directories_count; k++) {
        if (strcmp(v->directories[k].name, name) == 0) {
            return &v->directories[k];
        }
    }
    return nullptr;
}

bool directory_admits(const struct directory_report *d, const char *space, bool write)
{
    for (size_t i = 0; i < d->namespaces_count && (d->write || !write); i++) {
        const char *listed = d->namespaces[i].text;
        if (strcmp(listed, DIRECTORY_ANY_NAMESPACE) == 0 || strcmp(listed, space) == 0) {
            return true;
        }
    }
    return false;
}
