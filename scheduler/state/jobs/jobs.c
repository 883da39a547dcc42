/* The table of jobs and the places where they lie. */
#include "scheduler/state/jobs/jobs_internal.h"

#include "scheduler/state/jobs/jobs_family.h"
#include "scheduler/state/jobs/jobs_uploads.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEY_TEXT_BYTES = 2 * NAME_BYTES_MAX + SPAWN_KEY_BYTES_MAX + 3 };

static int compare_numbers(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b ? 1 : 0;
}

/* Jobs that a backup brought may share an index. */
static int compare_order(const struct job *a, const struct job *b)
{
    int by_index = compare_numbers(a->index, b->index);
    return by_index != 0 ? by_index : id_compare(a->id, b->id);
}

static int compare_ends(const struct job *a, const struct job *b)
{
    int by_time = compare_numbers(a->end_ms, b->end_ms);
    return by_time != 0 ? by_time : compare_order(a, b);
}

static int compare_wakes(const struct job *a, const struct job *b)
{
    int by_time = compare_numbers(a->not_before_ms, b->not_before_ms);
    return by_time != 0 ? by_time : compare_order(a, b);
}

/* RB_GENERATE_STATIC as libbsd has it needs a macro that only its overlay headers define. */
#define UNUSED_STATIC __attribute__((unused)) static
RB_GENERATE_INTERNAL(job_ends, job, by_end, compare_ends, UNUSED_STATIC)
RB_GENERATE_INTERNAL(job_wakes, job, by_wake, compare_wakes, UNUSED_STATIC)

/* ---- Lookup ---- */

struct job *jobs_find(const struct job_table *t, struct id128 id)
{
    struct job *j;
    HASH_FIND(hh, t->jobs, &id, sizeof id, j);
    return j;
}

struct job_function *jobs_function_find(const struct job_table *t, const char *name)
{
    struct job_function *f;
    HASH_FIND_STR(t->functions, name, f);
    return f;
}

struct job_namespace *jobs_namespace_find(const struct job_table *t, const char *function)
{
    struct name name;
    struct job_namespace *n;
    qname_namespace(function, &name);
    HASH_FIND_STR(t->namespaces, name.text, n);
    return n;
}

static struct job_namespace *namespace_enter(struct job_table *t, const char *function)
{
    struct job_namespace *n = jobs_namespace_find(t, function);
    if (n == nullptr) {
        n = mem_must(mem_zalloc(1, sizeof *n));
        qname_namespace(function, &n->name);
        HASH_ADD_STR(t->namespaces, name.text, n);
    }
    n->functions++;
    return n;
}

static void function_free(struct job_table *t, struct job_function *f)
{
    if (--f->space->functions == 0) {
        HASH_DEL(t->namespaces, f->space);
        mem_free(f->space);
    }
    if (f->base != nullptr) {
        f->base->holds[f->hold] = nullptr;
    } else {
        HASH_DEL(t->functions, f);
    }
    mem_free(f);
}

static struct job_function *function_new(struct job_table *t, const char *name)
{
    struct job_function *f = mem_must(mem_zalloc(1, sizeof *f));
    (void)snprintf(f->name, sizeof f->name, "%s", name);
    f->space = namespace_enter(t, name);
    return f;
}

struct job_function *jobs_function_get(struct job_table *t, const char *name, enum hold_kind hold)
{
    struct job_function *f = jobs_function_find(t, name);
    if (f == nullptr) {
        f = function_new(t, name);
        HASH_ADD_STR(t->functions, name, f);
    }
    if (hold != HOLD_NONE && f->holds[hold] == nullptr) {
        f->holds[hold] = function_new(t, name);
        f->holds[hold]->base = f;
        f->holds[hold]->hold = hold;
    }
    return hold == HOLD_NONE ? f : f->holds[hold];
}

/* The function's first entry for holds of a later kind. */
static struct job_function *holds_after(const struct job_function *base, enum hold_kind after)
{
    for (unsigned kind = after + 1; kind < HOLD_KINDS; kind++) {
        if (base->holds[kind] != nullptr) {
            return base->holds[kind];
        }
    }
    return nullptr;
}

struct job_function *jobs_function_next(const struct job_function *f)
{
    const struct job_function *base = f->base != nullptr ? f->base : f;
    struct job_function *holds = holds_after(base, f->hold);
    return holds != nullptr ? holds : base->hh.next;
}

