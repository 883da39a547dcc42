#include "cli/client/health.h"

#include "common/mem.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EXTRA_FIELDS = 4 };

const char *health_name(enum health_state state)
{
    static const char *const names[] = {
        [HEALTH_UNKNOWN] = "unknown",   [HEALTH_DENIED] = "unknown",
        [HEALTH_OUTSIDE] = "unknown",   [HEALTH_NO_LEADER] = "no leader",
        [HEALTH_DEGRADED] = "degraded", [HEALTH_DATA_LOST] = "degraded",
        [HEALTH_GOOD] = "healthy"};
    return names[state];
}

/* NULL: there is no such field. */
static struct pair *field(const struct record *r, const char *key)
{
    for (size_t i = 0; i < r->fields_count; i++) {
        if (strcmp(r->fields[i].key, key) == 0) {
            return &r->fields[i];
        }
    }
    return nullptr;
}

static const char *value(const struct record *r, const char *key)
{
    const struct pair *p = field(r, key);
    return p == nullptr ? "" : p->value;
}

static bool is_true(const struct record *r, const char *key)
{
    return strcmp(value(r, key), "true") == 0;
}

static uint64_t number(const struct record *r, const char *key)
{
    return strtoull(value(r, key), nullptr, 10);
}

/* Does it speak for the cluster? One that is no member sends us on. */
static bool is_view(const struct fanout_scheduler *s)
{
    return s->answered && s->records.code == STATUS_OK && s->records.rows_count > 0;
}

/* What a scheduler says of itself; NULL: nothing. */
static const struct record *own_row(const struct fanout_scheduler *s)
{
    for (size_t i = 0; is_view(s) && i < s->records.rows_count; i++) {
        const struct record *r = &s->records.rows[i];
        if (is_true(r, "answered")) {
            return r;
        }
    }
    return nullptr;
}

static const struct record *said_by(const struct health *h, const char *name)
{
    for (size_t i = 0; i < h->survey.count; i++) {
        const struct record *r = own_row(&h->survey.each[i]);
        if (r != nullptr && strcmp(value(r, "name"), name) == 0) {
            return r;
        }
    }
    return nullptr;
}

/* The answer of who leads, in the highest term; else of who knows a leader; else any. */
static const struct fanout_scheduler *best_view(const struct health *h)
{
    const struct fanout_scheduler *best = nullptr;
    unsigned best_rank = 0;
    uint64_t best_term = 0;
    for (size_t i = 0; i < h->survey.count; i++) {
        const struct fanout_scheduler *s = &h->survey.each[i];
        const struct record *own = own_row(s);
        unsigned rank = !is_view(s) ? 0 : own != nullptr && is_true(own, "leader") ? 3 : 1;
        for (size_t k = 0; rank == 1 && k < s->records.rows_count; k++) {
            rank = is_true(&s->records.rows[k], "leader") ? 2 : rank;
        }
        uint64_t term = rank == 0 ? 0 : number(&s->records.rows[0], "term");
        if (rank > best_rank || (rank != 0 && rank == best_rank && term > best_term)) {
            best = s;
            best_rank = rank;
            best_term = term;
        }
    }
    return best;
}

static void set(struct record *r, const char *key, const char *text, uint32_t kind)
{
    struct pair *p = field(r, key);
    p = p == nullptr ? &r->fields[r->fields_count++] : p;
    *p = (struct pair){.key = key, .value = text, .value_kind = kind};
}

/* The members as the best answer lists them, each with its own word where it gave one. */
static void make_rows(struct health *h, const struct fanout_scheduler *view)
{
    static const char *const own[] = {"term",     "commit_index", "applied_index", "skep",
                                      "protocol", "has_code",     "complete_index"};
    size_t count = view->records.rows_count;
    h->rows = (struct records){
        .rows = mem_must(arena_zalloc(&h->survey.arena, count, sizeof(struct record))),
        .rows_count = count};
    for (size_t i = 0; i < count; i++) {
        const struct record *from = &view->records.rows[i];
        struct record *to = &h->rows.rows[i];
        to->fields = mem_must(
            arena_zalloc(&h->survey.arena, from->fields_count + EXTRA_FIELDS, sizeof(struct pair)));
        memcpy(to->fields, from->fields, from->fields_count * sizeof(struct pair));
        to->fields_count = from->fields_count;
        const struct record *said = said_by(h, value(from, "name"));
        for (size_t k = 0; said != nullptr && k < countof(own); k++) {
            const struct pair *p = field(said, own[k]);
            if (p != nullptr && field(to, own[k]) != nullptr) {
                set(to, own[k], p->value, p->value_kind);
            }
        }
        set(to, "build", value(said != nullptr ? said : from, "build"), 0);
        const bool answered = said != nullptr || (h->relayed && is_true(from, "connected"));
        set(to, "answered", answered ? "true" : "false", 2);
    }
}

