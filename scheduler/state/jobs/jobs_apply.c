/* The commands on jobs. Everything here is deterministic: it reads the command, its time, the
 * function's specification and the replicated part of the table, nothing else. */
#include "proto/hold_ends.h"
#include "scheduler/state/jobs/jobs_internal.h"

#include "common/store/digest.h"
#include "common/trace_context.h"
#include "proto/stored_versions.h"
#include "scheduler/state/jobs/jobs_family.h"
#include "scheduler/state/jobs/jobs_uploads.h"
#include "scheduler/state/values/attempt_records.h"

#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* ---- How long they stay ---- */

static bool has_sweep(const struct job_table *t)
{
    return t->cluster_version >= VERSION_5;
}

/* For how long a job's end can be read, at the least. */
static uint64_t last_ms(const struct job_table *t)
{
    return has_sweep(t) ? jobs_retention(t).end_ms : SPAWN_END_MS;
}

/* By the limit of its spawn or by today's, whichever is shorter; 0: it has none. */
static uint64_t gone_ms(const struct job_table *t, const struct state_job *s)
{
    uint64_t today_ms = jobs_gone_ms(t, s->created_ms);
    return has_sweep(t) && (s->gone_ms == 0 || today_ms < s->gone_ms) ? today_ms : s->gone_ms;
}

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms)
{
    return a_ms < b_ms ? a_ms : b_ms;
}

/* ---- Spawning ---- */

static struct status marker_spawn(struct job_table *t, uint64_t index, uint64_t time_ms,
                                  const struct command_spawn *s, struct errmsg *msg)
{
    if (t->markers_count == JOB_MARKERS_MAX || id_is_zero(s->invocation) ||
        jobs_find(t, s->invocation) != nullptr || s->payload.size >= MARKER_TEXT_BYTES) {
        return status_fail(msg, STATUS_LIMIT, "the tracer record cannot be stored");
    }
    const struct state_job job = {.invocation = s->invocation,
                                  .function = JOB_MARKER_NAME,
                                  .tenant = JOB_MARKER_NAME,
                                  .key = "",
                                  .payload = s->payload,
                                  .payload_ref = s->payload_ref,
                                  .payload_bytes = s->payload_bytes,
                                  .priority = SPAWN_PRIORITY_DEFAULT,
                                  .ttl_ms = s->ttl_ms,
                                  .index = index,
                                  .created_ms = time_ms,
                                  .state = INVOCATION_DONE,
                                  .ended_ms = time_ms,
                                  .expires_ms = jobs_gone_ms(t, time_ms),
                                  .gone_ms = jobs_gone_ms(t, time_ms)};
    slot_put(t, job_new(t, &job, time_ms), &job);
    return status_ok();
}

struct status jobs_queue_check(const struct job_table *t, const char *function,
                               const struct function_spec *spec, struct errmsg *msg)
{
    const struct job_function *f = jobs_function_find(t, function);
    if (f != nullptr && spec->durable_queue_max > 0 && f->queued >= spec->durable_queue_max) {
        return status_fail(msg, STATUS_LIMIT,
                           "%" PRIu64 " invocations of %s are queued, as many as limits.queue "
                           "allows; try again",
                           f->queued, f->name);
    }
    return status_ok();
}

struct status jobs_holds_check(const struct job_table *t, const char *function,
                               const struct function_spec *spec, struct errmsg *msg)
{
    const uint64_t count = jobs_holds_queued(jobs_function_find(t, function));
    if (count >= (spec->sandbox_max != 0 ? spec->sandbox_max : HOLD_MAX_DEFAULT)) {
        return status_fail(msg, STATUS_LIMIT,
                           "%s has %" PRIu64 " sandboxes and shells, as many as sandbox.max "
                           "allows; see skep invocation list %s",
                           function, count, function);
    }
    return status_ok();
}

static struct status spawn_check(const struct job_table *t, const struct command_spawn *s,
                                 const struct function_spec *spec, struct errmsg *msg)
{
    struct name name;
    if (spec == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no function is named %.80s", s->function);
    }
    TRY(qname_parse("function", s->function, strlen(s->function), &name, msg));
    TRY(name_parse("tenant", s->tenant, strlen(s->tenant), &name, msg));
    if (id_is_zero(s->invocation) || jobs_find(t, s->invocation) != nullptr) {
        return status_fail(msg, STATUS_CONFLICT, "the invocation's id is in use");
    }
    if (strlen(s->key) > SPAWN_KEY_BYTES_MAX || s->payload.size > SPAWN_INLINE_BYTES_MAX ||
        s->priority < 1 || s->priority > SPAWN_PRIORITY_MAX ||
        s->trace.size > TRACE_CONTEXT_BYTES_MAX || s->hold >= HOLD_KINDS) {
        return status_fail(msg, STATUS_INVALID, "a spawn command is out of range");
    }
    TRY(jobs_name_check(t, s, msg));
    TRY((s->hold != HOLD_NONE ? jobs_holds_check : jobs_queue_check)(t, s->function, spec, msg));
    if (HASH_COUNT(t->jobs) >= JOBS_MAX || t->bytes >= JOBS_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "the cluster has reached its limit of durable invocations (%u); results "
                           "expire after their ttl",
                           HASH_COUNT(t->jobs));
    }
    return status_ok();
}

