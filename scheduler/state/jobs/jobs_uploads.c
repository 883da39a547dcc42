#include "scheduler/state/jobs/jobs_uploads.h"

#include "scheduler/state/jobs/jobs_internal.h"
#include "scheduler/state/values/state_hash.h"

#include <stdio.h>
#include <string.h>

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

/* A struct upload_key that can be hashed: all of its other bytes are zeros. */
struct upload_id {
    struct id128 invocation;
    uint64_t attempt, attempt_term;
    char function[NAME_BYTES_MAX + 1], tenant[NAME_BYTES_MAX + 1], name[UPLOAD_NAME_BYTES_MAX + 1];
};

struct job_upload {
    struct upload_id id;
    struct job_function *function;
    uint64_t touched_ms; /* of its last new part */
    struct buffer parts;
    struct job_upload *prev, *next;
    UT_hash_handle hh;
};

struct job_uploads {
    struct job_upload *by_id;
    struct job_upload *inputs, *outputs; /* each by touched_ms */
};

static bool is_input(const struct job_upload *u)
{
    return id_is_zero(u->id.invocation);
}

static struct job_upload **list_of(struct job_table *t, const struct job_upload *u)
{
    return is_input(u) ? &t->uploads->inputs : &t->uploads->outputs;
}

struct status upload_key_check(const struct upload_key *key, struct errmsg *msg)
{
    struct name name;
    TRY(qname_parse("function", key->function, strlen(key->function), &name, msg));
    if (!id_is_zero(key->invocation)) {
        return key->tenant[0] == '\0' && key->name[0] == '\0'
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "the upload of an output has no name");
    }
    TRY(name_parse("tenant", key->tenant, strlen(key->tenant), &name, msg));
    const size_t length = strlen(key->name);
    return length >= 1 && length <= UPLOAD_NAME_BYTES_MAX &&
                   strspn(key->name, NAME_CHARACTERS) == length
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "an upload's name is 1 to %d letters, digits, '-' and '_'",
                             UPLOAD_NAME_BYTES_MAX);
}

static void id_fill(const struct upload_key *key, struct upload_id *out)
{
    memset(out, 0, sizeof *out);
    out->invocation = key->invocation;
    out->attempt = key->attempt;
    out->attempt_term = key->attempt_term;
    (void)snprintf(out->function, sizeof out->function, "%s", key->function);
    (void)snprintf(out->tenant, sizeof out->tenant, "%s", key->tenant);
    (void)snprintf(out->name, sizeof out->name, "%s", key->name);
}

struct job_upload *jobs_upload_find(const struct job_table *t, const struct upload_key *key)
{
    struct job_upload *u = nullptr;
    if (t->uploads != nullptr && status_is_ok(upload_key_check(key, nullptr))) {
        struct upload_id id;
        id_fill(key, &id);
        HASH_FIND(hh, t->uploads->by_id, &id, sizeof id, u);
    }
    return u;
}

struct bytes job_upload_parts(const struct job_upload *u)
{
    return u == nullptr ? bytes_of(nullptr, 0) : bytes_of(u->parts.data, u->parts.size);
}

uint32_t jobs_uploads_count(const struct job_table *t)
{
    return t->uploads == nullptr ? 0 : HASH_COUNT(t->uploads->by_id);
}

/* A new leader repeats the number of an attempt that it has not heard of, so the term decides. */
static bool is_later(const struct job_upload *u, uint64_t attempt_term, uint64_t attempt)
{
    return u->id.attempt_term != attempt_term ? u->id.attempt_term > attempt_term
                                              : u->id.attempt > attempt;
}

/* An invocation has at most one. */
static struct job_upload *output_find(const struct job_table *t, const struct job *j)
{
    struct job_upload *u =
        j != nullptr && j->uploads && t->uploads != nullptr ? t->uploads->outputs : nullptr;
    while (u != nullptr && id_compare(u->id.invocation, j->id) != 0) {
        u = u->next;
    }
    return u;
}