struct list {
    char text[192];
    size_t used;
};

static void list_add(struct list *l, const char *name)
{
    if (l->used < sizeof l->text) {
        l->used += (size_t)snprintf(l->text + l->used, sizeof l->text - l->used, "%s%s",
                                    l->used == 0 ? "" : ", ", name);
    }
}

/* What is wrong with the members, by their names. */
struct health_findings {
    struct list silent, voteless, behind, cut, foreign, empty;
    struct list unsafe; /* names with their reasons */
    uint64_t chunks_lost, payloads_lost;
    unsigned voters, live; /* voters that answer, and whose storage is healthy */
    const char *leader;
};

/* Whether the leader expects to know more of the member's storage soon. */
static bool is_checking(const struct record *r)
{
    return strcmp(value(r, "storage"), "checking") == 0 ||
           (strcmp(value(r, "storage"), "unknown") == 0 && is_true(r, "connected"));
}

/* Whether the member lacks log entries up to the first index, or data up to the second. */
static bool trails(const struct record *r, uint64_t applied, uint64_t complete)
{
    return number(r, "applied_index") < applied || is_checking(r) ||
           (field(r, "complete_index") != nullptr && number(r, "complete_index") < complete);
}

static void look(const struct health *h, uint64_t applied, uint64_t complete,
                 struct health_findings *f)
{
    for (size_t i = 0; i < h->rows.rows_count; i++) {
        const struct record *r = &h->rows.rows[i];
        const char *name = value(r, "name")[0] != '\0' ? value(r, "name") : value(r, "address");
        bool voter = strcmp(value(r, "role"), "voter") == 0, answered = is_true(r, "answered");
        f->voters += voter;
        bool foreign = strcmp(value(r, "log"), "foreign") == 0;
        bool empty = strcmp(value(r, "log"), "empty") == 0;
        const char *unsafe = value(r, "storage_why");
        f->live += voter && answered && !foreign && !empty && unsafe[0] == '\0';
        /* A follower believes in a dead leader for a moment. */
        if (is_true(r, "leader") && (answered || is_true(r, "connected"))) {
            f->leader = name;
            f->chunks_lost = number(r, "chunks_lost");
            f->payloads_lost = number(r, "payloads_lost");
        }
        if (foreign || empty) {
            list_add(foreign ? &f->foreign : &f->empty, name);
        } else if (!answered) {
            list_add(&f->silent, name);
        } else if (!voter) {
            list_add(&f->voteless, name);
        } else if (!is_true(r, "connected")) {
            list_add(&f->cut, name);
        } else if (unsafe[0] != '\0' && !is_checking(r)) {
            char text[sizeof f->unsafe.text];
            (void)snprintf(text, sizeof text, "%s %s", name, unsafe);
            list_add(&f->unsafe, text);
        } else if (trails(r, applied, complete)) {
            list_add(&f->behind, name);
        }
    }
}