static struct job *job_of_key(const struct job_table *t, const struct command_spawn *s)
{
    if (s->key[0] == '\0' || strlen(s->key) > SPAWN_KEY_BYTES_MAX ||
        strlen(s->function) > NAME_BYTES_MAX || strlen(s->tenant) > NAME_BYTES_MAX) {
        return nullptr;
    }
    const struct job_key *k = job_key_find(t, s->function, s->tenant, s->key);
    return k == nullptr ? nullptr : k->job;
}

static bool is_ended_hold(const struct job *j)
{
    return j->function->hold != HOLD_NONE && j->state != INVOCATION_QUEUED;
}

struct job *jobs_spawned_before(const struct job_table *t, const struct command_spawn *s)
{
    struct job *j = job_of_key(t, s);
    return j == nullptr || is_ended_hold(j) ? nullptr : j;
}

static struct status key_conflict(const struct command_spawn *s, struct errmsg *msg)
{
    return status_fail(msg, STATUS_CONFLICT, "key %.80s was used for another payload of %s", s->key,
                       s->function);
}

/* With its place in the log. */
struct applied_spawn {
    uint64_t index, time_ms;
    const struct command_spawn *command;
    struct bytes parts;
};

/* A key compares a large input by the digest of its list. */
static struct command_spawn compared(const struct applied_spawn *w)
{
    struct command_spawn s = *w->command;
    if (w->parts.size > 0) {
        /* Out of memory ends the process. */
        CHECK(status_is_ok(digest_of(&w->parts, 1, &s.payload_ref)));
    }
    return s;
}

static bool has_side_of(const struct job *j, const struct command_spawn *s)
{
    return j->child != nullptr && s->lineage_count > 0 &&
           j->child->tag.canary == s->lineage->canary &&
           (!s->lineage->canary || j->child->tag.release == s->lineage->release);
}

/* A dead letter that the spawn repeats keeps its ID, so that it finds its own children again. */
static bool revive(struct job_table *t, const struct applied_spawn *w, const struct job *j,
                   const struct function_spec *spec)
{
    const struct command_spawn input = compared(w);
    return has_side_of(j, w->command) && job_tag_fits(t, &j->key->tag, &input) &&
           status_is_ok(
               jobs_redrive(t, w->time_ms, &(struct command_redrive){j->id}, spec, nullptr));
}

/* A key names a sandbox only while that lives. */
static bool key_is_released(struct job_table *t, const struct applied_spawn *w, const struct job *j,
                            const struct function_spec *spec)
{
    if (j->function->hold != HOLD_NONE) {
        return is_ended_hold(j);
    }
    return id_compare(j->id, w->command->renews) == 0 &&
           (j->state == INVOCATION_DEAD || j->state == INVOCATION_CANCELED) &&
           !revive(t, w, j, spec);
}

static struct status hold_reopen(struct job_table *t, const struct applied_spawn *w, struct job *j,
                                 struct errmsg *msg);

static struct status spawn(struct job_table *t, const struct applied_spawn *w,
                           const struct function_spec *spec, struct errmsg *msg)
{
    const struct command_spawn *s = w->command, input = compared(w);
    const uint64_t time_ms = w->time_ms;
    struct job *before = job_of_key(t, s);
    if (before != nullptr && key_is_released(t, w, before, spec)) {
        TRY(spawn_check(t, s, spec, msg));
        job_free(t, before);
        before = nullptr;
    }
    if (before != nullptr && before->function->hold != s->hold) {
        return status_fail(msg, STATUS_CONFLICT,
                           "key %.80s was used for another kind of invocation of %s", s->key,
                           s->function);
    }
    if (before != nullptr && s->hold != HOLD_NONE) {
        TRY(hold_reopen(t, w, before, msg));
    }
    if (before != nullptr) {
        return job_tag_fits(t, &before->key->tag, &input) ? status_of(STATUS_EXISTS)
                                                          : key_conflict(s, msg);
    }
    if (s->schedule[0] != '\0' &&
        s->schedule_at_ms <= jobs_last_fired(t, s->function, s->schedule)) {
        return status_of(STATUS_EXISTS);
    }
    TRY(spawn_check(t, s, spec, msg));
    uint64_t from_ms = s->not_before_ms > time_ms ? s->not_before_ms : time_ms;
    struct state_job job = {.invocation = s->invocation,
                            .function = s->function,
                            .tenant = s->tenant,
                            .key = s->key,
                            .payload = s->payload,
                            .payload_ref = s->payload_ref,
                            .payload_bytes = s->payload_bytes,
                            .priority = s->priority,
                            .not_before_ms = s->not_before_ms,
                            .deadline_at_ms = s->deadline_at_ms,
                            .ttl_ms = s->ttl_ms,
                            .timeout_ms = s->timeout_ms,
                            .once = s->once,
                            .lineage = s->lineage,
                            .lineage_count = s->lineage_count,
                            .payload_parts = w->parts,
                            .trace = s->trace,
                            .hold = s->hold,
                            .opener = s->opener,
                            .opener_count = s->opener_count,
                            .options = s->options,
                            .options_count = s->options_count,
                            .labels = s->labels,
                            .labels_count = s->labels_count,
                            .index = w->index,
                            .created_ms = time_ms,
                            .patience_ms =
                                s->deadline_at_ms > from_ms ? s->deadline_at_ms - from_ms : 1,
                            .state = INVOCATION_QUEUED};
    if (s->schedule[0] != '\0' && t->cluster_version >= VERSION_20) {
        job.schedule = s->schedule;
        job.scheduled_ms = s->schedule_at_ms / 1000 * 1000;
    }
    if (has_sweep(t)) {
        job.gone_ms = jobs_gone_ms(t, time_ms);
        job.deadline_at_ms = earlier(job.deadline_at_ms, job.gone_ms - last_ms(t));
    }
    /* Without a key nobody reads it. But older logs wrote it all the same, and the sizes of jobs
     * must be the same everywhere: JOBS_BYTES_MAX counts them. */
    struct job_tag tag;
    if (s->key[0] != '\0' || !t->has_secret) {
        tag = job_tag_make(t, &input);
        job_tag_put(&tag, &job);
    }
    struct job *j = job_new(t, &job, time_ms);
    slot_put(t, j, &job);
    if (s->schedule[0] != '\0') {
        jobs_fired(t, s->function, s->schedule, s->schedule_at_ms);
    }
    job_changed(t, j, JOB_QUEUED);
    return status_ok();
}

