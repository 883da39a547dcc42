#include "cli/exercise/inventory.h"

#include "cli/common/cli.h"
#include "common/hash.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/settings.h"
#include "scheduler/state/sso.h"

#include <inttypes.h>
#include <string.h>

enum {
    ASK_MS = 60000,
    ITEM_BYTES_MAX = 512,
    ITEM_FIELDS = 3,
    /* Items have cluster time and a backup has the leader's, which may differ by this. */
    CLOCKS_APART_MS = 60000,
};

/* fields identify an item. time is the field that says since when the item exists; may be NULL. */
static const struct {
    const char *title, *query, *fields[ITEM_FIELDS], *time;
} kinds[INVENTORY_KINDS] = {
    [INVENTORY_FUNCTIONS] = {"functions", "functions", {"name", "revision"}, nullptr},
    [INVENTORY_SECRETS] = {"secrets", "secrets", {"name", "version"}, "set_ms"},
    [INVENTORY_SCHEDULES] = {"schedules", "schedules", {"function", "schedule"}, nullptr},
    [INVENTORY_IMAGES] = {"images", "images", {"name", "digest"}, nullptr},
    [INVENTORY_INVOCATIONS] = {"invocations",
                               "invocations",
                               {"invocation", "function"},
                               "created_ms"},
    [INVENTORY_NAMESPACES] = {"namespaces", "namespaces", {"namespace"}, "created_ms"},
    [INVENTORY_ROLES] = {"roles", "roles", {"role", "may"}, nullptr},
    [INVENTORY_SETTINGS] = {"settings", "settings", {"key", "value"}, nullptr},
    [INVENTORY_DOMAINS] = {"domains", "domains", {"name", "namespace"}, "changed_ms"},
    [INVENTORY_POOLS] = {"pools", "pools", {"name"}, nullptr},
    [INVENTORY_BACKUP_SCHEDULE] = {"backup schedules",
                                   "backup_schedule",
                                   {"to", "every_ms", "keep"},
                                   nullptr},
    [INVENTORY_BINDINGS] = {"bindings", "bindings", {"user", "role", "scope"}, "created_ms"},
    [INVENTORY_API_TOKENS] = {"API tokens", "api_tokens", {"user", "created_ms"}, "created_ms"},
    [INVENTORY_USERS] = {"suspensions", "users", {"user"}, nullptr},
    [INVENTORY_REVOCATIONS] = {"revocations", "revoked", {"revoked"}, "time_ms"},
    [INVENTORY_SSO] = {"identity providers", "sso", {"issuer"}, nullptr},
};

struct inventory_item {
    UT_hash_handle hh;
};

struct inventory_walk {
    enum inventory_kind kind;
    inventory_each each;
    void *data;
    char last[ID_STRING_BYTES]; /* of invocations */
};

/* Values may be NULL. */
static void item_format(enum inventory_kind kind, const char *const values[ITEM_FIELDS],
                        char item[ITEM_BYTES_MAX])
{
    (void)snprintf(item, ITEM_BYTES_MAX, "%c", 'a' + (int)kind);
    for (size_t i = 0; i < ITEM_FIELDS && values[i] != nullptr; i++) {
        const size_t used = strlen(item);
        (void)snprintf(item + used, ITEM_BYTES_MAX - used, " %s", values[i]);
    }
}

static unsigned kind_of(const char *item)
{
    return (unsigned)(item[0] - 'a');
}

static bool is_item(enum inventory_kind kind, const struct record *row)
{
    switch (kind) {
    case INVENTORY_SETTINGS: /* The backup and the restore themselves change these settings. */
        return !record_is(row, "key", BACKUP_SINCE_SETTING) &&
               !record_is(row, "key", BACKUP_STORED_SETTING) &&
               !record_is(row, "key", HOLD_SETTING);
    case INVENTORY_USERS:
        return record_is(row, "state", "suspended");
    case INVENTORY_SSO:
        return record_is(row, "enabled", "true");
    default:
        return true;
    }
}