static void describe(struct health *h, const struct health_findings *f)
{
    unsigned majority = f->voters / 2 + 1, spare = f->live > majority ? f->live - majority : 0;
    char wrong[300] = "";
    const struct {
        const struct list *who;
        const char *what;
    } all[] = {{&f->foreign, "of another cluster:"},
               {&f->empty, "with an empty data directory:"},
               {&f->silent, "no answer from"},
               {&f->cut, "the leader is not connected to"},
               {&f->unsafe, ""},
               {&f->behind, "still catching up:"},
               {&f->voteless, "without a vote (skep cluster promote):"}};
    for (size_t i = 0, used = 0; i < countof(all) && used < sizeof wrong; i++) {
        if (all[i].who->used > 0) {
            used += (size_t)snprintf(wrong + used, sizeof wrong - used, "%s%s%s; ", all[i].what,
                                     all[i].what[0] == '\0' ? "" : " ", all[i].who->text);
        }
    }
    if (f->leader == nullptr) {
        h->state = HEALTH_NO_LEADER;
        bool lost = f->foreign.used > 0 || f->empty.used > 0;
        /* A recovery loses what only the silent members have. */
        const char *cure = f->silent.used > 0 ? "; start the others, or see skep cluster recover"
                                              : "; see skep cluster recover";
        (void)snprintf(h->why, sizeof h->why, "%s%u of %u schedulers %s reachable, no leader%s",
                       lost ? wrong : "", h->answering, h->members,
                       h->answering == 1 ? "is" : "are", lost ? cure : "");
        return;
    }
    if (wrong[0] == '\0' && is_true(&h->rows.rows[0], "bootstrapping")) {
        (void)snprintf(wrong, sizeof wrong, "still bootstrapping; ");
    }
    h->state = wrong[0] == '\0' ? HEALTH_GOOD : HEALTH_DEGRADED;
    if (f->chunks_lost + f->payloads_lost > 0) {
        const size_t used = strlen(wrong);
        h->state = h->state == HEALTH_GOOD ? HEALTH_DATA_LOST : h->state;
        (void)snprintf(wrong + used, sizeof wrong - used, "%s are lost (skep alerts); ",
                       f->payloads_lost == 0 ? "chunks"
                       : f->chunks_lost == 0 ? "payloads"
                                             : "chunks and payloads");
    }
    if (spare == 0) {
        (void)snprintf(h->why, sizeof h->why,
                       "%s%s leads, without redundancy: the cluster stops if a scheduler fails",
                       wrong, f->leader);
    } else {
        (void)snprintf(h->why, sizeof h->why, "%s%s leads, %u more may fail", wrong, f->leader,
                       spare);
    }
    const char *single_points = value(h->rows.rows, "single_points_why");
    if (single_points[0] != '\0') {
        const size_t used = strlen(h->why);
        (void)snprintf(h->why + used, sizeof h->why - used, "%s%s", spare == 0 ? "; " : ", but ",
                       single_points);
    }
}

void health_judge(struct health *h, uint64_t followed)
{
    const struct fanout_scheduler *view = best_view(h);
    struct health_findings f = {.leader = nullptr};
    h->state = HEALTH_UNKNOWN;
    h->rows = (struct records){.rows_count = 0};
    (void)snprintf(h->why, sizeof h->why, "no scheduler answers");
    for (size_t i = 0; view == nullptr && i < h->survey.count; i++) {
        const struct fanout_scheduler *s = &h->survey.each[i];
        if (s->answered && s->records.code == STATUS_DENIED) {
            /* Followers leave refusals to the leader, and so look like outsiders. */
            h->state = HEALTH_DENIED;
            (void)snprintf(h->why, sizeof h->why, "%s", s->records.message);
            return;
        }
        if (s->answered && s->records.code == STATUS_NOT_LEADER) {
            h->state = HEALTH_OUTSIDE;
            (void)snprintf(h->why, sizeof h->why, "%s: %s", s->address, s->records.message);
        }
    }
    if (view == nullptr) {
        return;
    }
    make_rows(h, view);
    const struct record *leader = nullptr;
    h->members = (unsigned)h->rows.rows_count;
    h->answering = 0;
    for (size_t i = 0; i < h->rows.rows_count; i++) {
        h->answering += is_true(&h->rows.rows[i], "answered");
        leader = is_true(&h->rows.rows[i], "leader") ? &h->rows.rows[i] : leader;
    }
    h->commit = leader == nullptr ? 0 : number(leader, "commit_index");
    uint64_t nearly = h->commit > HEALTH_BEHIND_MAX ? h->commit - HEALTH_BEHIND_MAX
                      : h->commit > 0               ? 1
                                                    : 0;
    look(h, followed == 0 ? nearly : followed, followed, &f);
    describe(h, &f);
    for (size_t i = 0; i < h->rows.rows_count; i++) {
        const struct record *r = &h->rows.rows[i];
        const uint64_t wanted = followed == 0 ? h->commit : followed;
        h->trailing |= is_true(r, "answered") && trails(r, wanted, wanted);
        h->checking |= is_true(r, "answered") && is_checking(r);
        set(&h->rows.rows[i], "health", health_name(h->state), 0);
        set(&h->rows.rows[i], "health_why", h->why, 0);
    }
}

struct records health_gateways(const struct record *member, const char *list_key, struct arena *a)
{
    const char *list = value(member, list_key);
    struct records all = {.rows =
                              mem_must(arena_zalloc(a, strlen(list) + 1, sizeof(struct record)))};
    char *rest = mem_must(arena_text(a, list, strlen(list)));
    while (rest != nullptr && rest[0] != '\0') {
        char *state = strsep(&rest, ",");
        struct record *r = &all.rows[all.rows_count++];
        r->fields = mem_must(arena_zalloc(a, 2, sizeof(struct pair)));
        set(r, "name", strsep(&state, "="), 0);
        set(r, "state", state != nullptr ? state : "", 0);
    }
    return all;
}