/* The spawn that took an upload may be repeated, with only the size left to compare. */
static struct status spawn_without_upload(const struct job_table *t, const struct command_spawn *s,
                                          struct errmsg *msg)
{
    const struct job *before = jobs_spawned_before(t, s);
    if (before == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "upload %.64s is not known: a spawn has taken it, or it got no part for "
                           "too long; upload the input again",
                           s->upload);
    }
    struct arena a = {};
    struct state_job first;
    jobs_content(t, before, &a, &first);
    const bool same = first.payload_bytes == s->payload_bytes;
    arena_close(&a);
    return same ? status_of(STATUS_EXISTS) : key_conflict(s, msg);
}

struct status jobs_spawn(struct job_table *t, uint64_t index, uint64_t time_ms,
                         const struct command_spawn *s, const struct function_spec *spec,
                         struct errmsg *msg)
{
    TRY(jobs_secret_take(t, s->input_secret));
    if (job_is_marker(t, s->function)) {
        return marker_spawn(t, index, time_ms, s, msg);
    }
    struct applied_spawn w = {.index = index, .time_ms = time_ms, .command = s};
    if (s->upload == nullptr || s->upload[0] == '\0') {
        return spawn(t, &w, spec, msg);
    }
    struct job_upload *u = jobs_upload_find(
        t, &(struct upload_key){.function = s->function, .tenant = s->tenant, .name = s->upload});
    if (u == nullptr) {
        return spawn_without_upload(t, s, msg);
    }
    w.parts = job_upload_parts(u);
    TRY(part_list_check_whole(w.parts, s->payload_bytes, msg));
    const struct status spawned = spawn(t, &w, spec, msg);
    if (status_is_ok(spawned) || spawned.code == STATUS_EXISTS) {
        job_upload_free(t, u);
    }
    return spawned;
}

/* ---- Changing one ---- */

/* A job whose content is being changed. */
struct job_content_change {
    struct job_table *table;
    struct job *job;
    struct arena arena;
    struct state_job content;
};

static struct job_content_change change_begin(struct job_table *t, struct job *j)
{
    struct job_content_change c = {.table = t, .job = j};
    jobs_content(t, j, &c.arena, &c.content);
    t->sum -= job_sum(j);
    job_unfile(t, j); /* Its times may change: they are its place. */
    return c;
}

static void change_end(struct job_content_change *c, enum invocation_state state, uint64_t end_ms)
{
    struct job *j = c->job;
    j->attempts = c->content.attempts;
    j->crashes = c->content.crashes;
    j->failures = c->content.failures;
    j->not_before_ms = c->content.not_before_ms;
    c->content.state = state;
    job_set(c->table, j, &c->content, end_ms);
    slot_put(c->table, j, &c->content);
    c->table->sum += job_sum(j);
    arena_close(&c->arena);
}

static void drop_input(struct job_content_change *c)
{
    jobs_payload_unref(c->table, c->job->function->space, &c->content.payload_ref);
    jobs_parts_unref(c->table, c->job->function->space, c->content.payload_parts);
    c->content.payload_parts = bytes_of(nullptr, 0);
    c->content.payload = bytes_of(nullptr, 0);
    c->content.payload_ref = (struct digest){};
    c->content.trace = trace_context_parent(c->content.trace); /* Only the trace ID is shown. */
}

/* When an invocation goes that ends now. One that ends late, after an outage or a jump of the
 * clock, can still be read for a while. */
static uint64_t expires_ms(const struct job_table *t, const struct state_job *s, uint64_t time_ms)
{
    uint64_t wanted = time_ms + s->ttl_ms, gone = gone_ms(t, s);
    uint64_t least = time_ms + earlier(s->ttl_ms, last_ms(t));
    return gone == 0 || wanted < gone ? wanted : gone > least ? gone : least;
}

