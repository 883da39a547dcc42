/* The checks and words that several configuration files use. */
#include "common/config/config_table.h"

#include "common/fault_kind.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>

struct status path_check(const char *text, struct errmsg *msg)
{
    size_t size = strlen(text);
    char quoted[QUOTE_STRING_BYTES];
    text_quote(text, size, quoted);
    if (size > CONFIG_PATH_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT, "a path has at most %d bytes, this has %zu",
                           CONFIG_PATH_BYTES_MAX, size);
    }
    if (text[0] != '/') {
        return status_fail(msg, STATUS_INVALID, "\"%s\" is not an absolute path", quoted);
    }
    return status_ok();
}

struct status config_address_check(const char *text, struct errmsg *msg)
{
    return address_check(text, 1, msg);
}

struct status config_listen_check(const char *text, struct errmsg *msg)
{
    return address_check(text, 0, msg);
}

struct status config_fault_parse(const struct yamlnode *n, void *set, struct errmsg *msg)
{
    return fault_set_add(set, n->text, strlen(n->text), msg);
}

const char *const config_log_levels[] = {"debug", "info", "warn", "error", nullptr};
const char *const config_log_formats[] = {"kv", "json", nullptr};

void config_warn_without_value(const struct yamldoc *d, const char *const *paths)
{
    for (; *paths != nullptr; paths++) {
        const struct yamlnode *n = yamldoc_find(d, *paths);
        if (n != nullptr && n->empty) {
            LOG_WARN("a key has no value, so its default applies", LOG_STR("file", d->name),
                     LOG_UINT("line", n->line), LOG_STR("key", *paths));
        }
    }
}

uint64_t config_disk_limit(const char *data, const char *store, uint64_t bytes_min)
{
    char path[PATH_MAX];
    struct statvfs st;
    (void)snprintf(path, sizeof path, "%s/%s/", data, store);
    while (statvfs(path, &st) != 0) {
        path[strlen(path) - 1] = '\0';
        char *slash = strrchr(path, '/');
        if (slash == nullptr) {
            return bytes_min;
        }
        slash[1] = '\0';
    }
    const uint64_t whole_gib = ((uint64_t)st.f_blocks * st.f_frsize / 5 * 4) >> 30;
    const uint64_t bytes = whole_gib << 30;
    if (bytes > CONFIG_CHUNK_BYTES_MAX) {
        return CONFIG_CHUNK_BYTES_MAX;
    }
    return bytes > bytes_min ? bytes : bytes_min;
}