bool job_uploads_supersede(const struct job_table *t, const struct job *j,
                           const struct command_finish *f)
{
    const struct job_upload *u = output_find(t, j);
    return u != nullptr && is_later(u, f->attempt_term, f->attempt);
}

/* ---- Life ---- */

static struct job_upload *upload_new(struct job_table *t, const struct upload_key *key)
{
    if (t->uploads == nullptr) {
        t->uploads = mem_must(mem_zalloc(1, sizeof *t->uploads));
    }
    struct job_upload *u = mem_must(mem_zalloc(1, sizeof *u));
    id_fill(key, &u->id);
    u->function = jobs_function_get(t, key->function, HOLD_NONE);
    u->function->uploads++;
    u->function->space->uploads++;
    HASH_ADD(hh, t->uploads->by_id, id, sizeof u->id, u);
    DL_APPEND(*list_of(t, u), u);
    return u;
}

static void part_add(struct job_table *t, struct job_upload *u, uint32_t number,
                     const struct part_entry *e)
{
    CHECK(status_is_ok(part_list_put(&u->parts, number, e))); /* Out of memory ends the process. */
    jobs_payload_ref(t, u->function->space, &e->digest, e->bytes, is_input(u));
    jobs_payload_find(t, &e->digest)->upload_refs++;
}

void job_upload_free(struct job_table *t, struct job_upload *u)
{
    const struct bytes list = job_upload_parts(u);
    for (uint32_t n = 1; n <= part_list_count(list); n++) {
        const struct part_entry e = part_list_get(list, n);
        if (e.bytes > 0) {
            jobs_payload_find(t, &e.digest)->upload_refs--;
        }
    }
    jobs_parts_unref(t, u->function->space, list);
    DL_DELETE(*list_of(t, u), u);
    HASH_DEL(t->uploads->by_id, u);
    u->function->uploads--;
    u->function->space->uploads--;
    jobs_function_release(t, u->function);
    buffer_close(&u->parts);
    mem_free(u);
    if (t->uploads->by_id == nullptr) {
        mem_free(t->uploads);
        t->uploads = nullptr;
    }
}

struct status jobs_part(struct job_table *t, uint64_t time_ms, const struct command_part *p,
                        const struct function_spec *spec, struct errmsg *msg)
{
    TRY(upload_key_check(p->key, msg));
    struct job_upload *u = jobs_upload_find(t, p->key);
    if (p->drop) {
        if (u != nullptr) {
            job_upload_free(t, u);
        }
        return status_ok();
    }
    if (p->number < 1 || p->number > PART_LIST_ENTRIES_MAX || p->bytes < 1 ||
        p->bytes > PART_BYTES || digest_is_zero(&p->ref)) {
        return status_fail(msg, STATUS_INVALID, "a part is out of range");
    }
    if (spec == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %s", p->key->function);
    }
    struct job *j = jobs_find(t, p->key->invocation);
    if (!id_is_zero(p->key->invocation) && (j == nullptr || j->state != INVOCATION_QUEUED)) {
        return status_fail(msg, STATUS_CONFLICT, "the invocation has already finished");
    }
    const struct part_entry known = part_list_get(job_upload_parts(u), p->number);
    if (known.bytes > 0) {
        return digest_compare(&known.digest, &p->ref) == 0
                   ? status_ok()
                   : status_fail(msg, STATUS_CONFLICT, "part %u was uploaded with other content",
                                 p->number);
    }
    struct job_upload *other = u == nullptr ? output_find(t, j) : nullptr;
    if (other != nullptr && is_later(other, p->key->attempt_term, p->key->attempt)) {
        return status_fail(msg, STATUS_CONFLICT, "a later attempt is uploading its output");
    }
    u = u != nullptr ? u : upload_new(t, p->key);
    part_add(t, u, p->number, &(struct part_entry){p->ref, p->bytes});
    if (other != nullptr) {
        job_upload_free(t, other); /* Only now, so that an equal part stays named. */
    }
    u->touched_ms = time_ms;
    DL_DELETE(*list_of(t, u), u);
    DL_APPEND(*list_of(t, u), u);
    if (j != nullptr) {
        j->uploads = true;
    }
    return status_ok();
}

