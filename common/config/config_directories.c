/* The section `directories` of agent.yaml: a mapping from names to directories. */
#include "common/config/config_table.h"

#include "common/folders.h"

#include <string.h>

static struct status namespace_parse(const struct yamlnode *n, void *name, struct errmsg *msg)
{
    if (strcmp(n->text, "*") == 0) {
        *(struct name *)name = (struct name){.text = "*"};
        return status_ok();
    }
    return name_parse("namespace", n->text, strlen(n->text), name, msg);
}

static const char *const mount_words[] = {"auto", "required", "optional", nullptr};

/* clang-format off */
static_assert(CONFIG_DIRECTORIES_MAX == 32 && CONFIG_DIRECTORY_NAMESPACES_MAX == 64,
               "the rows name these limits in `expected`");

#define RECORD struct config_directory
const struct config_key config_directory_keys[] = {
    {KEY("path", path), PATH, .needs_value = true, .default_help = "required",
     .help = "The directory on the host"},
    {ARRAY("namespaces", namespaces, 1), PARSED(namespace_parse), .needs_value = true,
     .expected = "a list of 1 to 64 namespaces, or [\"*\"] for all", .default_help = "required",
     .help = "Namespaces whose functions may mount it, or `[\"*\"]` for all"},
    {KEY("write", write), SWITCH("no"), .needs_value = true,
     .help = "`yes` lets functions mount it for writing"},
    {KEY("encrypted", encrypted), SWITCH("no"), .needs_value = true,
     .help = "`yes` declares that its storage is encrypted. With `seal.required`, `phi` functions "
             "write only to such directories"},
    {KEY("mount", mount), WORD(mount_words, "auto"), .needs_value = true,
     .help = "Whether the path must be [on a mount](../guides/volumes.md#lost-mounts)"},
    {0},
};
/* clang-format on */

/* Removes trailing slashes. `data` is NULL on a host that has not joined. */
static struct status path_finish(char *path, const char *data, struct errmsg *msg)
{
    for (size_t size = strlen(path); size > 0 && path[size - 1] == '/'; size--) {
        path[size - 1] = '\0';
    }
    for (const char *at = path; *at != '\0'; at += 1 + strcspn(at + 1, "/")) {
        const size_t size = strcspn(at + 1, "/");
        if (size <= 2 && strspn(at + 1, ".") == size) {
            return status_fail(msg, STATUS_INVALID, "must not contain //, . or ..");
        }
    }
    return data != nullptr && (path_is_within(data, path) || path_is_within(path, data))
               ? status_fail(msg, STATUS_INVALID,
                             "overlaps the agent's data directory, which no function may see")
               : status_ok();
}

struct status config_directories_finish(const struct yamldoc *d, struct agent_config *c,
                                        struct errmsg *msg)
{
    const struct yamlnode *all = yamlkeys_value(d->root, "directories");
    for (const struct yamlnode *n = all != nullptr ? all->first : nullptr; n != nullptr;
         n = n->next) {
        struct config_directory *entry = &c->directories[n->index];
        struct status s = name_parse("directory", n->key, strlen(n->key), &entry->name, msg);
        TRY(yamldoc_blame_node(d, n, s, msg));
        if (entry->path == nullptr || entry->namespaces_count == 0) {
            return yamldoc_fail_node(
                d, n, STATUS_INVALID, msg,
                "needs path and namespaces, as in {path: /srv/a, namespaces: [default]}");
        }
        s = path_finish(entry->path, c->data, msg);
        TRY(yamldoc_blame_node(d, yamlkeys_value(n, "path"), s, msg));
    }
    return status_ok();
}
