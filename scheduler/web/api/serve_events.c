/* Changes as server-sent events. The leader judges each question by its token, so each token has a
 * feed of its own, which all its streams share: the feed asks once a second for each topic that a
 * stream wants, compares the rows with those before, and makes the event's text once.
 *
 *     request -> whoami (is the token good now?) -> joins the feed: a reset for each topic
 *             -> what changes ... -> the client leaves, or the token ends */
#include "scheduler/web/api/serve.h"

#include "common/check.h"
#include "common/hash.h"
#include "common/mem.h"
#include "common/share.h"
#include "common/units.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    FEEDS_MAX = 1024,
    POLL_MS = 1000,
    DENIED_POLLS = 60,           /* are left out after a refusal, each of which is audited */
    TOPIC_BYTES_MAX = 128 << 10, /* of its rows as JSON; a larger one says `more` */
    NEWEST_ROWS = 50,
    TOPICS_USUAL = 4, /* the first ones */
};

static const struct {
    const char *name;        /* of the event, and of the question */
    size_t key_from, key_to; /* the fields that make a row's key */
    uint32_t limit;
} topics[] = {
    {"functions", 0, 0, 0},     {"nodes", 0, 0, 0},     {"alerts", 0, 0, 0},
    {"cluster", 0, 0, 0},       {"instances", 0, 0, 0}, {"invocations", 0, 0, NEWEST_ROWS},
    {"why", 1, 2, NEWEST_ROWS},
};
enum {
    TOPICS = countof(topics),
    QUEUE_BYTES_MAX = 2 * TOPICS * TOPIC_BYTES_MAX, /* all resets, and as much of changes behind */
};

struct seen_row {
    const char *key;
    uint64_t hash;
};

/* What one answer said. */
struct events_view {
    enum status_code code;
    bool more;
    uint64_t hash;         /* of all rows */
    struct seen_row *rows; /* sorted; none with `more` */
    size_t count;
    struct arena arena;
    struct buffer reset; /* the event that says all of it; empty: nothing is known */
};

struct topic {
    struct upstream_request upstream_request; /* its data is the topic */
    struct feed *feed;
    size_t streams;
    unsigned rest; /* polls that are left out */
    struct events_view view;
};

struct stream {
    struct exchange *exchange;
    struct feed *feed; /* NULL: it has joined none */
    unsigned wanted;   /* a bit a topic */
    struct stream *prev, *next;
};

struct feed {
    char token[TOKEN_STRING_BYTES];
    struct name space; /* of the token's scope, or "cluster" */
    struct front *front;
    uv_timer_t poll;
    struct topic topics[TOPICS];
    struct stream *streams;
    UT_hash_handle hh;
};

/* ---- Views ---- */

static void view_close(struct events_view *v)
{
    arena_close(&v->arena);
    buffer_close(&v->reset);
    *v = (struct events_view){};
}

static int by_key(const void *a, const void *b)
{
    return strcmp(((const struct seen_row *)a)->key, ((const struct seen_row *)b)->key);
}

static const struct seen_row *view_find(const struct events_view *v, const struct seen_row *row)
{
    return v->count == 0 ? nullptr : bsearch(row, v->rows, v->count, sizeof *row, by_key);
}

static const char *key_make(size_t topic, const struct record *r, struct arena *a)
{
    size_t from = topics[topic].key_from, to = topics[topic].key_to;
    const char *head = from < r->fields_count ? r->fields[from].value : "";
    const char *tail = to != from && to < r->fields_count ? r->fields[to].value : nullptr;
    size_t size = strlen(head) + (tail == nullptr ? 0 : 1 + strlen(tail)) + 1;
    char *key = arena_alloc(a, size);
    if (key != nullptr) {
        (void)snprintf(key, size, "%s%s%s", head, tail == nullptr ? "" : " ",
                       tail == nullptr ? "" : tail);
    }
    return key;
}