/* ---- Deleting ---- */

uint64_t jobs_uploads_next_end(const struct job_table *t)
{
    if (t->uploads == nullptr || t->uploads->inputs == nullptr) {
        return UINT64_MAX;
    }
    const uint64_t kept_ms = jobs_retention(t).kept_ms;
    return t->uploads->inputs->touched_ms + (kept_ms < UPLOAD_IDLE_MS ? kept_ms : UPLOAD_IDLE_MS);
}

void job_uploads_expire(struct job_table *t, uint64_t time_ms)
{
    while (t->uploads != nullptr && jobs_uploads_next_end(t) <= time_ms) {
        job_upload_free(t, t->uploads->inputs);
    }
}

void jobs_uploads_forget_function(struct job_table *t, const char *function)
{
    struct job_upload *u, *next;
    if (t->uploads != nullptr) {
        DL_FOREACH_SAFE(t->uploads->inputs, u, next) {
            if (strcmp(u->id.function, function) == 0) {
                job_upload_free(t, u);
            }
        }
    }
}

void job_uploads_forget(struct job_table *t, const struct job *j, uint32_t attempt_max)
{
    struct job_upload *u = output_find(t, j);
    if (u != nullptr && u->id.attempt <= attempt_max) {
        job_upload_free(t, u);
    }
}

void job_uploads_clear(struct job_table *t)
{
    while (t->uploads != nullptr) {
        job_upload_free(t, t->uploads->by_id);
    }
}

/* ---- Snapshots ---- */

static void list_export(const struct job_upload *u, struct upload_key *keys, struct state *out)
{
    for (; u != nullptr; u = u->next) {
        struct upload_key *key = &keys[out->uploads_count];
        *key = (struct upload_key){.function = u->id.function,
                                   .tenant = u->id.tenant,
                                   .name = u->id.name,
                                   .invocation = u->id.invocation,
                                   .attempt = (uint32_t)u->id.attempt,
                                   .attempt_term = u->id.attempt_term};
        out->uploads[out->uploads_count++] = (struct state_upload){
            .key = key, .touched_ms = u->touched_ms, .parts = job_upload_parts(u)};
    }
}

struct status jobs_uploads_export(const struct job_table *t, struct arena *a, struct state *out)
{
    if (t->uploads == nullptr) {
        return status_ok();
    }
    struct upload_key *keys = arena_zalloc(a, jobs_uploads_count(t), sizeof *keys);
    out->uploads = arena_zalloc(a, jobs_uploads_count(t), sizeof *out->uploads);
    if (keys == nullptr || out->uploads == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    list_export(t->uploads->inputs, keys, out);
    list_export(t->uploads->outputs, keys, out);
    return status_ok();
}

struct status jobs_uploads_import(struct job_table *t, const struct state *s, struct errmsg *msg)
{
    for (size_t i = 0; i < s->uploads_count; i++) {
        const struct state_upload *k = &s->uploads[i];
        TRY(part_list_check(k->parts, msg));
        if (!status_is_ok(upload_key_check(k->key, nullptr)) ||
            jobs_upload_find(t, k->key) != nullptr) {
            return status_fail(msg, STATUS_CORRUPT, "an upload is invalid, or is listed twice");
        }
        struct job_upload *u = upload_new(t, k->key);
        u->touched_ms = k->touched_ms;
        for (uint32_t n = 1; n <= part_list_count(k->parts); n++) {
            const struct part_entry e = part_list_get(k->parts, n);
            if (e.bytes > 0) {
                part_add(t, u, n, &e);
            }
        }
    }
    return status_ok();
}

uint64_t jobs_uploads_digest(const struct job_table *t, uint64_t h)
{
    uint64_t sum = 0; /* The hash table's order is not replicated. */
    if (t->uploads == nullptr) {
        return h;
    }
    for (const struct job_upload *u = t->uploads->by_id; u != nullptr; u = u->hh.next) {
        sum += state_hash(state_hash(u->touched_ms, &u->id, sizeof u->id), u->parts.data,
                          u->parts.size);
    }
    return state_hash_word(h, sum);
}