/* Its end. Dead letters keep their input, so that they can be tried again. A hold has no result,
 * and cannot be repeated, so each of its ends counts as a cancellation. */
static void end(struct job_content_change *c, uint64_t time_ms, enum invocation_state state,
                uint32_t code, const char *message)
{
    struct state_job *s = &c->content;
    state = s->hold != HOLD_NONE ? INVOCATION_CANCELED : state;
    if (state != INVOCATION_DEAD) {
        drop_input(c);
    }
    s->code = code;
    s->message = message;
    s->log = state == INVOCATION_DEAD ? s->log : bytes_of(nullptr, 0);
    s->ended_ms = time_ms;
    struct job *j = c->job;
    struct job_table *t = c->table;
    s->expires_ms = expires_ms(t, s, time_ms);
    uint64_t end_ms = s->expires_ms;
    change_end(c, state, end_ms);
    job_uploads_forget(t, j, UINT32_MAX);
    j->busy = false;
    job_changed(t, j, JOB_ENDED);
}

/* ---- Attempts ---- */

/* backoff * factor^(n-1), at most cap: n is how many have failed. */
static uint64_t backoff_ms(const struct function_spec *spec, uint32_t n)
{
    uint64_t cap = spec->retry_cap_ms == 0 ? 60000 : spec->retry_cap_ms;
    uint64_t ms = spec->retry_backoff_ms;
    uint32_t factor = spec->retry_factor_milli < 1000 ? 1000 : spec->retry_factor_milli;
    for (uint32_t i = 1; i < n && ms < cap && factor > 1000; i++) {
        ms = ms * factor / 1000 + 1;
    }
    return ms < cap ? ms : cap;
}

static void again(struct job_content_change *c, uint64_t time_ms, uint64_t wait_ms)
{
    struct state_job *s = &c->content;
    if (time_ms + wait_ms >= s->deadline_at_ms) {
        char text[REASON_TEXT];
        (void)snprintf(text, sizeof text,
                       "the deadline would pass before the next attempt; the last one: %.200s",
                       s->message);
        end(c, time_ms, INVOCATION_DEAD, STATUS_TIMEOUT, text);
        return;
    }
    s->not_before_ms = wait_ms == 0 ? s->not_before_ms : time_ms + wait_ms;
    s->log = bytes_of(nullptr, 0);
    struct job *j = c->job;
    struct job_table *t = c->table;
    change_end(c, INVOCATION_QUEUED, s->deadline_at_ms);
    job_changed(t, j, JOB_QUEUED);
    if (!j->busy) {
        job_file(t, j, time_ms, wait_ms == 0);
    }
}

/* Replaces the job's output by that of the attempt. parts: of a large output. */
static void output_put(struct job_content_change *c, const struct command_finish *f,
                       struct bytes parts)
{
    struct state_job *s = &c->content;
    struct job_table *t = c->table;
    struct job_namespace *space = c->job->function->space;
    jobs_payload_ref(t, space, &f->output_ref, f->output_bytes, false);
    jobs_parts_ref(t, space, parts, false);
    jobs_payload_unref(t, space, &s->output_ref); /* A restored one may have had another. */
    jobs_parts_unref(t, space, s->output_parts);
    s->output_parts = parts;
    s->output = f->output;
    s->output_ref = f->output_ref;
    s->output_bytes = parts.size > 0                   ? f->upload_bytes
                      : digest_is_zero(&f->output_ref) ? f->output.size
                                                       : f->output_bytes;
}

static void output_drop(struct job_content_change *c)
{
    output_put(c, &(struct command_finish){.code = STATUS_OK}, bytes_of(nullptr, 0));
}

static void failed(struct job_content_change *c, uint64_t time_ms, const struct command_finish *f,
                   const struct function_spec *spec)
{
    struct state_job *s = &c->content;
    char text[REASON_TEXT];
    s->code = f->code;
    s->message = f->message;
    job_uploads_forget(c->table, c->job, f->attempt);
    const bool may_repeat = !s->once || (spec != nullptr && spec->retries_max > 0);
    if (f->attempt >= JOB_ATTEMPTS_MAX) {
        (void)snprintf(text, sizeof text, "%u attempts were made or lost; the last one: %.200s",
                       f->attempt, f->message);
        end(c, time_ms, INVOCATION_DEAD, f->code, text);
    } else if (spec == nullptr) {
        end(c, time_ms, INVOCATION_DEAD, STATUS_NOT_FOUND, "the function was deleted");
    } else if (f->code == STATUS_UNKNOWN || (f->canary && may_repeat)) {
        again(c, time_ms, 0); /* Lost with its node, or the canary's failure: not its own. */
    } else if (f->crashed && !may_repeat) {
        s->crashes++;
        end(c, time_ms, INVOCATION_DEAD, f->code, f->message);
    } else if (f->crashed) {
        uint32_t max = spec->poison_max == 0 ? JOB_POISON_DEFAULT : spec->poison_max;
        if (++s->crashes >= max) {
            (void)snprintf(text, sizeof text,
                           "poison: its instance crashed %u times; the last one: %.200s",
                           s->crashes, f->message);
            end(c, time_ms, INVOCATION_DEAD, f->code, text);
        } else {
            again(c, time_ms, backoff_ms(spec, s->crashes));
        }
    } else if (++s->failures > spec->retries_max || f->final) {
        if (c->table->cluster_version >= VERSION_20) {
            output_put(c, f, bytes_of(nullptr, 0));
        }
        end(c, time_ms, INVOCATION_DEAD, f->code, f->message);
    } else {
        again(c, time_ms, backoff_ms(spec, s->failures));
    }
}

