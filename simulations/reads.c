#include "simulations/reads.h"

#include "simulations/console.h"

#include <inttypes.h>
#include <string.h>

enum { KEY_BYTES = 2 * AUDIT_TEXT_BYTES_MAX, READS_MIN = 10 };

struct reader_name {
    uint64_t handle;
    const char *name;
    UT_hash_handle hh;
};

struct read_credit {
    char key[KEY_BYTES]; /* "user/NAME FUNCTION INVOCATION" */
    uint64_t left;
    UT_hash_handle hh;
};

struct reads {
    struct world *world;
    struct reader_name *names;
    struct read_credit *credits;
    struct audit_span all; /* of the records so far */
    uint64_t answered;
};

static bool checked(const struct reads *r)
{
    return world_has(r->world, FEATURE_AUDIT);
}

struct reads *reads_new(struct world *w)
{
    struct reads *r = mem_must(mem_zalloc(1, sizeof *r));
    r->world = w;
    return r;
}

void reads_free(struct reads *r)
{
    struct reader_name *name, *next_name;
    HASH_ITER(hh, r->names, name, next_name) {
        HASH_DEL(r->names, name);
        mem_free(name);
    }
    struct read_credit *credit, *next_credit;
    HASH_ITER(hh, r->credits, credit, next_credit) {
        HASH_DEL(r->credits, credit);
        mem_free(credit);
    }
    mem_free(r);
}

void reads_configure(const struct reads *r, struct core_config *config)
{
    if (checked(r)) {
        config->access =
            (struct core_access){.mode = ACCESS_ENFORCE,
                                 .roots = {{"operator"}, {"c1"}, {"u1"}, {"u2"}, {"u3"}, {"u4"}},
                                 .roots_count = 6};
    }
}

void reads_opened(struct reads *r, uint64_t handle, const struct endpoint *peer)
{
    if (checked(r) && peer->role == ROLE_USER) {
        struct reader_name *n = mem_must(mem_zalloc(1, sizeof *n));
        *n = (struct reader_name){.handle = handle, .name = peer->name};
        HASH_ADD(hh, r->names, handle, sizeof n->handle, n);
    }
}

static struct read_credit *credit_of(struct reads *r, const char *key)
{
    struct read_credit *c;
    HASH_FIND_STR(r->credits, key, c);
    if (c == nullptr) {
        c = mem_must(mem_zalloc(1, sizeof *c));
        (void)snprintf(c->key, sizeof c->key, "%s", key);
        HASH_ADD_STR(r->credits, key, c);
    }
    return c;
}

/* key: with its quotes and the value's first. No text of this world needs an escape. */
static const char *value_of(const char *line, const char *key, int *size)
{
    const char *at = strstr(line, key) + strlen(key);
    *size = (int)strcspn(at, "\"");
    return at;
}

/* The record of an allowed read has no detail but the binding that allowed it, and its scope. */
static bool is_allowed_read(const char *line)
{
    static const char binding[] = "binding=", ok[] = "\",\"code\":\"OK\"";
    int size;
    const char *at = value_of(line, "\"detail\":\"", &size);
    if (strncmp(at, binding, strlen(binding)) == 0) {
        at += strlen(binding);
        at += strspn(at, "0123456789 ");
    }
    if (strncmp(at, "in=", strlen("in=")) == 0) {
        at += strcspn(at, " \"");
    }
    return strncmp(at, ok, strlen(ok)) == 0;
}

static void record_take(struct reads *r, struct bytes bytes)
{
    struct audit_span one;
    struct errmsg msg = {.text = ""};
    CHECK(status_is_ok(audit_line_read(bytes, &one, nullptr)));
    if (one.last <= r->all.last) {
        return;
    }
    if (!status_is_ok(audit_span_add(&r->all, &one, &msg))) {
        world_fail(r->world, "the audit log is broken: %s", msg.text);
    }
    char line[AUDIT_LINE_BYTES_MAX] = "", key[KEY_BYTES];
    memcpy(line, bytes.data, bytes.size);
    if (strstr(line, "\"action\":\"outcome_query\"") != nullptr && is_allowed_read(line)) {
        int who_size, object_size;
        const char *who = value_of(line, "\"who\":\"", &who_size);
        const char *object = value_of(line, "\"object\":\"", &object_size);
        (void)snprintf(key, sizeof key, "%.*s %.*s", who_size, who, object_size, object);
        credit_of(r, key)->left++;
    }
}

/* Backwards to the first line that is new, then on from there. */
static void segment_take(struct reads *r, const struct audit_segment *s)
{
    const uint8_t *begin = s->lines.data, *end = begin + s->lines.size, *at = end;
    for (uint64_t number = s->span.last; number > r->all.last && at > begin; number--) {
        const uint8_t *before = memrchr(begin, '\n', (size_t)(at - 1 - begin));
        at = before == nullptr ? begin : before + 1;
    }
    while (at < end) {
        size_t size = (size_t)((const uint8_t *)memchr(at, '\n', (size_t)(end - at)) - at);
        record_take(r, bytes_of(at, size));
        at += size + 1;
    }
}

void reads_applied(struct reads *r, const struct scheduler *s)
{
    const struct audit_segment *segment = core_catalog(s->core)->audit.segments;
    for (; checked(r) && segment != nullptr; segment = segment->next) {
        segment_take(r, segment);
    }
}

void reads_sent(struct reads *r, const struct scheduler *s, uint64_t handle,
                const struct message *m)
{
    if (!checked(r) || m->type != MESSAGE_OUTCOME || m->outcome.code != STATUS_OK ||
        handle >= CONSOLE_FIRST_PEER) {
        return; /* The owners of holds, at the console, read only their own. */
    }
    struct reader_name *reader;
    HASH_FIND(hh, r->names, &handle, sizeof handle, reader);
    CHECK(reader != nullptr);
    if (strcmp(reader->name, m->outcome.tenant) == 0) {
        return;
    }
    char id[ID_STRING_BYTES], key[KEY_BYTES];
    id_format(m->outcome.invocation, INVOCATION_PREFIX, id);
    (void)snprintf(key, sizeof key, "user/%s %s %s", reader->name, m->outcome.function, id);
    struct read_credit *credit = credit_of(r, key);
    if (credit->left == 0) {
        world_fail(r->world, "%s answers a read without a committed record: %s", s->name, key);
        return;
    }
    credit->left--;
    r->answered++;
}

void reads_final(const struct reads *r)
{
    struct world *w = r->world;
    if (checked(r) && r->answered < READS_MIN) {
        world_fail(w, "only %" PRIu64 " reads of others' outcomes were answered", r->answered);
    }
    for (uint32_t i = 0; checked(r) && i < w->schedulers->count; i++) {
        const struct scheduler *s = &w->schedulers->each[i];
        if (!s->member) {
            continue;
        }
        const struct audit_segment *segment = core_catalog(s->core)->audit.segments;
        struct audit_span all = {.last = 0}, one;
        bool whole = true;
        for (; segment != nullptr && whole; segment = segment->next) {
            const struct bytes lines = bytes_of(segment->lines.data, segment->lines.size);
            whole = status_is_ok(audit_span_read(lines, &one, nullptr)) &&
                    status_is_ok(audit_span_add(&all, &one, nullptr));
        }
        if (!whole || all.first != 1 || digest_compare(&all.head, &r->all.head) != 0) {
            world_fail(w, "%s has not all %" PRIu64 " records of the audit log", s->name,
                       r->all.last);
        }
    }
}