static void row_take(void *data, const struct record *row)
{
    struct inventory_walk *w = data;
    const char *values[ITEM_FIELDS] = {nullptr};
    char item[ITEM_BYTES_MAX];
    for (size_t i = 0; i < ITEM_FIELDS && kinds[w->kind].fields[i] != nullptr; i++) {
        values[i] = record_value(row, kinds[w->kind].fields[i]);
    }
    item_format(w->kind, values, item);
    (void)snprintf(w->last, sizeof w->last, "%s", record_value(row, "invocation"));
    if (is_item(w->kind, row)) {
        w->each(w->data, item, row);
    }
}

static struct status kind_walk(struct leader_link *link, struct inventory_walk *w,
                               struct errmsg *msg)
{
    char after[ID_STRING_BYTES];
    do {
        memcpy(after, w->last, sizeof after);
        const struct query q = {.what = kinds[w->kind].query, .name = "", .after = after};
        struct status s = leader_link_rows(link, q, ASK_MS, row_take, w, msg);
        const bool unscheduled = w->kind == INVENTORY_BACKUP_SCHEDULE && s.code == STATUS_NOT_FOUND;
        if (!status_is_ok(s) && !unscheduled) {
            return status_prefix(msg, s, "list %s", kinds[w->kind].title);
        }
    } while (w->kind == INVENTORY_INVOCATIONS && strcmp(after, w->last) != 0);
    return status_ok();
}

struct status inventory_walk(struct leader_link *link, inventory_each each, void *data,
                             struct errmsg *msg)
{
    for (enum inventory_kind k = 0; k < INVENTORY_BINDINGS; k++) {
        struct inventory_walk w = {.kind = k, .each = each, .data = data};
        TRY(kind_walk(link, &w, msg));
    }
    return status_ok();
}

void inventory_add(struct inventory *restored, const char *item)
{
    if (kind_of(item) < INVENTORY_KINDS) {
        struct inventory_item *i = mem_must(arena_zalloc(&restored->arena, 1, sizeof *i));
        const char *key = mem_must(arena_text(&restored->arena, item, strlen(item)));
        HASH_ADD_KEYPTR(hh, restored->items, key, (unsigned)strlen(key), i);
        restored->counts[kind_of(item)]++;
    }
}

static void values_add(struct inventory *restored, enum inventory_kind kind, const char *first,
                       const char *second, const char *third)
{
    char item[ITEM_BYTES_MAX];
    item_format(kind, (const char *const[ITEM_FIELDS]){first, second, third}, item);
    inventory_add(restored, item);
}

static void access_add(struct inventory *restored, const struct catalog *c)
{
    for (const struct access_binding *b = c->access.bindings; b != nullptr; b = b->hh.next) {
        values_add(restored, INVENTORY_BINDINGS, b->user->name, b->role->name, b->scope.text);
    }
    for (const struct access_token *k = c->access.tokens; k != nullptr; k = k->hh.next) {
        char created[24];
        (void)snprintf(created, sizeof created, "%" PRIu64, k->time_ms);
        values_add(restored, INVENTORY_API_TOKENS, k->user, created, nullptr);
    }
    for (const struct access_user *u = c->access.users; u != nullptr; u = u->hh.next) {
        if (u->suspended && !access_user_revoked(c, u->name)) {
            values_add(restored, INVENTORY_USERS, u->name, nullptr, nullptr);
        }
    }
    for (const struct catalog_revoked *r = c->revoked; r != nullptr; r = r->hh.next) {
        values_add(restored, INVENTORY_REVOCATIONS, r->what, nullptr, nullptr);
    }
    const struct sso_options *sso = sso_options_find(&c->access);
    if (sso != nullptr) {
        values_add(restored, INVENTORY_SSO, sso_option_get(sso, SSO_ISSUER), nullptr, nullptr);
    }
}