bool jobs_failure_may_end(const struct job_table *t, const struct job *j,
                          const struct function_spec *spec, uint64_t time_ms)
{
    enum { COMMIT_MS = 10000 };
    struct arena a = {};
    struct state_job s;
    jobs_content(t, j, &a, &s);
    const bool ends = s.failures >= spec->retries_max || s.attempts + 1 >= JOB_ATTEMPTS_MAX ||
                      time_ms + COMMIT_MS + backoff_ms(spec, s.failures + 1) >= s.deadline_at_ms;
    arena_close(&a);
    return ends;
}

struct status jobs_unknown(struct id128 id, struct errmsg *msg)
{
    char text[ID_STRING_BYTES];
    id_format(id, INVOCATION_PREFIX, text);
    return status_fail(msg, STATUS_NOT_FOUND,
                       "no durable invocation %s is known (results expire after their ttl)", text);
}

static struct status find(struct job_table *t, struct id128 id, struct job **out,
                          struct errmsg *msg)
{
    *out = jobs_find(t, id);
    return *out != nullptr ? status_ok() : jobs_unknown(id, msg);
}

/* Finds the parts of a large output. Without them, as after a backup restore, the attempt counts as
 * lost; with parts that do not add up, as failed. */
static struct bytes output_parts(const struct job_table *t, const struct job *j,
                                 struct command_finish *f)
{
    const struct upload_key key = {.function = j->function->name,
                                   .tenant = "",
                                   .name = "",
                                   .invocation = j->id,
                                   .attempt = f->attempt,
                                   .attempt_term = f->attempt_term};
    const struct bytes parts = job_upload_parts(jobs_upload_find(t, &key));
    if (status_is_ok(part_list_check_whole(parts, f->upload_bytes, nullptr))) {
        return parts;
    }
    f->code = parts.size == 0 ? STATUS_UNKNOWN : STATUS_FAILED;
    f->message = "parts of the output are missing";
    return bytes_of(nullptr, 0);
}

struct status jobs_finish(struct job_table *t, uint64_t time_ms, const struct command_finish *f,
                          const struct function_spec *spec, struct errmsg *msg)
{
    struct command_finish checked = *f;
    f = &checked;
    struct job *j = jobs_find(t, f->invocation);
    bool ended = j == nullptr || j->state != INVOCATION_QUEUED;
    const struct bytes parts = !ended && f->code == STATUS_OK && f->upload_bytes > 0
                                   ? output_parts(t, j, &checked)
                                   : bytes_of(nullptr, 0);
    /* An attempt number below what is known: its failure has been counted, or was given up. An
     * attempt whose parts a later attempt has replaced is given up, too. */
    bool old = !ended && f->code != STATUS_OK && f->attempt != 0 &&
               (f->attempt <= j->attempts || job_uploads_supersede(t, j, f));
    if (ended || old) {
        t->late++;
        return status_fail(msg, STATUS_CONFLICT, "late: the attempt's outcome is already recorded");
    }
    struct job_content_change c = change_begin(t, j);
    struct state_job *s = &c.content;
    if (f->attempt == 0) {
        end(&c, time_ms, INVOCATION_DEAD, f->code, f->message);
        return status_ok();
    }
    s->attempts = f->attempt > s->attempts ? f->attempt : s->attempts;
    s->node = f->node;
    s->run_us = f->run_us;
    struct job_namespace *space = j->function->space;
    const struct share_use bytes = {space->bytes, t->bytes};
    attempt_records_add(s, &c.arena, f, time_ms, spec, bytes);
    if (s->hold != HOLD_NONE) {
        s->hold_end = f->hold_end;
        s->exit_code = f->exit_code;
        if (f->hold_end == HOLD_END_EXIT) {
            output_put(&c, f, bytes_of(nullptr, 0));
            /* Nobody releases this output, and it must not keep results out of the stores. */
            s->release = digest_is_zero(&f->output_ref) ? OUTPUT_KEPT : OUTPUT_EVICTABLE;
        }
        end(&c, time_ms, INVOCATION_CANCELED, f->code != STATUS_OK ? f->code : STATUS_CANCELED,
            f->message);
        return status_ok();
    }
    if (f->code != STATUS_OK) {
        s->log = attempt_records_log(f, spec, bytes);
        failed(&c, time_ms, f, spec);
        return status_ok();
    }
    output_put(&c, f, parts);
    end(&c, time_ms, INVOCATION_DONE, STATUS_OK, "");
    return status_ok();
}

/* ---- The renewal of a hold ---- */