uint64_t jobs_holds_queued(const struct job_function *f)
{
    uint64_t count = 0;
    for (unsigned kind = 0; f != nullptr && kind < HOLD_KINDS; kind++) {
        count += f->holds[kind] != nullptr ? f->holds[kind]->queued : 0;
    }
    return count;
}

void jobs_function_release(struct job_table *t, struct job_function *f)
{
    while (f != nullptr && f->jobs == 0 && f->uploads == 0 && f->state == nullptr &&
           holds_after(f, HOLD_NONE) == nullptr) {
        struct job_function *base = f->base;
        function_free(t, f);
        f = base;
    }
}

struct job_tenant *jobs_tenant_find(const struct job_table *t, const char *name)
{
    struct job_tenant *n;
    HASH_FIND_STR(t->tenants, name, n);
    return n;
}

bool job_is_scheduled(const struct job *j)
{
    const char *slash = strchr(j->tenant->name, '/');
    return strcmp(slash == nullptr ? j->tenant->name : slash + 1, JOB_SCHEDULES_TENANT) == 0;
}

void jobs_tenant_name(const char *function, const char *tenant, char out[JOB_TENANT_NAME_BYTES])
{
    const char *slash = strcmp(tenant, JOB_SCHEDULES_TENANT) == 0 ? strchr(function, '/') : nullptr;
    size_t prefix = slash == nullptr ? 0 : (size_t)(slash + 1 - function);
    prefix = prefix < JOB_TENANT_NAME_BYTES ? prefix : JOB_TENANT_NAME_BYTES - 1;
    size_t length = strnlen(tenant, JOB_TENANT_NAME_BYTES - 1 - prefix);
    memcpy(out, function, prefix); /* Each spawn comes here three times: no snprintf. */
    memcpy(out + prefix, tenant, length);
    out[prefix + length] = '\0';
}

static struct job_tenant *tenant_get(struct job_table *t, const struct state_job *s)
{
    char name[JOB_TENANT_NAME_BYTES];
    jobs_tenant_name(s->function, s->tenant, name);
    struct job_tenant *n = jobs_tenant_find(t, name);
    if (n == nullptr) {
        n = mem_must(mem_zalloc(1, sizeof *n));
        (void)snprintf(n->name, sizeof n->name, "%s", name);
        n->weight = 1;
        HASH_ADD_STR(t->tenants, name, n);
    }
    return n;
}

static size_t key_text(char out[KEY_TEXT_BYTES], const char *function, const char *tenant,
                       const char *key)
{
    int n = snprintf(out, KEY_TEXT_BYTES, "%s%c%s%c%s", function, 0, tenant, 0, key);
    return (size_t)n + 1;
}

struct job_key *job_key_find(const struct job_table *t, const char *function, const char *tenant,
                             const char *key)
{
    char text[KEY_TEXT_BYTES];
    size_t size = key_text(text, function, tenant, key);
    struct job_key *k;
    HASH_FIND(hh, t->keys, text, size, k);
    return k;
}

static void key_add(struct job_table *t, struct job *j, const struct state_job *s)
{
    char text[KEY_TEXT_BYTES];
    size_t size = key_text(text, s->function, s->tenant, s->key);
    struct job_key *k = mem_must(mem_zalloc(1, sizeof *k + size));
    memcpy(k->text, text, size);
    k->job = j;
    k->tag = job_tag_of(s);
    HASH_ADD_KEYPTR(hh, t->keys, k->text, size, k);
    j->key = k;
}

/* ---- Payloads outside the log ---- */

struct job_payload *jobs_payload_find(const struct job_table *t, const struct digest *d)
{
    struct job_payload *p;
    HASH_FIND(hh, t->payloads, d, sizeof *d, p);
    return p;
}

void jobs_payload_ref(struct job_table *t, struct job_namespace *n, const struct digest *d,
                      uint64_t bytes, bool input)
{
    if (digest_is_zero(d)) {
        return;
    }
    job_usage_file_add(t, n, d, bytes, input);
    struct job_payload *p = jobs_payload_find(t, d);
    if (p == nullptr) {
        p = mem_must(mem_zalloc(1, sizeof *p));
        p->digest = *d;
        HASH_ADD(hh, t->payloads, digest, sizeof p->digest, p);
    }
    p->refs++;
}

