#include "scheduler/core/audit.h"

#include "common/dates.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/gate.h"
#include "scheduler/state/audit_rows.h"

#include <stdio.h>
#include <string.h>

enum { TEXT_BYTES = AUDIT_TEXT_BYTES_MAX + 1, KEY_BYTES = 1 + 3 * TEXT_BYTES };

/* key: the code in one byte, then who, action and object, each with its NUL. */
struct audit_sum {
    uint64_t count;
    uint32_t objects; /* of a sum with the object "*": how many have sums of their own */
    UT_hash_handle hh;
    char key[];
};

struct audit_item {
    struct audit_entry entry; /* its texts lie in `texts` */
    uint64_t peer, request;   /* peer 0: nobody waits */
    struct buffer message;    /* encoded */
    struct audit_item *prev, *next;
    char texts[];
};

static bool recorded(const struct core *c)
{
    return c->catalog.cluster_version >= AUDIT_VERSION;
}

/* Returns where the next text goes. */
static char *text_put(char *at, const char *text)
{
    size_t size = text == NULL ? 0 : strnlen(text, AUDIT_TEXT_BYTES_MAX);
    memcpy(at, size == 0 ? "" : text, size);
    at[size] = '\0';
    return at + size + 1;
}

/* ---- Counts ---- */

/* NULL: there is none, and `sums_max` or the memory allows no new one. */
static struct audit_sum *sum_of(struct audit *a, const struct audit_entry *e, size_t sums_max)
{
    char key[KEY_BYTES];
    key[0] = (char)status_from_wire(e->code);
    size_t size =
        (size_t)(text_put(text_put(text_put(key + 1, e->who), e->action), e->object) - key);
    struct audit_sum *s;
    HASH_FIND(hh, a->sums, key, size, s);
    if (s == NULL && HASH_COUNT(a->sums) < sums_max) {
        s = mem_zalloc(1, sizeof *s + size);
        if (s != NULL) {
            memcpy(s->key, key, size);
            HASH_ADD_KEYPTR(hh, a->sums, s->key, size, s);
        }
    }
    return s;
}

/* Who is refused, or names what is no function, can name anything: he gets a few sums only. */
static struct audit_sum *sum_make(struct core *c, const struct audit_entry *e)
{
    struct audit *a = &c->audit;
    bool few = e->code != STATUS_OK ||
               catalog_function_find(&c->catalog, e->object == NULL ? "" : e->object) == NULL;
    struct audit_sum *s = !few ? sum_of(a, e, AUDIT_COUNTS_MAX) : NULL;
    if (s != NULL) {
        return s;
    }
    struct audit_entry wider = *e;
    wider.object = "*";
    struct audit_sum *any = sum_of(a, &wider, (size_t)2 * AUDIT_COUNTS_MAX);
    if (any == NULL) {
        wider.who = "*";
        return sum_of(a, &wider, (size_t)3 * AUDIT_COUNTS_MAX);
    }
    if (few && any->objects < AUDIT_REFUSED_OBJECTS_MAX) {
        any->objects++;
        s = sum_of(a, e, AUDIT_COUNTS_MAX);
    }
    return s == NULL ? any : s;
}

static void sum_add(struct core *c, const struct audit_entry *e)
{
    struct audit_sum *s = sum_of(&c->audit, e, 0);
    s = s == NULL ? sum_make(c, e) : s;
    if (s != NULL) {
        s->count += e->count;
    }
}

static struct audit_entry entry_of(const char *key, uint64_t count)
{
    struct audit_entry e = {.code = (uint8_t)key[0], .who = key + 1, .count = count};
    e.action = e.who + strlen(e.who) + 1;
    e.object = e.action + strlen(e.action) + 1;
    return e;
}

static void sum_remove(struct audit *a, struct audit_sum *s)
{
    HASH_DEL(a->sums, s);
    mem_free(s);
    a->sums_due_us = a->sums == NULL ? 0 : a->sums_due_us;
}

void audit_count(struct core *c, const char *who, const char *action, const char *object,
                 enum status_code code)
{
    if (recorded(c)) {
        const struct audit_entry e = {
            .who = who, .action = action, .object = object, .code = code, .count = 1};
        sum_add(c, &e);
    }
}

/* These refusals take no permission, so they are counted like the gate's. A refused joiner is not
 * who he says he is: his token stands for him. */