/* The longest timeout that the retention limit leaves. */
static uint64_t life_left_ms(const struct job_table *t, const struct state_job *s, uint64_t time_ms)
{
    const uint64_t gone = gone_ms(t, s);
    return gone > time_ms + last_ms(t) ? gone - time_ms - last_ms(t) : 0;
}

static void hold_renew(struct job_table *t, struct job *j, uint64_t time_ms, uint64_t timeout_ms)
{
    struct job_content_change c = change_begin(t, j);
    struct state_job *s = &c.content;
    s->renewed_ms = time_ms;
    s->timeout_ms = (uint32_t)timeout_ms;
    s->deadline_at_ms = time_ms + earlier(timeout_ms + s->ttl_ms, life_left_ms(t, s, time_ms));
    change_end(&c, INVOCATION_QUEUED, s->deadline_at_ms);
    job_file(t, j, time_ms, true);
}

static const char *subdirectory_of(const struct hold_options *o, size_t count)
{
    return count > 0 && o->subdirectory != nullptr ? o->subdirectory : "";
}

static const char *revision_of(const struct hold_options *o, size_t count)
{
    return count > 0 && o->revision != nullptr ? o->revision : "";
}

/* A repeated key never shortens a hold, since the library in an older revision always sends its
 * default timeout. */
static struct status hold_reopen(struct job_table *t, const struct applied_spawn *w, struct job *j,
                                 struct errmsg *msg)
{
    const struct command_spawn *s = w->command;
    struct arena a = {};
    struct state_job open;
    jobs_content(t, j, &a, &open);
    const char *revision = revision_of(s->options, s->options_count);
    const char *differs = nullptr;
    if (strcmp(subdirectory_of(s->options, s->options_count),
               subdirectory_of(open.options, open.options_count)) != 0) {
        differs = "has another subdirectory";
    } else if (revision[0] != '\0' &&
               strcmp(revision, revision_of(open.options, open.options_count)) != 0) {
        differs = "was not created for that revision";
    }
    const uint64_t timeout_ms = earlier(s->timeout_ms, life_left_ms(t, &open, w->time_ms));
    const uint64_t since_ms = open.renewed_ms != 0 ? open.renewed_ms : open.created_ms;
    if (differs == nullptr && s->extends && w->time_ms + timeout_ms > since_ms + open.timeout_ms) {
        hold_renew(t, j, w->time_ms, timeout_ms);
    }
    arena_close(&a);
    return differs == nullptr ? status_ok()
                              : status_fail(msg, STATUS_CONFLICT,
                                            "the sandbox with the key %.80s %s", s->key, differs);
}

struct status jobs_renew(struct job_table *t, uint64_t time_ms, const struct command_hold_renew *r,
                         struct errmsg *msg)
{
    struct job *j;
    TRY(find(t, r->invocation, &j, msg));
    if (j->function->hold == HOLD_NONE) {
        return status_fail(msg, STATUS_INVALID, "the invocation is not a sandbox");
    }
    struct arena a = {};
    struct state_job open;
    struct status s = status_ok();
    jobs_content(t, j, &a, &open);
    if (j->state != INVOCATION_QUEUED) {
        s = status_fail(msg, STATUS_NOT_FOUND, "the sandbox has ended: %.300s", open.message);
    } else if (r->timeout_ms > life_left_ms(t, &open, time_ms)) {
        s = status_fail(msg, STATUS_INVALID,
                        "retention.payloads ends the sandbox in %" PRIu64
                        " s; save it, and start a new one",
                        life_left_ms(t, &open, time_ms) / 1000);
    } else {
        hold_renew(t, j, time_ms, r->timeout_ms);
    }
    arena_close(&a);
    return s;
}

/* ---- What people do ---- */

struct status jobs_cancel(struct job_table *t, uint64_t time_ms,
                          const struct command_invocation_cancel *k, struct errmsg *msg)
{
    struct job *j;
    TRY(find(t, k->invocation, &j, msg));
    if (j->state != INVOCATION_QUEUED) {
        return status_fail(msg, STATUS_CONFLICT, "the invocation has already finished");
    }
    char text[REASON_TEXT];
    (void)snprintf(text, sizeof text, "canceled%s%.200s", k->reason[0] == '\0' ? "" : ": ",
                   k->reason);
    struct job_content_change c = change_begin(t, j);
    if (c.content.hold != HOLD_NONE) {
        c.content.hold_end = k->hold_end;
        c.content.exit_code = k->exit_code;
    }
    end(&c, time_ms, INVOCATION_CANCELED, STATUS_CANCELED, text);
    return status_ok();
}

/* Before version 5 each redrive gave an hour, so that repeated ones kept an input for ever. */
static struct status redrive_until(const struct job_table *t, const struct job *j, uint64_t time_ms,
                                   uint64_t *out, struct errmsg *msg)
{
    struct arena a = {};
    struct state_job s;
    jobs_content(t, j, &a, &s);
    uint64_t gone = gone_ms(t, &s), last = last_ms(t);
    arena_close(&a);
    if (has_sweep(t) && time_ms + last >= gone) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the invocation is past the retention limit (" RETENTION_SETTING
                           "); spawn it again");
    }
    *out = gone == 0                                   ? UINT64_MAX
           : has_sweep(t) || gone > time_ms + 2 * last ? gone - last
                                                       : time_ms + last;
    return status_ok();
}