struct status inventory_add_access(struct inventory *restored, struct bytes state,
                                   struct errmsg *msg)
{
    const struct command cmd = {
        .type = COMMAND_RESTORE, .by = "", .command_restore = {.kind = RESTORE_SAME_CA}};
    struct arena a = {.bytes_max = SIZE_MAX / 2};
    struct catalog c = {.cluster_version = VERSION_LATEST};
    struct reader in = reader_of(state);
    struct state backup;
    struct status s = state_decode(reader_blob(&in, UINT32_MAX), &a, &backup, msg);
    s = status_is_ok(s) ? catalog_restore(&c, &backup, &cmd, msg) : s;
    access_add(restored, &c);
    catalog_close(&c);
    arena_close(&a);
    return s;
}

void inventory_close(struct inventory *restored)
{
    HASH_CLEAR(hh, restored->items);
    arena_close(&restored->arena);
}

struct comparison {
    const struct inventory *restored;
    uint64_t backup_ms, lost;
    uint64_t live[INVENTORY_KINDS], absent[INVENTORY_KINDS];
};

static void live_take(void *data, const char *item, const struct record *row)
{
    struct comparison *c = data;
    const struct inventory_item *found;
    HASH_FIND(hh, c->restored->items, item, (unsigned)strlen(item), found);
    c->live[kind_of(item)]++;
    c->absent[kind_of(item)] += found == nullptr;
    const char *time = kinds[kind_of(item)].time;
    c->lost += found == nullptr && time != nullptr &&
               record_number(row, time) + CLOCKS_APART_MS < c->backup_ms;
}

/* Returns the list with one more entry; `first` goes before its first entry. */
static const char *listed(struct exercise_trial *t, const char *list, const char *first,
                          const char *entry)
{
    return trial_text(t, "%s%s%s", list, list[0] == '\0' ? first : ", ", entry);
}

struct status inventory_compare(const struct inventory *restored, const struct backup_file *backup,
                                struct leader_link *live, struct exercise_trial *t,
                                struct errmsg *msg)
{
    /* Finished invocations expire, so their number in the backup says nothing about a loss. */
    const uint64_t expected[INVENTORY_KINDS] = {[INVENTORY_FUNCTIONS] = backup->summary.functions,
                                                [INVENTORY_SECRETS] = backup->summary.secrets,
                                                [INVENTORY_SCHEDULES] = backup->summary.schedules};
    struct comparison c = {.restored = restored, .backup_ms = backup->header.time_ms};
    const char *lacking = "", *hidden = "";
    for (enum inventory_kind k = 0; k < INVENTORY_KINDS; k++) {
        struct inventory_walk w = {.kind = k, .each = live_take, .data = &c};
        const struct status s = kind_walk(live, &w, msg);
        if (k > INVENTORY_INVOCATIONS && (s.code == STATUS_DENIED || s.code == STATUS_LIMIT)) {
            hidden = listed(t, hidden, "not compared: ", kinds[k].title);
            trial_note(t, "Cannot %s.", msg->text);
            continue;
        }
        TRY(s);
        c.lost += expected[k] > restored->counts[k] ? expected[k] - restored->counts[k] : 0;
        trial_note(t,
                   "Restored %s: %" PRIu64 ". The live cluster shows you %" PRIu64
                   ", of which the restore lacks %" PRIu64 ".",
                   kinds[k].title, restored->counts[k], c.live[k], c.absent[k]);
        if (c.absent[k] > 0) {
            lacking = listed(t, lacking, "the restore lacks ",
                             trial_text(t, "%" PRIu64 " of %" PRIu64 " %s", c.absent[k], c.live[k],
                                        kinds[k].title));
        }
    }
    if (backup->incomplete.size > 0) {
        c.lost++;
        lacking = listed(t, lacking, "the restore lacks ",
                         trial_text(t, "the data of %.200s", backup_file_incomplete(backup)));
    }
    c.lost += backup->summary.functions == 0 ? c.live[INVENTORY_FUNCTIONS] : 0;
    t->caveat = trial_text(t, "%s%s%s", lacking,
                           lacking[0] != '\0' && hidden[0] != '\0' ? "; " : "", hidden);
    trial_measured(t, CRITERION_LOST, c.lost);
    return status_ok();
}