static bool refusal_counted(struct core *c, const struct command *cmd, enum status_code outcome)
{
    bool join = cmd->type == COMMAND_TOKEN_USE && outcome != STATUS_OK;
    bool emergency = cmd->type == COMMAND_ACCESS_EMERGENCY && outcome == STATUS_DENIED;
    if (join && c->leader) {
        const struct command_token_use *use = &cmd->command_token_use;
        char who[TEXT_BYTES], object[TEXT_BYTES];
        (void)snprintf(who, sizeof who, "join/%s", use->id);
        (void)snprintf(object, sizeof object, "%s/%s", use->role, use->name);
        audit_count(c, who, "token.use", object, outcome);
    } else if (emergency && c->leader) {
        audit_count(c, cmd->by, "access.emergency", "", outcome);
    }
    return join || emergency;
}

void audit_applied(struct core *c, const struct command *cmd, const struct audit_record *record,
                   enum status_code outcome)
{
    const struct command_spawn *spawn = &cmd->command_spawn;
    if (refusal_counted(c, cmd, outcome)) {
        return;
    }
    if (cmd->type != COMMAND_SPAWN) {
        if (record->action != NULL) {
            const struct audit_entry e = audit_record_entry(record, outcome);
            audit_chain_add(&c->catalog, &e);
        }
    } else if (c->leader && strcmp(spawn->function, JOB_MARKER_NAME) == 0) {
        audit_note(c, c->applying, "", "retention.marker", "", outcome); /* of no user */
    } else if (c->leader && (spawn->schedule == NULL || spawn->schedule[0] == '\0')) {
        char who[sizeof "user/" + TEXT_BYTES] = "user/";
        (void)text_put(who + strlen("user/"), spawn->tenant);
        audit_count(c, who, "spawn", spawn->function, outcome);
    }
}

size_t audit_counts_take(struct core *c, struct arena *arena, struct audit_entry **out)
{
    struct audit *a = &c->audit;
    size_t count = 0;
    *out = a->sums == NULL ? NULL : arena_zalloc(arena, AUDIT_BATCH_MAX, sizeof **out);
    while (*out != NULL && a->sums != NULL && count < AUDIT_BATCH_MAX) {
        struct audit_sum *s = a->sums;
        char *key = arena_alloc(arena, s->hh.keylen);
        if (key == NULL) {
            break;
        }
        memcpy(key, s->key, s->hh.keylen);
        (*out)[count] = entry_of(key, s->count);
        count += s->count > 0;
        sum_remove(a, s);
    }
    return count;
}

/* ---- The queue ---- */

/* NULL: the queue is full, or the memory. */
static struct audit_item *item_add(struct audit *a, const struct audit_entry *e, uint32_t items_max)
{
    struct audit_entry copy = *e;
    const char **texts[] = {&copy.who,    &copy.serial, &copy.address,
                            &copy.action, &copy.object, &copy.detail};
    enum { TEXTS = sizeof texts / sizeof texts[0] };
    size_t size = TEXTS;
    for (size_t i = 0; i < TEXTS; i++) {
        size += *texts[i] == NULL ? 0 : strnlen(*texts[i], AUDIT_TEXT_BYTES_MAX);
    }
    struct audit_item *item = a->items < items_max ? mem_zalloc(1, sizeof *item + size) : NULL;
    if (item == NULL) {
        return NULL;
    }
    char *at = item->texts;
    for (size_t i = 0; i < TEXTS; i++) {
        const char *text = *texts[i];
        *texts[i] = at;
        at = text_put(at, text);
    }
    item->entry = copy;
    DL_APPEND(a->queued, item);
    a->items++;
    return item;
}

static void item_free(struct audit *a, struct audit_item **list, struct audit_item *item)
{
    DL_DELETE(*list, item);
    a->items--;
    a->held -= item->peer != 0;
    buffer_close(&item->message);
    mem_free(item);
}

/* Counts take half of the queue at most: reads need the rest. */
static void sums_queue(struct audit *a, struct core_time now)
{
    char since[DATE_STRING_BYTES], detail[sizeof "since=" + DATE_STRING_BYTES];
    date_format(a->sums_due_us == 0 ? now.unix_ms : a->sums_since_ms, since);
    (void)snprintf(detail, sizeof detail, "since=%s", since);
    while (a->sums != NULL) {
        struct audit_entry e = entry_of(a->sums->key, a->sums->count);
        e.detail = detail;
        if (e.count > 0 && item_add(a, &e, AUDIT_QUEUED_MAX / 2) == NULL) {
            return;
        }
        sum_remove(a, a->sums);
    }
}

/* The audit log is read also while it cannot be written: it tells why. */
static bool needs_record(const struct core *c, const struct message *m)
{
    return m->type != MESSAGE_AUDIT_GET && gate_enforces(c);
}

