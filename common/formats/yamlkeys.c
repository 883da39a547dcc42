#include "common/formats/yamlkeys.h"

#include "common/check.h"
#include "common/nearest.h"

#include <stdio.h>
#include <string.h>

void yamlkeys_add(struct yamlkeys *keys, const char *path, bool required)
{
    CHECK(keys->count < YAMLKEYS_MAX);
    keys->required[keys->count] = required;
    keys->paths[keys->count++] = path;
}

const struct yamlnode *yamlkeys_find(const struct yamlnode *map, const char *path, size_t size)
{
    const struct yamlnode *n = map;
    for (size_t at = 0; n != nullptr && at < size;) {
        size_t part = strcspn(path + at, ".");
        n = n->kind == YAMLNODE_MAP ? n->first : nullptr;
        while (n != nullptr && (strncmp(n->key, path + at, part) != 0 || n->key[part] != '\0')) {
            n = n->next;
        }
        at += part + 1;
    }
    return n;
}

const struct yamlnode *yamlkeys_value(const struct yamlnode *map, const char *path)
{
    const struct yamlnode *n = yamlkeys_find(map, path, strlen(path));
    return n != nullptr && !n->empty ? n : nullptr;
}

struct status yamlkeys_need_value(const struct yamldoc *d, const struct yamlnode *map,
                                  const char *path, struct errmsg *msg)
{
    const struct yamlnode *n = yamlkeys_find(map, path, strlen(path));
    return n != nullptr && n->empty
               ? yamldoc_fail_node(d, n, STATUS_INVALID, msg,
                                   "has no value; give it a value, or remove the key")
               : status_ok();
}

/* Appends the keys of a section to the message. */
static struct status section_list(const struct yamlkeys *keys, const char *prefix, size_t size,
                                  struct status s, struct errmsg *msg)
{
    if (msg == nullptr || (keys->top && size == 0)) {
        return s;
    }
    const char *last = nullptr;
    for (size_t i = 0; i < keys->count; i++) {
        if (strncmp(keys->paths[i], prefix, size) != 0) {
            continue;
        }
        const char *part = keys->paths[i] + size;
        const size_t length = strcspn(part, "."), used = strlen(msg->text);
        if (last == nullptr || strncmp(last, part, length + 1) != 0) {
            (void)snprintf(msg->text + used, sizeof msg->text - used, "%s%.*s",
                           last == nullptr ? "; the keys are " : ", ", (int)length, part);
        }
        last = part;
    }
    return s;
}

/* The mapping's own path, with its dot, is the first `size` bytes of prefix. */
static struct status section_check(const struct yamlkeys *keys, const struct yamldoc *d,
                                   const struct yamlnode *map, const char *prefix, size_t size,
                                   struct errmsg *msg)
{
    if (map->kind != YAMLNODE_MAP) {
        const struct status s =
            yamldoc_fail_node(d, map, STATUS_INVALID, msg, "must be a mapping of keys to values");
        return section_list(keys, prefix, size, s, msg);
    }
    for (const struct yamlnode *n = map->first; n != nullptr; n = n->next) {
        struct nearest near = nearest_to(n->key);
        if (map->parent == nullptr && keys->suggest != nullptr) {
            nearest_offer(&near, keys->suggest);
        }
        size_t i = 0;
        for (; i < keys->count; i++) {
            if (strncmp(keys->paths[i], prefix, size) != 0) {
                continue;
            }
            const char *rest = keys->paths[i] + size;
            char part[YAMLDOC_PATH_BYTES];
            (void)snprintf(part, sizeof part, "%.*s", (int)strcspn(rest, "."), rest);
            if (strcmp(part, n->key) == 0) {
                break;
            }
            nearest_offer(&near, part);
        }
        if (i == keys->count) {
            const struct status s = yamldoc_unknown_key(d, n, near.name, msg);
            return near.name[0] != '\0' || n->empty ? s : section_list(keys, prefix, size, s, msg);
        }
        const size_t end = size + strlen(n->key);
        if (n->empty && keys->paths[i][end] == '\0' && keys->required[i]) {
            return yamldoc_fail_node(d, n, STATUS_INVALID, msg, "has no value");
        }
        if (!n->empty && keys->paths[i][end] == '.') {
            TRY(section_check(keys, d, n, keys->paths[i], end + 1, msg));
        }
    }
    return status_ok();
}

struct status yamlkeys_check(const struct yamlkeys *keys, const struct yamldoc *d,
                             const struct yamlnode *map, struct errmsg *msg)
{
    return section_check(keys, d, map, "", 0, msg);
}