void jobs_payload_unref(struct job_table *t, struct job_namespace *n, const struct digest *d)
{
    struct job_payload *p = nullptr;
    if (!digest_is_zero(d)) {
        job_usage_file_remove(t, n, d);
        p = jobs_payload_find(t, d);
    }
    if (p == nullptr || --p->refs > 0) {
        return;
    }
    struct digest gone = p->digest;
    HASH_DEL(t->payloads, p);
    mem_free(p);
    if (t->payload_dropped != nullptr) {
        t->payload_dropped(t->data, &gone);
    }
}

void jobs_parts_ref(struct job_table *t, struct job_namespace *n, struct bytes list, bool input)
{
    for (uint32_t k = 1; k <= part_list_count(list); k++) {
        const struct part_entry e = part_list_get(list, k);
        jobs_payload_ref(t, n, &e.digest, e.bytes, input);
    }
}

void jobs_parts_unref(struct job_table *t, struct job_namespace *n, struct bytes list)
{
    for (uint32_t k = 1; k <= part_list_count(list); k++) {
        const struct part_entry e = part_list_get(list, k);
        jobs_payload_unref(t, n, &e.digest);
    }
}

/* ---- Digest ---- */

/* Finalizer of MurmurHash3 (Appleby, public domain). */
static uint64_t mix(uint64_t h)
{
    h = (h ^ (h >> 33)) * UINT64_C(0xff51afd7ed558ccd);
    h = (h ^ (h >> 33)) * UINT64_C(0xc4ceb9fe1a85ec53);
    return h ^ (h >> 33);
}

uint64_t job_sum(const struct job *j)
{
    /* In one word, so that a job that is not released has the same sum in every version. */
    const uint64_t state = (uint64_t)j->release << 8 | j->state;
    const uint64_t words[] = {j->id.high,       j->id.low,   j->index,    j->created_ms,
                              j->not_before_ms, j->end_ms,   j->attempts, j->crashes,
                              j->failures,      j->priority, state};
    uint64_t h = 0;
    for (size_t i = 0; i < countof(words); i++) {
        h = ((h << 23 | h >> 41) ^ words[i]) * UINT64_C(0x9e3779b97f4a7c15);
    }
    return mix(h);
}

void job_changed(struct job_table *t, struct job *j, enum job_change change)
{
    if (t->changed != nullptr) {
        t->changed(t->data, j, change);
    }
}

/* ---- Lists ---- */

static struct job **list_of(const struct job *j)
{
    enum job_list list = j->state == INVOCATION_QUEUED    ? JOB_LIST_QUEUED
                         : j->state == INVOCATION_DEAD    ? JOB_LIST_DEAD
                         : j->state != INVOCATION_DONE    ? JOB_LIST_CANCELED
                         : j->release == OUTPUT_KEPT      ? JOB_LIST_KEPT
                         : j->release == OUTPUT_EVICTABLE ? JOB_LIST_EVICTABLE
                                                          : JOB_LIST_RELEASED;
    return &j->function->lists[list];
}

static void list_put(struct job *j, bool in)
{
    struct job **list = list_of(j);
    if (in) {
        DL_APPEND2(*list, j, list_prev, list_next);
    } else {
        DL_DELETE2(*list, j, list_prev, list_next);
    }
}

/* ---- Lanes ---- */

static struct job_lane *lane_get(struct job_table *t, struct job *j)
{
    static const struct job_child root;
    const struct job_child *child = j->child != nullptr ? j->child : &root;
    const struct job_lane_key key = {&j->function->lanes[j->priority], j->tenant, child->turn,
                                     child->tag.release, child->tag.canary};
    struct job_lane *l;
    HASH_FIND(hh, t->lanes, &key, sizeof key, l);
    if (l == nullptr) {
        l = mem_must(mem_zalloc(1, sizeof *l));
        l->key = key;
        HASH_ADD(hh, t->lanes, key, sizeof l->key, l);
        DL_APPEND(*key.ring, l);
    }
    l->weight = child->weight;
    return l;
}

static void lane_leave(struct job_table *t, struct job *j)
{
    struct job_lane *l = j->lane;
    DL_DELETE(l->jobs, j);
    l->count--;
    j->lane = nullptr;
    j->function->waiting--;
    if (l->jobs == nullptr) {
        DL_DELETE(*l->key.ring, l);
        HASH_DEL(t->lanes, l);
        mem_free(l);
    }
}

static void lane_enter(struct job_table *t, struct job *j, bool first)
{
    struct job_lane *l = lane_get(t, j);
    if (first) {
        DL_PREPEND(l->jobs, j);
    } else {
        DL_APPEND(l->jobs, j);
    }
    l->count++;
    j->lane = l;
    j->function->waiting++;
}

