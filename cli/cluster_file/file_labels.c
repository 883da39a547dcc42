#include "cli/cluster_file/file_labels.h"

#include "common/mem.h"

#include <string.h>

#define TEXT(c, ...) entries_text(&(c)->file->entries, __VA_ARGS__)

/* The leader lists labels as "KEY=VALUE (SOURCE), KEY=VALUE (SOURCE)". */
struct status file_labels_read(struct entries *texts, struct cluster_view *v, const char *node,
                               char **out, struct errmsg *msg)
{
    struct records found;
    TRY(cluster_view_ask(v, "node", node, &found, msg));
    char *rest = entries_text(
        texts, "%s", found.rows_count > 0 ? record_value(found.rows, "label_sources") : "");
    *out = entries_text(texts, "%s", "");
    while (rest != nullptr) {
        char *label = strsep(&rest, ","), *source = strstr(label, " (operator)");
        if (source != nullptr) {
            *source = '\0';
            *out = entries_text(texts, "%s%s%s", *out, (*out)[0] != '\0' ? "," : "",
                                label + strspn(label, " "));
        }
    }
    return status_ok();
}

struct status file_labels_compare(struct cluster_file_changes *c, struct cluster_view *v,
                                  const char *node, const struct yamlnode *wanted,
                                  struct errmsg *msg)
{
    char *has = TEXT(c, "%s", "");
    const struct status s =
        v != nullptr ? file_labels_read(&c->file->entries, v, node, &has, msg) : status_ok();
    if (s.code == STATUS_NOT_FOUND && !c->only_plan) {
        return status_ok(); /* The host is yet to join, or was skipped. */
    }
    TRY(s.code == STATUS_NOT_FOUND ? status_ok() : s);
    const char **words = mem_must(
        arena_zalloc(&c->file->entries.arena, wanted->count + strlen(has) + 5, sizeof *words));
    const char *detail = "", *listed = TEXT(c, ",%s,", has);
    memcpy(words, (const char *[]){"node", "label", "--", TEXT(c, "%s", node)}, 4 * sizeof *words);
    size_t count = 4;
    for (const struct yamlnode *n = wanted->first; n != nullptr; n = n->next) {
        if (strstr(listed, TEXT(c, ",%s=%s,", n->key, n->text)) == nullptr) {
            words[count++] = TEXT(c, "%s=%s", n->key, n->text);
        }
    }
    while (has != nullptr && has[0] != '\0') {
        char *key = strsep(&has, ",");
        key[strcspn(key, "=")] = '\0';
        if (yamlnode_child(wanted, key) == nullptr && c->prune) {
            words[count++] = TEXT(c, "%s-", key);
        } else if (yamlnode_child(wanted, key) == nullptr) {
            (void)changes_note(c, "keep", "labels", node,
                               TEXT(c, "%s is not in the file; --prune removes it", key));
        }
    }
    for (size_t i = 4; i < count; i++) {
        detail = TEXT(c, "%s%s%s", detail, i > 4 ? ", " : "", words[i]);
    }
    if (count > 4) {
        changes_note(c, "change", "labels", node, detail)->words = words;
    }
    return status_ok();
}