/* The members of the lists of events. */
struct news {
    struct json_out all, put, gone;
};

static bool rows_compare(const struct topic *t, const struct records *r, struct events_view *now,
                         struct news *news)
{
    size_t topic = (size_t)(t - t->feed->topics), limit = topics[topic].limit;
    struct json_out row = {};
    now->rows = arena_zalloc(&now->arena, r->rows_count + 1, sizeof *now->rows);
    bool whole = now->rows != nullptr;
    size_t first = limit != 0 && r->rows_count > limit ? r->rows_count - limit : 0;
    for (size_t i = first; i < r->rows_count && whole; i++) {
        json_out_reset(&row);
        json_out_record(&row, nullptr, &r->rows[i]);
        uint64_t hash = hash_fnv1a(HASH_FNV1A, row.text.data, row.text.size);
        now->hash = hash_fnv1a(now->hash ^ HASH_FNV1A, &hash, sizeof hash);
        now->more = now->more || news->all.text.size + row.text.size > TOPIC_BYTES_MAX;
        if (now->more) {
            continue;
        }
        const struct seen_row seen = {key_make(topic, &r->rows[i], &now->arena), hash};
        whole = !row.failed && seen.key != nullptr;
        const struct seen_row *before = whole ? view_find(&t->view, &seen) : nullptr;
        json_out_raw(&news->all, nullptr, json_out_bytes(&row));
        if (before == nullptr || before->hash != hash) {
            json_out_raw(&news->put, nullptr, json_out_bytes(&row));
        }
        now->rows[now->count++] = seen;
    }
    json_out_close(&row);
    if (!whole || now->more) {
        now->count = 0;
        json_out_reset(&news->all);
        return whole;
    }
    qsort(now->rows, now->count, sizeof *now->rows, by_key);
    for (size_t i = 0; i < t->view.count; i++) {
        if (view_find(now, &t->view.rows[i]) == nullptr) {
            json_out_text(&news->gone, nullptr, t->view.rows[i].key);
        }
    }
    return true;
}

/* gone: NULL for a reset. */
static bool event_make(const char *name, const struct events_view *v, const struct json_out *put,
                       const struct json_out *gone, struct buffer *out)
{
    struct json_out o = {.failed = put->failed || (gone != nullptr && gone->failed)};
    json_out_begin(&o, nullptr, '{');
    json_out_bool(&o, "reset", gone == nullptr);
    json_out_bool(&o, "more", v->more);
    json_out_text(&o, "code", status_name(v->code));
    json_out_begin(&o, "put", '[');
    json_out_raw(&o, nullptr, json_out_bytes(put));
    json_out_end(&o, ']');
    json_out_begin(&o, "gone", '[');
    json_out_raw(&o, nullptr, gone == nullptr ? bytes_of(nullptr, 0) : json_out_bytes(gone));
    json_out_end(&o, ']');
    json_out_end(&o, '}');
    bool made =
        !o.failed && status_is_ok(http_event_format(out, nullptr, name, json_out_bytes(&o)));
    json_out_close(&o);
    return made;
}

/* ---- Topics ---- */

static void topic_tell(const struct topic *t, const struct buffer *event)
{
    unsigned bit = 1U << (t - t->feed->topics);
    for (const struct stream *s = t->feed->streams; s != nullptr; s = s->next) {
        if ((s->wanted & bit) != 0) {
            http_stream_write(s->exchange->http, bytes_of(event->data, event->size));
        }
    }
}