void job_unfile(struct job_table *t, struct job *j)
{
    if (j->lane != nullptr) {
        lane_leave(t, j);
    }
    if (j->delayed) {
        RB_REMOVE(job_wakes, &t->wakes, j);
        j->delayed = false;
    }
}

void job_file(struct job_table *t, struct job *j, uint64_t now_ms, bool first)
{
    job_unfile(t, j);
    if (j->state != INVOCATION_QUEUED || j->busy) {
        return;
    }
    if (j->not_before_ms > now_ms) {
        RB_INSERT(job_wakes, &t->wakes, j);
        j->delayed = true;
    } else {
        lane_enter(t, j, first);
        if (j->function->waiting == 1 && t->waits != nullptr) {
            t->waits(t->data, j->function);
        }
    }
}

/* A million jobs lie all over the memory: they are sorted by copies of their indexes. */
struct job_place {
    uint64_t index;
    struct job *job;
};

static int compare_places(const void *a, const void *b)
{
    const struct job_place *x = a, *y = b;
    return x->index != y->index ? compare_numbers(x->index, y->index)
                                : compare_order(x->job, y->job);
}

static void lane_order(struct job_lane *l)
{
    struct job *j;
    size_t count, i = 0;
    DL_COUNT(l->jobs, j, count);
    struct job_place *places = mem_must(mem_alloc(count * sizeof *places));
    DL_FOREACH(l->jobs, j) {
        places[i++] = (struct job_place){j->index, j};
    }
    qsort(places, count, sizeof *places, compare_places);
    l->jobs = nullptr;
    for (i = 0; i < count; i++) {
        DL_APPEND(l->jobs, places[i].job);
    }
    mem_free(places);
}

/* Jobs of a restored backup may share an index. */
int jobs_compare_spawns(const struct job *a, const struct job *b)
{
    if (a->index != b->index) {
        return compare_numbers(a->index, b->index);
    }
    return a->created_ms != b->created_ms ? compare_numbers(a->created_ms, b->created_ms)
                                          : id_compare(a->id, b->id);
}

static int compare_spawns(const void *a, const void *b)
{
    const struct job_place *x = a, *y = b;
    return x->index != y->index ? compare_numbers(x->index, y->index)
                                : jobs_compare_spawns(x->job, y->job);
}

/* What HASH_SORT does, without its walks through the memory. */
static void table_order(struct job_table *t)
{
    size_t count = HASH_COUNT(t->jobs), i = 0;
    if (count == 0) {
        return;
    }
    struct job_place *places = mem_must(mem_alloc(count * sizeof *places));
    for (struct job *j = t->jobs; j != nullptr; j = j->hh.next) {
        places[i++] = (struct job_place){j->index, j};
    }
    qsort(places, count, sizeof *places, compare_spawns);
    for (i = 0; i < count; i++) {
        list_put(places[i].job, false);
        list_put(places[i].job, true);
        places[i].job->hh.prev = i > 0 ? places[i - 1].job : nullptr;
        places[i].job->hh.next = i + 1 < count ? places[i + 1].job : nullptr;
    }
    t->jobs = places[0].job;
    t->jobs->hh.tbl->tail = &places[count - 1].job->hh;
    mem_free(places);
}

void jobs_order(struct job_table *t)
{
    table_order(t);
    for (struct job_function *f = t->functions; f != nullptr; f = jobs_function_next(f)) {
        for (int priority = 1; priority <= SPAWN_PRIORITY_MAX; priority++) {
            struct job_lane *l;
            DL_FOREACH(f->lanes[priority], l) {
                lane_order(l);
            }
        }
    }
}

/* ---- Life ---- */

static void count(struct job_table *t, struct job *j, bool in)
{
    uint64_t one = in ? 1 : UINT64_MAX;
    job_usage_count(j, in);
    list_put(j, in);
    if (j->child != nullptr) {
        job_family_count(t, j, in);
    }
    if (j->state == INVOCATION_QUEUED) {
        j->function->queued += one;
        j->function->queued_once += j->once ? one : 0;
        j->function->space->queued += one;
        j->tenant->queued += one;
    }
    if (j->state == INVOCATION_DEAD) {
        j->function->dead += one;
        j->function->dead_once += j->once ? one : 0;
    }
}

