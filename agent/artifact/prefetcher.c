#include "agent/artifact/prefetcher.h"

#include "common/function/layer_kind.h"
#include "common/log.h"
#include "common/mem.h"
#include "proto/prefetch.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

enum { IMAGES_MAX = IMAGE_STACK_MAX + LAYERS_MAX };

/* An image, or the code. */
struct prefetcher_part {
    struct prefetcher_order *order;
    struct digest id;
    bool is_waiting, is_held;
    struct image_wait wait;
    struct fetch_progress progress; /* at the last report */
};

struct prefetcher_order {
    struct prefetcher *owner;
    struct name function;
    uint64_t until_ms;
    bool has_failed;
    char why[PREFETCH_WHY_BYTES];
    struct fetch_progress progress; /* of all parts, at the last report */
    struct code_store_wait code_wait;
    struct prefetcher_part code; /* its ID is the revision */
    struct prefetcher_order *prev, *next;
    size_t images_count;
    struct prefetcher_part images[];
};

struct prefetcher {
    struct prefetcher_config config;
    struct prefetcher_order *orders;
    size_t orders_count;
    struct buffer reports;
};

struct status prefetcher_open(struct prefetcher **out, const struct prefetcher_config *config)
{
    struct prefetcher *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    p->config = *config;
    *out = p;
    return status_ok();
}

/* ---- Ending ---- */

static void waits_cancel(struct prefetcher_order *o)
{
    const struct prefetcher_config *config = &o->owner->config;
    for (struct prefetcher_part *image = o->images; image < o->images + o->images_count; image++) {
        if (image->is_waiting) {
            image_store_forget(config->images, &image->id, &image->wait);
            image->is_waiting = false;
        }
    }
    if (o->code.is_waiting) {
        code_store_forget(config->code, &o->code.id, &o->code_wait);
        o->code.is_waiting = false;
    }
}

static void parts_release(struct prefetcher_order *o)
{
    const struct prefetcher_config *config = &o->owner->config;
    waits_cancel(o);
    for (struct prefetcher_part *image = o->images; image < o->images + o->images_count; image++) {
        if (image->is_held) {
            image_store_put(config->images, &image->id);
            image->is_held = false;
        }
    }
    if (o->code.is_held) {
        code_store_put(config->code, &o->code.id);
        o->code.is_held = false;
    }
}

static void order_free(struct prefetcher *p, struct prefetcher_order *o)
{
    DL_DELETE(p->orders, o);
    p->orders_count--;
    mem_free(o);
}

void prefetcher_leave_behind(struct prefetcher *p)
{
    while (p->orders != nullptr) {
        waits_cancel(p->orders);
        order_free(p, p->orders);
    }
}

void prefetcher_close(struct prefetcher *p)
{
    if (p != nullptr) {
        prefetcher_leave_behind(p);
        buffer_close(&p->reports);
        mem_free(p);
    }
}

static void order_fail(struct prefetcher_order *o, const char *why)
{
    if (!o->has_failed) {
        o->has_failed = true;
        (void)snprintf(o->why, sizeof o->why, "%.*s", (int)sizeof o->why - 1, why);
        LOG_WARN("prefetch failed", LOG_STR("function", o->function.text), LOG_STR("why", why));
    }
}

/* ---- Fetching ---- */

static enum prefetch_state state_of(const struct prefetcher_order *o)
{
    if (o->has_failed) {
        return PREFETCH_FAILED;
    }
    bool is_waiting = o->code.is_waiting;
    for (size_t k = 0; k < o->images_count; k++) {
        is_waiting = is_waiting || o->images[k].is_waiting;
    }
    return is_waiting ? PREFETCH_FETCHING : PREFETCH_DONE;
}

/* The store is walking its waits, so the other parts of a failed order are released later. */
static void on_part(void *data, struct status s, const char *message)
{
    struct prefetcher_part *part = data;
    const struct prefetcher_config *config = &part->order->owner->config;
    part->is_waiting = false;
    part->is_held = status_is_ok(s);
    if (!part->is_held) {
        order_fail(part->order, message);
    }
    if (state_of(part->order) != PREFETCH_FETCHING) {
        config->changed(config->data);
    }
}

static struct status image_get(struct prefetcher_order *o, const struct image_spec *image,
                               const struct pair *source, struct errmsg *msg)
{
    const bool has_source = source->key != nullptr && source->key[0] != '\0';
    const struct image_wanted wanted = {.digest = image->digest,
                                        .lists = image_lists_stored(image->bytes, image->lists,
                                                                    image->content_lists,
                                                                    image->content_chunks),
                                        .source = has_source ? source : nullptr,
                                        .function = o->function.text,
                                        .stays_mounted = true};
    struct prefetcher_part *part = &o->images[o->images_count++];
    *part = (struct prefetcher_part){
        .order = o, .id = image->digest, .wait = {.done = on_part, .data = part, .start = o}};
    bool here = false;
    TRY(image_store_get(o->owner->config.images, &wanted, &part->wait, &here, msg));
    part->is_held = here;
    part->is_waiting = !here;
    return status_ok();
}