struct status jobs_redrive(struct job_table *t, uint64_t time_ms, const struct command_redrive *r,
                           const struct function_spec *spec, struct errmsg *msg)
{
    struct job *j;
    TRY(find(t, r->invocation, &j, msg));
    if (j->state != INVOCATION_DEAD) {
        return status_fail(msg, STATUS_CONFLICT, "the invocation is not a dead letter");
    }
    if (spec == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "function %s was deleted", j->function->name);
    }
    uint64_t until_ms = 0;
    TRY(redrive_until(t, j, time_ms, &until_ms, msg));
    struct job_content_change c = change_begin(t, j);
    struct state_job *s = &c.content;
    uint64_t end_ms = time_ms + (s->patience_ms == 0 ? s->ttl_ms : s->patience_ms);
    output_drop(&c);
    s->crashes = 0;
    s->failures = 0;
    s->not_before_ms = time_ms; /* What limits.queue_age counts from. */
    s->deadline_at_ms = earlier(end_ms, until_ms);
    s->redriven_ms = t->cluster_version >= VERSION_19 ? time_ms : 0;
    s->log = bytes_of(nullptr, 0);
    s->ended_ms = 0;
    s->expires_ms = 0;
    uint64_t deadline_ms = s->deadline_at_ms;
    change_end(&c, INVOCATION_QUEUED, deadline_ms);
    job_changed(t, j, JOB_QUEUED);
    job_file(t, j, time_ms, false);
    return status_ok();
}

struct status jobs_purge(struct job_table *t, const struct command_purge *p, struct errmsg *msg)
{
    struct job *j;
    TRY(find(t, p->invocation, &j, msg));
    if (j->state == INVOCATION_QUEUED) {
        return status_fail(msg, STATUS_CONFLICT,
                           "the invocation has not finished; cancel it first");
    }
    job_free(t, j);
    return status_ok();
}

static size_t listed_count(struct bytes ids)
{
    const size_t count = ids.size / sizeof(struct id128);
    return count < JOB_EXPIRE_MAX ? count : JOB_EXPIRE_MAX;
}

static struct job *listed_find(const struct job_table *t, struct bytes ids, size_t at)
{
    uint64_t words[2];
    memcpy(words, ids.data + at * sizeof words, sizeof words);
    return jobs_find(t, (struct id128){be64toh(words[0]), be64toh(words[1])});
}

static void listed_put(uint64_t *words, size_t at, const struct job *j)
{
    words[2 * at] = htobe64(j->id.high);
    words[2 * at + 1] = htobe64(j->id.low);
}

struct bytes jobs_finished_list(const struct job_table *t, const char *space,
                                uint64_t words[2 * JOB_EXPIRE_MAX])
{
    size_t count = 0;
    for (const struct job_function *f = t->functions; f != nullptr; f = jobs_function_next(f)) {
        if (strcmp(f->space->name.text, space) != 0) {
            continue;
        }
        for (size_t list = JOB_LIST_QUEUED + 1; list < JOB_LISTS; list++) {
            for (const struct job *j = f->lists[list]; j != nullptr && count < JOB_EXPIRE_MAX;
                 j = j->list_next, count++) {
                listed_put(words, count, j);
            }
        }
    }
    return bytes_of(words, count * sizeof(struct id128));
}

void jobs_purge_list(struct job_table *t, const char *space, struct bytes ids)
{
    for (size_t i = 0; i < listed_count(ids); i++) {
        struct job *j = listed_find(t, ids, i);
        if (j != nullptr && j->state != INVOCATION_QUEUED &&
            strcmp(j->function->space->name.text, space) == 0) {
            job_free(t, j);
        }
    }
}

/* The function's next entry for holds; NULL: there is none. */
static const struct job_function *holds_next(const struct job_function *f)
{
    const struct job_function *next = jobs_function_next(f);
    return next != nullptr && next->base != nullptr ? next : nullptr;
}

uint64_t jobs_function_count(const struct job_table *t, const char *function)
{
    uint64_t count = 0;
    for (const struct job_function *f = jobs_function_find(t, function); f != nullptr;
         f = holds_next(f)) {
        count += f->jobs;
    }
    return count;
}

/* Each list is taken from its end, so that no waiting job gets the slot of a deleted job. */
struct bytes jobs_function_list(const struct job_table *t, const char *function,
                                uint64_t words[2 * JOB_EXPIRE_MAX])
{
    size_t count = 0;
    for (size_t list = 0; list < JOB_LISTS; list++) {
        for (const struct job_function *f = jobs_function_find(t, function); f != nullptr;
             f = holds_next(f)) {
            const struct job *first = f->lists[list];
            for (const struct job *j = first != nullptr ? first->list_prev : nullptr;
                 j != nullptr && count < JOB_EXPIRE_MAX; j = j != first ? j->list_prev : nullptr) {
                listed_put(words, count++, j);
            }
        }
    }
    return bytes_of(words, count * sizeof(struct id128));
}