void job_set(struct job_table *t, struct job *j, const struct state_job *s, uint64_t end_ms)
{
    RB_REMOVE(job_ends, &t->ends, j);
    count(t, j, false);
    j->state = (uint8_t)s->state;
    j->release = (uint8_t)s->release;
    j->end_ms = end_ms;
    count(t, j, true);
    RB_INSERT(job_ends, &t->ends, j);
}

struct job *job_new(struct job_table *t, const struct state_job *s, uint64_t now_ms)
{
    struct job *j = mem_must(mem_zalloc(1, sizeof *j));
    j->id = s->invocation;
    j->index = s->index;
    j->created_ms = s->created_ms;
    j->not_before_ms = s->not_before_ms;
    j->state = (uint8_t)s->state;
    j->release = (uint8_t)s->release;
    j->end_ms = s->state == INVOCATION_QUEUED ? s->deadline_at_ms : s->expires_ms;
    j->attempts = s->attempts;
    j->crashes = s->crashes;
    j->failures = s->failures;
    j->priority = (uint8_t)s->priority;
    j->function = jobs_function_get(t, s->function, (enum hold_kind)s->hold);
    j->tenant = tenant_get(t, s);
    j->function->jobs++;
    j->tenant->jobs++;
    job_usage_tenant_add(j);
    j->slot = slot_take(t);
    if (s->key[0] != '\0') {
        key_add(t, j, s);
    }
    jobs_payload_ref(t, j->function->space, &s->payload_ref, s->payload_bytes, true);
    jobs_payload_ref(t, j->function->space, &s->output_ref, s->output_bytes, false);
    jobs_parts_ref(t, j->function->space, s->payload_parts, true);
    jobs_parts_ref(t, j->function->space, s->output_parts, false);
    j->once = s->once;
    j->has_options = s->options_count > 0;
    if (s->lineage_count > 0) {
        job_family_join(t, j, s->lineage);
    }
    if (job_is_marker(t, s->function)) {
        job_marker_add(t, j, &s->payload_ref);
    }
    count(t, j, true);
    RB_INSERT(job_ends, &t->ends, j);
    HASH_ADD(hh, t->jobs, id, sizeof j->id, j);
    t->sum += job_sum(j);
    job_file(t, j, now_ms, false);
    return j;
}

void job_free(struct job_table *t, struct job *j)
{
    job_changed(t, j, JOB_GONE);
    CHECK(j->running == nullptr);
    CHECK(j->waiters == nullptr);
    struct arena a = {};
    struct state_job s;
    jobs_content(t, j, &a, &s);
    jobs_payload_unref(t, j->function->space, &s.payload_ref);
    jobs_payload_unref(t, j->function->space, &s.output_ref);
    jobs_parts_unref(t, j->function->space, s.payload_parts);
    jobs_parts_unref(t, j->function->space, s.output_parts);
    arena_close(&a);
    t->sum -= job_sum(j);
    job_unfile(t, j);
    RB_REMOVE(job_ends, &t->ends, j);
    count(t, j, false);
    if (j->child != nullptr) {
        job_family_leave(t, j);
    }
    if (j->key != nullptr) {
        HASH_DEL(t->keys, j->key);
        mem_free(j->key);
    }
    if (j->marker) {
        job_marker_remove(t, j);
    }
    HASH_DEL(t->jobs, j);
    slot_release(t, j->slot);
    job_usage_tenant_remove(j);
    struct job_function *f = j->function;
    struct job_tenant *n = j->tenant;
    mem_free(j);
    f->jobs--;
    jobs_function_release(t, f);
    if (--n->jobs == 0) {
        HASH_DEL(t->tenants, n);
        mem_free(n);
    }
}

void jobs_clear(struct job_table *t)
{
    struct job *j, *next;
    void (*dropped)(void *, const struct digest *) = t->payload_dropped;
    /* A table that is closed names nothing, but nothing is deleted. */
    t->payload_dropped = nullptr;
    job_uploads_clear(t);
    HASH_ITER(hh, t->jobs, j, next) {
        job_free(t, j);
    }
    t->payload_dropped = dropped;
}

void jobs_close(struct job_table *t)
{
    jobs_clear(t);
    while (t->functions != nullptr) {
        struct job_function *holds = holds_after(t->functions, HOLD_NONE);
        function_free(t, holds != nullptr ? holds : t->functions);
    }
    struct job_schedule *s, *next_schedule;
    HASH_ITER(hh, t->schedules, s, next_schedule) {
        HASH_DEL(t->schedules, s);
        mem_free(s);
    }
    pages_close(t);
    *t = (struct job_table){.changed = t->changed,
                            .waits = t->waits,
                            .payload_dropped = t->payload_dropped,
                            .data = t->data};
}