/* Out of memory leaves the view of before, and the next answer is compared with that. */
static void topic_take(struct topic *t, enum status_code code, const struct records *r)
{
    const char *name = topics[t - t->feed->topics].name;
    const struct events_view *old = &t->view;
    struct events_view now = {.code = code};
    struct news news = {};
    struct buffer change = {};
    if (code == STATUS_LIMIT && r != nullptr && r->pages > 0) { /* More than a message holds. */
        now = (struct events_view){.more = true, .hash = old->hash + 1};
    }
    bool made = code != STATUS_OK || rows_compare(t, r, &now, &news);
    bool alike = old->reset.size > 0 && old->code == now.code && old->more == now.more;
    bool resets = !alike || now.more;
    made = made && !(alike && old->hash == now.hash) &&
           event_make(name, &now, &news.all, nullptr, &now.reset) &&
           (resets || event_make(name, &now, &news.put, &news.gone, &change));
    if (made) {
        topic_tell(t, resets ? &now.reset : &change);
        view_close(&t->view);
        t->view = now;
    } else {
        view_close(&now);
    }
    json_out_close(&news.all);
    json_out_close(&news.put);
    json_out_close(&news.gone);
    buffer_close(&change);
}

static void on_topic(struct upstream_request *e, const struct message *m)
{
    struct topic *t = e->data;
    struct verdict v = verdict_of(m, MESSAGE_RECORDS);
    if (v.stranger) {
        struct stream *s, *next;
        DL_FOREACH_SAFE(t->feed->streams, s, next) { /* The feed goes with the last. */
            exchange_stream_end(s->exchange, v.code, v.text);
        }
        return;
    }
    t->rest = v.code == STATUS_DENIED ? DENIED_POLLS : 0;
    topic_take(t, v.code, m->type == MESSAGE_RECORDS ? &m->records : nullptr);
}

static void topic_ask(struct topic *t)
{
    size_t topic = (size_t)(t - t->feed->topics);
    const struct message m = {.type = MESSAGE_QUERY,
                              .query = {.what = topics[topic].name,
                                        .limit = topics[topic].limit,
                                        .newest = topics[topic].limit != 0}};
    if (t->upstream_request.upstream == nullptr) {
        struct status s =
            upstream_request_start(t->feed->front->upstream, &t->upstream_request, &m, nullptr);
        (void)s; /* The next poll asks again. */
    }
}

/* ---- Feeds ---- */

static void on_poll(uv_timer_t *timer)
{
    struct feed *f = timer->data;
    for (struct topic *t = f->topics; t < f->topics + TOPICS; t++) {
        if (t->rest > 0) {
            t->rest--;
        } else if (t->streams > 0) {
            topic_ask(t);
        }
    }
}

/* The field `roles` of a token's whoami is ROLE@SCOPE. */
static struct name space_of(const struct records *whoami)
{
    struct name space = {.text = ""};
    for (size_t i = 0; whoami->rows_count > 0 && i < whoami->rows[0].fields_count; i++) {
        const struct pair *p = &whoami->rows[0].fields[i];
        const char *at = strcmp(p->key, "roles") == 0 ? strchr(p->value, '@') : nullptr;
        if (at != nullptr) {
            (void)snprintf(space.text, sizeof space.text, "%.*s", (int)strcspn(at + 1, "/,"),
                           at + 1);
        }
    }
    return space;
}

static bool feed_fits(const struct front *front, const struct name *space)
{
    struct share_use use = {1, HASH_COUNT(front->feeds) + 1};
    for (const struct feed *f = front->feeds; f != nullptr; f = f->hh.next) {
        use.own += strcmp(f->space.text, space->text) == 0;
    }
    return share_fits(use, FEEDS_MAX);
}

/* NULL: the namespace has its share of the feeds, or there is no memory. */
static struct feed *feed_of(const struct exchange *x, const struct name *space)
{
    struct front *front = x->front;
    struct feed *f;
    HASH_FIND_STR(front->feeds, x->token, f);
    if (f != nullptr || !feed_fits(front, space)) {
        return f;
    }
    f = mem_zalloc(1, sizeof *f);
    if (f == nullptr) {
        return nullptr;
    }
    memcpy(f->token, x->token, sizeof f->token);
    f->space = *space;
    f->front = front;
    for (struct topic *t = f->topics; t < f->topics + TOPICS; t++) {
        t->feed = f;
        t->upstream_request = (struct upstream_request){
            .credential = exchange_credential(x) == nullptr ? nullptr : f->token,
            .answered = on_topic,
            .data = t};
    }
    CHECK(uv_timer_init(front->loop, &f->poll) == 0);
    f->poll.data = f;
    CHECK(uv_timer_start(&f->poll, on_poll, POLL_MS, POLL_MS) == 0);
    HASH_ADD_STR(front->feeds, token, f);
    return f;
}