void health_judge_gateways(struct health *h)
{
    struct list missing = {.used = 0};
    size_t count = 0;
    if (h->rows.rows_count > 0) {
        h->gateways = health_gateways(h->rows.rows, "gateways", &h->survey.arena);
    }
    for (size_t i = 0; i < h->gateways.rows_count; i++) {
        if (strcmp(value(&h->gateways.rows[i], "state"), "ready") != 0) {
            list_add(&missing, value(&h->gateways.rows[i], "name"));
            count++;
        }
    }
    if (count == 0 || h->state < HEALTH_DEGRADED) {
        return;
    }
    char why[sizeof h->why + sizeof missing.text + 64];
    (void)snprintf(why, sizeof why, "gateway%s %s %s not connected; %s", count == 1 ? "" : "s",
                   missing.text, count == 1 ? "is" : "are", h->why);
    (void)snprintf(h->why, sizeof h->why, "%.*s", (int)sizeof h->why - 1, why);
    h->state = HEALTH_DEGRADED;
    for (size_t i = 0; i < h->rows.rows_count; i++) {
        set(&h->rows.rows[i], "health", health_name(h->state), 0);
    }
}

/* Whom the answers name: members, and where those who are none send us. */
static void add_named(struct health *h)
{
    size_t asked = h->survey.count;
    for (size_t i = 0; i < asked; i++) {
        const struct fanout_scheduler *s = &h->survey.each[i];
        if (s->answered && s->records.leader[0] != '\0') {
            fanout_add(&h->survey, s->records.leader);
        }
        for (size_t k = 0; is_view(s) && k < s->records.rows_count; k++) {
            fanout_add(&h->survey, value(&s->records.rows[k], "address"));
        }
    }
}

static void ask_once(struct health *h, const struct client *c, uint32_t timeout_ms,
                     uint64_t followed)
{
    static const struct query question = {.what = "cluster", .name = ""};
    const struct tls_identity own = client_identity(c);
    *h = (struct health){.state = HEALTH_UNKNOWN};
    for (size_t i = 0; client_address(c, i) != nullptr; i++) {
        fanout_add(&h->survey, client_address(c, i));
    }
    /* Who was removed names a member, and that one the others. */
    for (size_t asked = 0; asked < h->survey.count;) {
        asked = h->survey.count;
        fanout_ask(&h->survey, &own, &question, timeout_ms);
        add_named(h);
    }
    health_judge(h, followed);
}

/* The answers come at different times, and a busy leader commits thousands of entries between
 * them. So members that seem behind are asked again, and compared with the first commit index. */
void health_ask(struct health *h, const struct client *c, uint32_t timeout_ms, uint64_t followed)
{
    ask_once(h, c, timeout_ms, followed);
    if (followed == 0 && h->state == HEALTH_DEGRADED && h->answering == h->members &&
        h->commit > HEALTH_BEHIND_MAX) {
        uint64_t nearly = h->commit - HEALTH_BEHIND_MAX;
        health_close(h);
        ask_once(h, c, timeout_ms, nearly);
    }
}

void health_look(struct health *h, struct client *c, uint64_t followed)
{
    if (!client_has_gateway(c)) {
        health_ask(h, c, HEALTH_ASK_MS, followed);
        health_judge_gateways(h);
        return;
    }
    const struct message m = {.type = MESSAGE_QUERY, .query = {.what = "cluster", .name = ""}};
    struct message answer;
    struct errmsg msg = {.text = ""};
    *h = (struct health){.relayed = true};
    const struct status s = client_ask(c, &m, HEALTH_ASK_MS, &h->survey.arena, &answer, &msg);
    if (status_is_ok(s) && answer.type == MESSAGE_RECORDS) {
        h->survey.each[h->survey.count++] =
            (struct fanout_scheduler){.over = true, .answered = true, .records = answer.records};
    }
    health_judge(h, followed);
    health_judge_gateways(h);
    if (!status_is_ok(s)) {
        h->state = s.code == STATUS_DENIED ? HEALTH_DENIED : HEALTH_UNKNOWN;
        (void)snprintf(h->why, sizeof h->why, "%s", msg.text);
    }
}

void health_close(struct health *h)
{
    fanout_close(&h->survey);
}
