#include "common/manifest/step_needs.h"

#include "common/manifest/revision.h"
#include "common/mem.h"
#include "common/store/digest.h"
#include "proto/builders.h"
#include "proto/volumes.h"

#include <stdio.h>

/* The size of the namespace with its slash. */
static int prefix_size(const char *name)
{
    const char *slash = strchr(name, '/');
    return slash != nullptr ? (int)(slash + 1 - name) : 0;
}

struct status step_needs_name(const struct function_spec *needs, struct name *out,
                              struct errmsg *msg)
{
    struct function_spec unnamed = *needs;
    struct name owner;
    struct digest digest;
    char hex[DIGEST_STRING_BYTES], name[2 * NAME_BYTES_MAX];
    unnamed.name = "";
    TRY(qname_parse("builds_for", needs->builds_for, strlen(needs->builds_for), &owner, msg));
    const int prefix_max =
        NAME_BYTES_MAX - BUILDER_STEP_DIGITS - (int)strlen(builder_name(BUILDER_STEP));
    if (prefix_size(owner.text) > prefix_max) {
        return status_fail(msg, STATUS_LIMIT,
                           "build steps need a namespace whose name has at most %d bytes",
                           prefix_max - 1);
    }
    TRY(manifest_revision(&unnamed, &digest));
    digest_format(&digest, hex);
    (void)snprintf(name, sizeof name, "%.*s%s%.*s", prefix_size(owner.text), owner.text,
                   builder_name(BUILDER_STEP), BUILDER_STEP_DIGITS, hex);
    return qname_parse("the builder's name", name, strlen(name), out, msg);
}

struct name step_needs_shared_owner(const char *function)
{
    struct name owner;
    (void)snprintf(owner.text, sizeof owner.text, "%.*s%s", prefix_size(function), function,
                   builder_name(BUILDER_BUILD));
    return owner;
}

struct name step_needs_cache(const char *owner, const char *function)
{
    const struct bytes parts[] = {bytes_of(owner, strlen(owner) + 1),
                                  bytes_of(function, strlen(function))};
    struct digest digest;
    struct name cache;
    char hex[DIGEST_STRING_BYTES];
    digest_format(mem_must(status_is_ok(digest_of(parts, 2, &digest)) ? &digest : nullptr), hex);
    (void)snprintf(cache.text, sizeof cache.text, STEP_CACHE_PREFIX "%.16s", hex);
    return cache;
}

bool step_needs_cache_is_of(const char *cache, const char *function)
{
    const int size = prefix_size(function);
    if (strncmp(cache, function, (size_t)size) != 0 ||
        strncmp(cache + size, STEP_CACHE_PREFIX, strlen(STEP_CACHE_PREFIX)) != 0) {
        return false;
    }
    const struct name shared = step_needs_shared_owner(function);
    return strcmp(cache + size, step_needs_cache(shared.text, function).text) == 0 ||
           strcmp(cache + size, step_needs_cache(function, function).text) == 0;
}
