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

static bool sets(const struct change *row, const char *word)
{
    return row->words != NULL && strcmp(row->kind, entry_kind_name(ENTRY_SETTING)) == 0 &&
           is_setting(row->name, word);
}

/* Returns another namespace's setting in the file that lists the selector, or NULL. */
static const struct entry *taker_of(const struct changes *c, const struct entry *holder,
                                    const char *selector)
{
    const struct entry *e = c->file->entries.of_kind[ENTRY_SETTING];
    while (e != NULL &&
           (!is_setting(e->name, RESERVED_NODES_WORD) || strcmp(e->name, holder->name) == 0 ||
            !node_selectors_have(e->fields->given, selector))) {
        e = e->next;
    }
    return e;
}

/* holder: a setting that the cluster has after all changes. */
static struct status overlap_check(const struct changes *c, const struct entry *holder,
                                   struct errmsg *msg)
{
    const char *list = holder->fields->given;
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        const struct entry *taker = taker_of(c, holder, s.text);
        if (taker != NULL) {
            return yamldoc_fail_node(c->file->doc, taker->node, STATUS_INVALID, msg,
                                     "%s is also in the setting %s", s.text, holder->name);
        }
    }
    return status_ok();
}

static bool takes_from(const struct change *row, const struct entry *holder)
{
    const char *list =
        sets(row, RESERVED_NODES_WORD) && row->entry != NULL ? row->entry->fields->given : "";
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        if (node_selectors_have(holder->fields->given, s.text)) {
            return true;
        }
    }
    return false;
}

static void release_insert(struct changes *c, const struct entry *holder, struct change *before)
{
    struct entries *texts = &c->file->entries;
    const char *list = holder->fields->given, *kept = "";
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        if (taker_of(c, holder, s.text) == NULL) {
            kept = entries_text(texts, "%s%s%s", kept, kept[0] != '\0' ? "," : "", s.text);
        }
    }
    struct change *row = changes_note(c, "change", entry_kind_name(ENTRY_SETTING), holder->name,
                                      "first releases the nodes that other namespaces get");
    const char *words[] = {"setting", "set", "--", row->name, kept, NULL};
    row->words = memcpy(mem_must(arena_alloc(&texts->arena, sizeof words)), words, sizeof words);
    DL_DELETE(c->list, row);
    DL_PREPEND_ELEM(c->list, before, row);
}

/* holder: a setting that the cluster has now. */
static struct status release_plan(struct changes *c, const struct entry *holder, struct errmsg *msg)
{
    struct change *row = c->list, *taker = NULL;
    while (row != NULL &&
           !(sets(row, RESERVED_NODES_WORD) && strcmp(row->name, holder->name) == 0)) {
        taker = taker == NULL && takes_from(row, holder) ? row : taker;
        row = row->next;
    }
    if (row == NULL) {
        return overlap_check(c, holder, msg);
    }
    if (taker != NULL) {
        release_insert(c, holder, taker);
    }
    return status_ok();
}

static void confinements_order(struct changes *c)
{
    struct change *row, *next, *last = NULL;
    DL_FOREACH_SAFE(c->list, row, next) {
        if (!sets(row, CONFINED_WORD)) {
            continue;
        }
        if (row->entry != NULL && strcmp(row->entry->fields->given, "yes") == 0) {
            DL_DELETE(c->list, row);
            DL_APPEND(last, row);
        } else if (strcmp(row->action, "add") != 0) {
            DL_DELETE(c->list, row);
            DL_PREPEND(c->list, row);
        }
    }
    DL_CONCAT(c->list, last);
}

struct status reservation_order_apply(struct changes *c, const struct entries *live,
                                      struct errmsg *msg)
{
    for (const struct entry *e = c->file->entries.of_kind[ENTRY_SETTING]; e != NULL; e = e->next) {
        TRY(is_setting(e->name, RESERVED_NODES_WORD) ? overlap_check(c, e, msg) : status_ok());
    }
    for (const struct entry *e = live->of_kind[ENTRY_SETTING]; e != NULL; e = e->next) {
        TRY(is_setting(e->name, RESERVED_NODES_WORD) ? release_plan(c, e, msg) : status_ok());
    }
    confinements_order(c);
    return status_ok();
}