static void refuse(struct core *c, uint64_t peer, const struct message *m, const char *why)
{
    char text[2 * REASON_BYTES_MAX];
    if (!c->leader) {
        gate_refuse(c, peer, m, STATUS_NOT_LEADER,
                    "this scheduler is not the leader, which alone can record the read");
        return;
    }
    c->audit.stats.reads_refused++;
    (void)snprintf(text, sizeof text,
                   "other users' data cannot be read while the audit log cannot be written: %s",
                   why);
    gate_refuse(c, peer, m, STATUS_UNAVAILABLE, text);
}

/* why: the record was not committed; NULL: it was. */
static void item_end(struct core *c, struct audit_item *item, const char *why)
{
    struct arena arena = {0};
    struct message m;
    const struct bytes encoded = bytes_of(item->message.data, item->message.size);
    bool waits = item->peer != 0 && status_is_ok(message_decode(encoded, &arena, &m, NULL));
    bool refused = waits && why != NULL && needs_record(c, &m);
    if (why != NULL) {
        item->entry.code = refused ? STATUS_UNAVAILABLE : item->entry.code;
        sum_add(c, &item->entry);
    }
    if (refused) {
        refuse(c, item->peer, &m, why);
    } else if (waits) {
        gate_resume(c, c->applying, item->peer, &m);
    }
    arena_close(&arena);
}

static void send_queued(struct core *c, struct core_time now);

static void on_sent(void *data, struct status s, const char *message, uint64_t index)
{
    (void)index;
    struct core *c = data;
    struct audit *a = &c->audit;
    char why[REASON_BYTES_MAX]; /* What a resumed request does may overwrite the message. */
    (void)snprintf(why, sizeof why, "%s", message);
    while (a->sent != NULL) {
        item_end(c, a->sent, status_is_ok(s) ? NULL : why);
        item_free(a, &a->sent, a->sent);
    }
    a->sending = false;
    if (status_is_ok(s)) {
        send_queued(c, c->applying);
    } else if (a->sums != NULL) { /* They are not tried again at each tick. */
        a->sums_since_ms = a->sums_due_us == 0 ? c->applying.unix_ms : a->sums_since_ms;
        a->sums_due_us = c->applying.mono_us + (uint64_t)AUDIT_COUNT_MS * 1000;
    }
}

/* A follower's fail at once. */
static void send_queued(struct core *c, struct core_time now)
{
    struct audit *a = &c->audit;
    if (a->sending || a->queued == NULL) {
        return;
    }
    size_t count = a->items < AUDIT_BATCH_MAX ? a->items : AUDIT_BATCH_MAX;
    struct audit_entry *entries = mem_zalloc(count, sizeof *entries);
    if (entries == NULL) {
        return;
    }
    for (size_t i = 0; i < count && a->queued != NULL; i++) {
        struct audit_item *item = a->queued;
        DL_DELETE(a->queued, item);
        DL_APPEND(a->sent, item);
        entries[i] = item->entry;
    }
    const struct command cmd = {.type = COMMAND_AUDIT,
                                .by = "scheduler",
                                .command_audit = {.entries = entries, .entries_count = count}};
    a->sending = true;
    core_submit_end(c, now, &cmd, on_sent, c);
    mem_free(entries);
}

/* ---- Reads and notes ---- */

/* False: nobody waits, and nothing is queued. */
static bool hold(struct audit *a, uint64_t peer, const struct message *m,
                 const struct audit_entry *e)
{
    struct buffer encoded = {0};
    bool fits =
        status_is_ok(message_encode(m, &encoded)) && encoded.size <= AUDIT_HELD_MESSAGE_BYTES_MAX;
    struct audit_item *item = fits ? item_add(a, e, AUDIT_QUEUED_MAX) : NULL;
    if (item == NULL) {
        buffer_close(&encoded);
        return false;
    }
    item->peer = peer;
    item->request = m->request;
    item->message = encoded;
    a->held++;
    return true;
}

/* What finds no room, or would only add to what is not stored, is counted. */
static void queue(struct core *c, const struct audit_entry *e)
{
    if (!c->leader || c->catalog.audit.bytes > AUDIT_UNSTORED_BYTES_MAX ||
        item_add(&c->audit, e, AUDIT_QUEUED_MAX) == NULL) {
        sum_add(c, e);
    }
}