static void discard_listed(struct job_table *t, uint64_t time_ms, const char *function,
                           struct bytes ids)
{
    for (size_t i = 0; i < listed_count(ids); i++) {
        struct job *j = listed_find(t, ids, i);
        if (j == nullptr || strcmp(j->function->name, function) != 0) {
            continue;
        }
        if (j->state == INVOCATION_QUEUED) {
            struct job_content_change c = change_begin(t, j);
            end(&c, time_ms, INVOCATION_CANCELED, STATUS_CANCELED,
                "canceled: its temporary function has ended");
        }
        job_free(t, j);
    }
}

/* Replicas order their lists differently, so they choose only when they can take all jobs. */
bool jobs_function_discard(struct job_table *t, uint64_t time_ms, const char *function,
                           struct bytes ids)
{
    uint64_t words[2 * JOB_EXPIRE_MAX];
    discard_listed(t, time_ms, function, ids);
    if (jobs_function_count(t, function) > JOB_EXPIRE_MAX) {
        return false;
    }
    discard_listed(t, time_ms, function, jobs_function_list(t, function, words));
    return true;
}

/* The hold's outcome stays readable, for its exit code. */
static void hold_output_drop(struct job_table *t, struct job *j)
{
    struct job_content_change c = change_begin(t, j);
    c.content.release = OUTPUT_KEPT;
    output_drop(&c);
    change_end(&c, INVOCATION_CANCELED, j->end_ms);
}

struct status jobs_release_output(struct job_table *t, const struct command_release *r,
                                  struct errmsg *msg)
{
    struct job *j;
    TRY(find(t, r->invocation, &j, msg));
    if (j->marker) {
        return jobs_unknown(j->id, msg);
    }
    if (r->forget && j->function->hold == HOLD_NONE) {
        return jobs_purge(t, &(struct command_purge){j->id}, msg);
    }
    if (j->function->hold != HOLD_NONE && j->release == OUTPUT_EVICTABLE) {
        if (!r->lazy) {
            hold_output_drop(t, j);
        }
        return status_ok();
    }
    if (j->state != INVOCATION_DONE) {
        return status_fail(msg, STATUS_CONFLICT, "the invocation has no output: it %s",
                           j->state == INVOCATION_QUEUED ? "has not finished"
                           : j->state == INVOCATION_DEAD ? "is a dead letter"
                                                         : "was canceled");
    }
    enum output_release wanted = r->lazy ? OUTPUT_EVICTABLE : OUTPUT_DELETED;
    if (j->release >= wanted) {
        return status_ok();
    }
    struct job_content_change c = change_begin(t, j);
    c.content.release = wanted;
    if (wanted == OUTPUT_DELETED) {
        output_drop(&c);
    }
    change_end(&c, INVOCATION_DONE, j->end_ms);
    return status_ok();
}

/* By when the job must end or be forgotten, under today's limit. */
static uint64_t end_allowed_ms(const struct job_table *t, const struct job *j)
{
    return jobs_gone_ms(t, j->created_ms) - (j->state == INVOCATION_QUEUED ? last_ms(t) : 0);
}

bool jobs_outlives(const struct job_table *t, const struct job *j, uint64_t now_ms)
{
    return has_sweep(t) && j->end_ms > end_allowed_ms(t, j) && j->end_ms > now_ms + last_ms(t);
}

static void cut(struct job_table *t, struct job *j, uint64_t time_ms)
{
    uint64_t end_ms = end_allowed_ms(t, j);
    struct job_content_change c = change_begin(t, j);
    *(j->state == INVOCATION_QUEUED ? &c.content.deadline_at_ms : &c.content.expires_ms) = end_ms;
    change_end(&c, j->state, end_ms);
    job_file(t, j, time_ms, false);
}

static void cut_all(struct job_table *t, uint64_t time_ms, struct bytes ids)
{
    for (size_t i = 0; i < listed_count(ids); i++) {
        struct job *j = listed_find(t, ids, i);
        if (j != nullptr && jobs_outlives(t, j, time_ms)) {
            cut(t, j, time_ms);
        }
    }
}

struct status jobs_expire(struct job_table *t, uint64_t time_ms, const struct command_expire *e)
{
    cut_all(t, time_ms, e->cut);
    uint32_t max = e->max < JOB_EXPIRE_MAX ? e->max : JOB_EXPIRE_MAX;
    if (max > 0) {
        job_uploads_expire(t, time_ms);
    }
    struct job *j;
    for (uint32_t i = 0; i < max && (j = jobs_first_end(t)) != nullptr && j->end_ms <= time_ms;
         i++) {
        if (j->state != INVOCATION_QUEUED) {
            job_free(t, j);
            continue;
        }
        struct job_content_change c = change_begin(t, j);
        char text[REASON_TEXT];
        (void)snprintf(text, sizeof text, "the deadline passed after %u attempts%s%.200s",
                       c.content.attempts,
                       c.content.message[0] == '\0' ? "" : "; the last one: ", c.content.message);
        end(&c, time_ms, INVOCATION_DEAD, STATUS_TIMEOUT, text);
    }
    return status_ok();
}
