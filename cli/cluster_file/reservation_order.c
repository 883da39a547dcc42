#include "cli/cluster_file/reservation_order.h"

#include "common/mem.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/values/node_selectors.h"

#include <string.h>
#include <utlist.h>

static bool is_setting(const char *key, const char *word)
{
    struct name space;
    return setting_of_namespace(key, word, &space);
}

static bool sets(const struct cluster_file_change *row, const char *word)
{
    return row->words != nullptr && strcmp(row->kind, entry_kind_name(ENTRY_SETTING)) == 0 &&
           is_setting(row->name, word);
}

/* Returns another namespace's setting in the file that lists the selector, or NULL. */
static const struct entry *taker_of(const struct cluster_file_changes *c,
                                    const struct entry *holder, const char *selector)
{
    const struct entry *e = c->file->entries.of_kind[ENTRY_SETTING];
    while (e != nullptr &&
           (!is_setting(e->name, RESERVED_NODES_WORD) || strcmp(e->name, holder->name) == 0 ||
            !node_selectors_have(e->fields->given, selector))) {
        e = e->next;
    }
    return e;
}

/* holder: a setting that the cluster has after all changes. */
static struct status overlap_check(const struct cluster_file_changes *c, const struct entry *holder,
                                   struct errmsg *msg)
{
    const char *list = holder->fields->given;
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        const struct entry *taker = taker_of(c, holder, s.text);
        if (taker != nullptr) {
            return yamldoc_fail_node(c->file->doc, taker->node, STATUS_INVALID, msg,
                                     "%s is also in the setting %s", s.text, holder->name);
        }
    }
    return status_ok();
}

static bool is_changed(const struct cluster_file_changes *c, const struct entry *setting)
{
    const struct cluster_file_change *row = c->list;
    while (row != nullptr &&
           !(sets(row, RESERVED_NODES_WORD) && strcmp(row->name, setting->name) == 0)) {
        row = row->next;
    }
    return row != nullptr;
}

/* NULL unless the row sets a list of the file. Removals follow all such rows. */
static const char *list_of(const struct cluster_file_change *row)
{
    return sets(row, RESERVED_NODES_WORD) && row->entry != nullptr ? row->entry->fields->given
                                                                   : nullptr;
}

/* overlap_check has shown that the file means each move. */
static void command_put(struct cluster_file_changes *c, struct cluster_file_change *row,
                        const char *list)
{
    const char *words[] = {"setting", "set", "--force", "--", row->name, list, nullptr};
    row->words =
        memcpy(mem_must(arena_alloc(&c->file->entries.arena, sizeof words)), words, sizeof words);
}

/* The selectors that the row would release while a later row may still take their nodes. */
static const char *released_early(struct cluster_file_changes *c,
                                  const struct cluster_file_change *row, const struct entries *live)
{
    const struct entry *old = entries_find(live, ENTRY_SETTING, row->name);
    const struct cluster_file_change *later = row->next;
    while (later != nullptr && list_of(later) == nullptr) {
        later = later->next;
    }
    const char *list = old != nullptr && later != nullptr ? old->fields->given : "";
    for (const struct cluster_file_change *done = c->list; done != row->next; done = done->next) {
        char rest[NODE_SELECTORS_BYTES_MAX + 1];
        if (list_of(done) != nullptr && node_selectors_subtract(list, list_of(done), rest)) {
            list = entries_text(&c->file->entries, "%s", rest);
        }
    }
    return list;
}

static struct status list_plan(struct cluster_file_changes *c, struct cluster_file_change *row,
                               const struct entries *live, struct errmsg *msg)
{
    const char *list = list_of(row), *kept = released_early(c, row, live);
    if (kept[0] != '\0') {
        command_put(
            c, changes_note(c, "change", row->kind, row->name, "then releases its former nodes"),
            list);
        list = entries_text(&c->file->entries, "%s,%s", list, kept);
    }
    command_put(c, row, list);
    return strlen(list) <= NODE_SELECTORS_BYTES_MAX
               ? status_ok()
               : yamldoc_fail_node(c->file->doc, row->entry->node, STATUS_INVALID, msg,
                                   "the old and new items together exceed %d bytes; change fewer "
                                   "at once, or use a label",
                                   NODE_SELECTORS_BYTES_MAX);
}

static void confinements_order(struct cluster_file_changes *c)
{
    struct cluster_file_change *row, *next, *last = nullptr;
    DL_FOREACH_SAFE(c->list, row, next) {
        if (!sets(row, CONFINED_WORD)) {
            continue;
        }
        if (row->entry != nullptr && strcmp(row->entry->fields->given, "yes") == 0) {
            DL_DELETE(c->list, row);
            DL_APPEND(last, row);
        } else if (strcmp(row->action, "add") != 0) {
            DL_DELETE(c->list, row);
            DL_PREPEND(c->list, row);
        }
    }
    DL_CONCAT(c->list, last);
}

struct status reservation_order_apply(struct cluster_file_changes *c, const struct entries *live,
                                      struct errmsg *msg)
{
    for (const struct entry *e = c->file->entries.of_kind[ENTRY_SETTING]; e != nullptr;
         e = e->next) {
        TRY(is_setting(e->name, RESERVED_NODES_WORD) ? overlap_check(c, e, msg) : status_ok());
    }
    for (const struct entry *e = live->of_kind[ENTRY_SETTING]; e != nullptr; e = e->next) {
        TRY(is_setting(e->name, RESERVED_NODES_WORD) && !is_changed(c, e) ? overlap_check(c, e, msg)
                                                                          : status_ok());
    }
    for (struct cluster_file_change *row = c->list; row != nullptr; row = row->next) {
        TRY(list_of(row) != nullptr ? list_plan(c, row, live, msg) : status_ok());
    }
    confinements_order(c);
    return status_ok();
}