static void on_feed_closed(uv_handle_t *handle)
{
    struct feed *f = handle->data;
    mem_wipe(f->token, sizeof f->token);
    mem_free(f);
}

/* ---- Streams ---- */

static void stream_close(struct exchange *x)
{
    struct stream *s = x->part;
    struct feed *f = s->feed;
    if (f == nullptr) {
        return;
    }
    for (size_t i = 0; i < TOPICS; i++) {
        struct topic *t = &f->topics[i];
        if ((s->wanted & 1U << i) != 0 && --t->streams == 0) {
            upstream_request_cancel(&t->upstream_request);
            view_close(&t->view);
        }
    }
    DL_DELETE(f->streams, s);
    if (f->streams == nullptr) {
        HASH_DEL(f->front->feeds, f);
        uv_close((uv_handle_t *)&f->poll, on_feed_closed);
    }
}

static void on_known(struct upstream_request *e, const struct message *m)
{
    struct exchange *x = e->data;
    struct stream *s = x->part;
    if (!exchange_expect(x, m, MESSAGE_RECORDS)) {
        return;
    }
    const struct name space = space_of(&m->records);
    s->feed = feed_of(x, &space);
    if (s->feed == nullptr) {
        struct errmsg msg;
        exchange_fail(x,
                      status_fail(&msg, STATUS_LIMIT,
                                  "too many tokens of %s have open event streams", space.text),
                      msg.text);
        return;
    }
    s->exchange = x;
    DL_APPEND(s->feed->streams, s);
    exchange_stream_begin(x, QUEUE_BYTES_MAX);
    for (size_t i = 0; i < TOPICS; i++) {
        struct topic *t = &s->feed->topics[i];
        if ((s->wanted & 1U << i) == 0) {
            continue;
        }
        t->streams++;
        if (t->view.reset.size > 0) {
            http_stream_write(x->http, bytes_of(t->view.reset.data, t->view.reset.size));
        } else {
            topic_ask(t);
        }
    }
}

static struct status topics_read(const char *list, unsigned *out, struct errmsg *msg)
{
    *out = list[0] == '\0' ? (1U << TOPICS_USUAL) - 1 : 0;
    for (const char *at = list; *at != '\0';) {
        size_t size = strcspn(at, ","), i = 0;
        while (i < TOPICS &&
               (strlen(topics[i].name) != size || memcmp(topics[i].name, at, size) != 0)) {
            i++;
        }
        if (i == TOPICS) {
            char quoted[QUOTE_STRING_BYTES];
            text_quote(at, size, quoted);
            return status_fail(msg, STATUS_INVALID, "topics: \"%s\" is not a topic. %s", quoted,
                               param_rows[PARAM_TOPICS].help);
        }
        *out |= 1U << i;
        at += size + (at[size] == ',');
    }
    return status_ok();
}

void serve_events(struct exchange *x)
{
    struct errmsg msg;
    struct stream *s = exchange_part(x, sizeof *s, stream_close);
    if (s == nullptr) {
        return;
    }
    struct status read = topics_read(params_text(&x->params, PARAM_TOPICS), &s->wanted, &msg);
    if (!status_is_ok(read)) {
        exchange_fail(x, read, msg.text);
        return;
    }
    exchange_ask(x, &(struct message){.type = MESSAGE_QUERY, .query = {.what = "whoami"}},
                 on_known);
}
