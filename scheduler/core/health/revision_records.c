#include "scheduler/core/health/revision_records.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/core/model/submit.h"

#include <string.h>

enum {
    RECORDS_PENDING_MAX = 64, /* after a migration, every function may have a record to commit */
    AGAIN_US = 1000000,
};

/* ---- Observations ---- */

/* r is in the history of k, so a note is free or belongs to a dropped revision. */
static struct revision_note *note_get(struct function_state *f, const struct catalog_function *k,
                                      const struct catalog_revision *r)
{
    struct revision_note *notes = f->records.notes;
    const struct revision_note *found = revision_note_find(f, &r->id);
    if (found != nullptr) {
        return &notes[found - notes];
    }
    size_t n = 0;
    while (n < CATALOG_REVISIONS_MAX - 1 && catalog_revision_find(k, &notes[n].id) != nullptr) {
        n++;
    }
    notes[n] = (struct revision_note){.id = r->id};
    return &notes[n];
}

static void note_rolled_back(struct function_state *f, const struct catalog_function *k)
{
    for (const struct catalog_revision *r = f->current; r != nullptr; r = r->next) {
        note_get(f, k, r)->rolled_back = r != f->current;
    }
}

void revision_records_begin(const struct core *c, struct function_state *f)
{
    f->records = (struct revision_records){.due = false};
    note_rolled_back(f, catalog_function_find(&c->catalog, f->name));
}

void revision_records_changed(const struct core *c, struct function_state *f)
{
    if (f->current == nullptr) {
        revision_records_begin(c, f); /* Another function may get the name. */
        return;
    }
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    note_rolled_back(f, k);
    if (f->current->index == c->catalog.index) {
        note_get(f, k, f->current)->proof = PROOF_UNTRIED;
    }
}

void revision_records_prove(struct core *c, struct function_state *f, const struct digest *revision,
                            enum revision_proof proof)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct catalog_revision *r = k == nullptr ? nullptr : catalog_revision_find(k, revision);
    if (r != nullptr && f->hold == HOLD_NONE && proof > revision_proof(f, r)) {
        note_get(f, k, r)->proof = proof;
        revision_records_due(c, f);
    }
}

/* ---- Committing ---- */

void revision_records_due(struct core *c, struct function_state *f)
{
    if (c->leader) {
        f->records.due = true;
        rounds_hasten(c);
        function_wake(c, f);
    }
}

struct record_sent {
    struct core *core;
    char function[NAME_BYTES_MAX + 1];
};

static void on_recorded(void *data, struct status s, const char *, uint64_t)
{
    struct record_sent *sent = data;
    struct core *c = sent->core;
    struct function_state *f = function_state_find(c, sent->function);
    c->records_pending--;
    if (f != nullptr) {
        f->records.pending = false;
        f->records.again_us = status_is_ok(s) ? 0 : c->applying.mono_us + AGAIN_US;
    }
    mem_free(sent);
}

/* False: the replicated record lacks nothing. */
static bool record_next(const struct function_state *f, const struct catalog_function *k,
                        struct command_revision_record *out)
{
    const struct catalog_revision *r = k->revisions;
    while (r != nullptr && revision_proof(f, r) == r->proof) {
        r = r->next;
    }
    const struct catalog_revision *about = r != nullptr ? r : f->current;
    *out = (struct command_revision_record){.name = f->name,
                                            .revision = about->id,
                                            .proof = revision_proof(f, about),
                                            .finished_order = rollout_finished_order(f),
                                            .restart_finished_ms = f->restart.finished_ms};
    return r != nullptr || out->finished_order > k->finished_order ||
           out->restart_finished_ms > k->restart_finished_ms;
}

void revision_records_tick(struct core *c, struct core_time now, struct function_state *f)
{
    struct revision_records *own = &f->records;
    if (!own->due || own->pending || now.mono_us < own->again_us ||
        c->records_pending >= RECORDS_PENDING_MAX) {
        return;
    }
    struct command cmd = {.type = COMMAND_REVISION_RECORD, .by = "scheduler"};
    own->due = f->current != nullptr && record_next(f, catalog_function_find(&c->catalog, f->name),
                                                    &cmd.command_revision_record);
    if (own->due) {
        struct record_sent *sent = mem_must(mem_zalloc(1, sizeof *sent));
        sent->core = c;
        memcpy(sent->function, f->name, sizeof sent->function);
        own->pending = true;
        c->records_pending++;
        core_submit_end(c, now, &cmd, on_recorded, sent);
    }
}