static struct status parts_get(struct prefetcher_order *o, const struct prefetch *m,
                               struct errmsg *msg)
{
    const struct prefetcher_config *config = &o->owner->config;
    if (m->images_count > IMAGES_MAX || m->sources_count != m->images_count) {
        return status_fail(msg, STATUS_INVALID,
                           "the order has more than %d images, or not a source for each",
                           IMAGES_MAX);
    }
    struct digest ids[1 + IMAGES_MAX] = {m->revision};
    for (size_t k = 0; k < m->images_count; k++) {
        ids[1 + k] = m->images[k].digest;
    }
    TRY(disk_budget_expect(config->budget, ids, 1 + m->images_count, msg));
    for (size_t k = 0; k < m->images_count; k++) {
        TRY(image_get(o, &m->images[k], &m->sources[k], msg));
    }
    o->code_wait =
        (struct code_store_wait){.done = on_part, .data = &o->code, .function = o->function.text};
    bool here = false;
    TRY(code_store_get(config->code, &m->revision, m->chunks, &o->code_wait, &here, msg));
    o->code.is_held = here;
    o->code.is_waiting = !here;
    return status_ok();
}

/* NULL: there is no space for it. The leader then gets no report, and stops waiting. */
static struct prefetcher_order *order_add(struct prefetcher *p, const struct name *function,
                                          const struct prefetch *m)
{
    if (p->orders_count >= PREFETCHER_ORDERS_MAX) {
        return nullptr;
    }
    const size_t count = m->images_count < IMAGES_MAX ? m->images_count : IMAGES_MAX;
    struct prefetcher_order *o = mem_zalloc(1, sizeof *o + count * sizeof o->images[0]);
    if (o == nullptr) {
        return nullptr;
    }
    o->owner = p;
    o->function = *function;
    o->code = (struct prefetcher_part){.order = o, .id = m->revision};
    DL_APPEND(p->orders, o);
    p->orders_count++;
    return o;
}

static void order_begin(struct prefetcher_order *o, const struct prefetch *m, const char *fault)
{
    struct errmsg msg = {.text = ""};
    if (fault != nullptr) {
        order_fail(o, fault);
    } else if (!status_is_ok(parts_get(o, m, &msg))) {
        order_fail(o, msg.text);
        parts_release(o);
    }
}

static struct prefetcher_order *order_find(const struct prefetcher *p, const struct name *function)
{
    struct prefetcher_order *o = p->orders;
    while (o != nullptr && strcmp(o->function.text, function->text) != 0) {
        o = o->next;
    }
    return o;
}

void prefetcher_take(struct prefetcher *p, uint64_t now_ms, const struct prefetch *m,
                     const char *fault)
{
    struct name function;
    if (!status_is_ok(
            qname_parse("function", m->function, strlen(m->function), &function, nullptr))) {
        return;
    }
    struct prefetcher_order *o = order_find(p, &function);
    const bool is_known = o != nullptr && digest_compare(&o->code.id, &m->revision) == 0;
    const bool begins = !is_known && m->images_count > 0 && m->hold_ms > 0;
    if (o != nullptr && (begins || (is_known && m->hold_ms == 0))) {
        parts_release(o);
        order_free(p, o);
        o = nullptr;
    }
    if (begins) {
        o = order_add(p, &function, m);
    }
    if (o == nullptr || (!is_known && !begins)) {
        return;
    }
    o->until_ms = now_ms + (m->hold_ms < PREFETCH_HOLD_MS_MAX ? m->hold_ms : PREFETCH_HOLD_MS_MAX);
    if (begins) {
        order_begin(o, m, fault);
        p->config.changed(p->config.data);
    }
}

/* ---- Reports ---- */

static void progress_update(struct prefetcher_order *o)
{
    const struct prefetcher_config *config = &o->owner->config;
    o->progress = (struct fetch_progress){};
    for (struct prefetcher_part *image = o->images; image < o->images + o->images_count; image++) {
        if (image->is_waiting) {
            image->progress = image_store_progress(config->images, &image->id);
        }
        fetch_progress_add(&o->progress, &image->progress, !image->is_waiting);
    }
    if (o->code.is_waiting) {
        o->code.progress = code_store_progress(config->code, &o->code.id);
    }
    fetch_progress_add(&o->progress, &o->code.progress, !o->code.is_waiting);
}

struct prefetch_report *prefetcher_reports(struct prefetcher *p, uint64_t now_ms, size_t *count)
{
    struct prefetcher_order *o, *next;
    p->reports.size = 0;
    *count = 0;
    DL_FOREACH_SAFE(p->orders, o, next) {
        const bool has_expired = now_ms >= o->until_ms;
        if (has_expired || o->has_failed) {
            parts_release(o);
        }
        if (has_expired) {
            order_free(p, o);
            continue;
        }
        progress_update(o);
        const struct prefetch_report report = {.revision = o->code.id,
                                               .function = o->function.text,
                                               .state = state_of(o),
                                               .fetch_bytes = o->progress.bytes,
                                               .fetched_bytes = o->progress.done_bytes,
                                               .fetch_source = o->progress.source,
                                               .message = o->why};
        *count += status_is_ok(buffer_append(&p->reports, &report, sizeof report));
    }
    return (struct prefetch_report *)(void *)p->reports.data;
}