/* ---- For the leader ---- */

size_t jobs_wake(struct job_table *t, uint64_t now_ms, size_t max)
{
    size_t woken = 0;
    for (; woken < max; woken++) {
        struct job *j = RB_MIN(job_wakes, &t->wakes);
        if (j == nullptr || j->not_before_ms > now_ms) {
            break;
        }
        job_file(t, j, now_ms, false);
    }
    return woken;
}

struct job *jobs_first_end(struct job_table *t)
{
    return RB_MIN(job_ends, &t->ends);
}

uint64_t jobs_next_end(const struct job_table *t)
{
    struct job_ends *ends = (struct job_ends *)(uintptr_t)&t->ends; /* RB_MIN only reads */
    const struct job *j = RB_MIN(job_ends, ends);
    const uint64_t upload_ms = jobs_uploads_next_end(t);
    return j == nullptr || upload_ms < j->end_ms ? upload_ms : j->end_ms;
}

/* The next lane of the ring whose tenant may start one; its turn is counted. */
static struct job_lane *lane_choose(const struct job_function *f, struct job_lane **ring,
                                    uint64_t now_us, const struct job_filter *filter)
{
    const struct job_lane *first = *ring;
    do {
        struct job_lane *l = *ring;
        bool may = (filter == nullptr || filter->passes(filter->data, l->jobs)) &&
                   jobs_tenant_take(l->key.tenant, f, now_us);
        if (may &&
            ++l->served < (l->weight > l->key.tenant->weight ? l->weight : l->key.tenant->weight)) {
            return l;
        }
        l->served = 0; /* Its turn is over, or it cannot use it. */
        if (l->next != nullptr) {
            DL_DELETE(*ring, l);
            DL_APPEND(*ring, l);
        }
        if (may) {
            return l;
        }
    } while (*ring != first);
    return nullptr;
}

struct job *jobs_pick(struct job_table *t, struct job_function *f, uint64_t now_us,
                      const struct job_filter *filter)
{
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0 && f->waiting > 0; priority--) {
        struct job_lane *l = f->lanes[priority] == nullptr
                                 ? nullptr
                                 : lane_choose(f, &f->lanes[priority], now_us, filter);
        if (l != nullptr) {
            struct job *j = l->jobs;
            jobs_take(t, j);
            return j;
        }
    }
    return nullptr;
}

void jobs_take(struct job_table *t, struct job *j)
{
    CHECK(!j->busy);
    CHECK(j->state == INVOCATION_QUEUED);
    job_unfile(t, j);
    j->busy = true;
}

void jobs_unbusy(struct job_table *t, struct job *j, uint64_t now_ms, bool first)
{
    j->busy = j->parked = false;
    job_file(t, j, now_ms, first);
}

/* ---- Invariants ---- */

void jobs_check(const struct job_table *t)
{
    uint64_t sum = 0, waiting = 0, queued = 0, in_lanes = 0, bytes = 0, listed = 0;
    for (const struct job *j = t->jobs; j != nullptr; j = j->hh.next) {
        sum += job_sum(j);
        bytes += slot_frame(t, j->slot)->size;
        queued += j->state == INVOCATION_QUEUED;
        in_lanes += j->lane != nullptr;
        listed++;
        CHECK_IMPLIES(j->state != INVOCATION_QUEUED, j->lane == nullptr && !j->delayed);
        CHECK_IMPLIES(j->busy, j->lane == nullptr && !j->delayed);
        CHECK_IMPLIES(j->state == INVOCATION_QUEUED && !j->busy, j->delayed || j->lane != nullptr);
        CHECK_IMPLIES(j->running != nullptr, j->busy);
    }
    for (const struct job_function *f = t->functions; f != nullptr; f = jobs_function_next(f)) {
        waiting += f->waiting;
        queued -= f->queued;
        for (int list = 0; list < JOB_LISTS; list++) {
            for (const struct job *j = f->lists[list]; j != nullptr; j = j->list_next) {
                CHECK(list_of(j) == &f->lists[list]);
                listed--;
            }
        }
    }
    CHECK(sum == t->sum);
    CHECK(bytes == t->bytes);
    CHECK(queued == 0);
    CHECK(listed == 0);
    CHECK(waiting == in_lanes);
    jobs_usage_check(t);
}