/* What has a detail is no count, but a record that waited for a leader. */
void audit_counts_add(struct core *c, const struct audit_entry *counts, size_t count)
{
    for (size_t i = 0; recorded(c) && i < count; i++) {
        if (counts[i].detail != NULL && counts[i].detail[0] != '\0') {
            queue(c, &counts[i]);
        } else {
            sum_add(c, &counts[i]);
        }
    }
}

bool audit_read(struct core *c, struct core_time now, uint64_t peer, const struct message *m,
                const char *action, const char *object)
{
    const struct peer *p = peer_find(c, peer);
    if (!recorded(c) || p == NULL) {
        return p != NULL || !gate_enforces(c);
    }
    struct audit_entry e = {.who = p->by,
                            .serial = p->who.serial,
                            .address =
                                c->env.address == NULL ? "" : c->env.address(c->env.data, peer),
                            .action = action,
                            .object = object,
                            .count = 1};
    if (m->type == MESSAGE_AUDIT_GET && m->audit_get.from != 0) {
        sum_add(c, &e);
        return true;
    }
    if (m->type != MESSAGE_AUDIT_GET && !gate_enforces(c)) {
        queue(c, &e);
        return true;
    }
    if (m->type == MESSAGE_BACKUP_GET && !c->leader && c->leader_address[0] == '\0') {
        return true; /* The way out of a disaster. The edge keeps its record: audit_files_owe. */
    }
    const char *trouble = audit_trouble(c);
    if (c->leader && m->type == MESSAGE_AUDIT_GET && trouble == NULL) {
        sums_queue(&c->audit, now); /* The reader sees all that has happened. */
    }
    if (c->leader && trouble == NULL && hold(&c->audit, peer, m, &e)) {
        send_queued(c, now);
        return false;
    }
    bool refused = needs_record(c, m);
    e.code = refused ? STATUS_UNAVAILABLE : STATUS_OK;
    if (c->leader) { /* A follower gives nothing. */
        sum_add(c, &e);
    }
    if (refused) {
        refuse(c, peer, m,
               trouble == NULL ? "too many audit records are pending; try again" : trouble);
    }
    return !refused;
}

void audit_note(struct core *c, struct core_time now, const char *who, const char *action,
                const char *object, enum status_code code)
{
    (void)now; /* The record has the time of its command, which the next tick proposes. */
    if (recorded(c)) {
        const struct audit_entry e = {
            .who = who, .action = action, .object = object, .code = code, .count = 1};
        queue(c, &e);
    }
}

void audit_forget(struct core *c, uint64_t peer, uint64_t request)
{
    struct audit *a = &c->audit;
    struct audit_item *lists[] = {a->sent, a->queued};
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        for (struct audit_item *item = lists[i]; item != NULL && a->held > 0; item = item->next) {
            if (item->peer == peer && (request == 0 || item->request == request)) {
                item->peer = 0;
                a->held--;
            }
        }
    }
}

/* ---- Time, files, life ---- */

void audit_tick(struct core *c, struct core_time now)
{
    struct audit *a = &c->audit;
    if (a->sums != NULL && a->sums_due_us == 0) {
        a->sums_due_us = now.mono_us + (uint64_t)AUDIT_COUNT_MS * 1000;
        a->sums_since_ms = now.unix_ms;
    }
    if (c->leader && a->sums != NULL && now.mono_us >= a->sums_due_us &&
        c->catalog.audit.bytes <= AUDIT_UNSTORED_BYTES_MAX) {
        sums_queue(a, now);
    }
    send_queued(c, now);
}

bool audit_flush(struct core *c, struct core_time now)
{
    if (c->leader) {
        sums_queue(&c->audit, now);
        send_queued(c, now);
    }
    return c->leader && c->audit.sending;
}

void audit_files_fail(struct core *c, const char *why)
{
    (void)snprintf(c->audit.files_why, sizeof c->audit.files_why, "%s", why == NULL ? "" : why);
}

const char *audit_trouble(const struct core *c)
{
    if (c->audit.files_why[0] != '\0') {
        return c->audit.files_why;
    }
    return c->catalog.audit.bytes > AUDIT_UNSTORED_BYTES_MAX
               ? "its files are not stored on a quorum of schedulers"
               : NULL;
}

struct audit_stats audit_stats(const struct core *c)
{
    return c->audit.stats;
}

void audit_close(struct audit *a)
{
    while (a->sums != NULL) {
        sum_remove(a, a->sums);
    }
    while (a->queued != NULL) {
        item_free(a, &a->queued, a->queued);
    }
    while (a->sent != NULL) {
        item_free(a, &a->sent, a->sent);
    }
}
