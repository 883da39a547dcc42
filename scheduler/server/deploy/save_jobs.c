#include "scheduler/server/deploy/save_jobs.h"

#include "common/mem.h"
#include "proto/saves.h"
#include "scheduler/core/invocations/save_plan.h"
#include "scheduler/server/deploy/chunk_service.h"
#include "scheduler/server/deploy/open_uploads.h"

#include <stdio.h>
#include <string.h>

enum { ORDER_EVERY_MS = 500, TRIES_MAX = 4 };

/* WAITING -> ORDERED -> COMMITTING -> ENDED. A passing failure leads back to WAITING. */
enum save_job_state { SAVE_JOB_WAITING, SAVE_JOB_ORDERED, SAVE_JOB_COMMITTING, SAVE_JOB_ENDED };

struct save_job {
    enum save_job_state state;
    struct save_plan plan;
    char by[2 * NAME_BYTES_MAX];
    uint64_t client, request; /* of the request that waits; request is 0 if none does */
    uint64_t answer_ms;       /* when that request is answered at the latest */
    uint64_t agent, order_ms;
    unsigned tries;
    struct status result;
    struct errmsg text; /* the image's pin, or the error */
    struct save_job *prev, *next;
};

static uint64_t now_ms(const struct server *s)
{
    return server_now(s).mono_us / 1000;
}

static bool is_running(const struct save_job *job)
{
    return job->state == SAVE_JOB_ORDERED || job->state == SAVE_JOB_COMMITTING;
}

/* Running jobs come first in the list, so that counting them does not visit the waiting ones. */
static void state_set(struct server *s, struct save_job *job, enum save_job_state state)
{
    job->state = state;
    DL_DELETE(s->saves, job);
    if (is_running(job)) {
        DL_PREPEND(s->saves, job);
    } else {
        DL_APPEND(s->saves, job);
    }
}

static struct save_job *job_find(const struct server *s, uint64_t upload, enum save_job_state state)
{
    struct save_job *job = s->saves;
    while (job != nullptr && (job->plan.order.upload != upload || job->state != state)) {
        job = job->next;
    }
    return job;
}

static void job_free(struct server *s, struct save_job *job)
{
    DL_DELETE(s->saves, job);
    arena_close(&job->plan.arena);
    mem_free(job);
}

static void answer(struct server *s, struct save_job *job)
{
    const char *text = job->text.text;
    const bool good = status_is_ok(job->result);
    session_reply_detail(s, job->client, job->request, job->result, good ? "" : text, 0,
                         bytes_of(text, good ? strlen(text) : 0));
    job->request = 0;
}

static void order_send(struct server *s, struct save_job *job)
{
    struct session *agent = session_find(s, job->agent);
    job->order_ms = now_ms(s) + ORDER_EVERY_MS;
    if (agent != nullptr) {
        session_send(s, agent,
                     &(struct message){.type = MESSAGE_SAVE_ORDER,
                                       .term = replica_status(s->replica).term,
                                       .save_order = job->plan.order});
    }
}

static void job_end(struct server *s, struct save_job *job, struct status result, const char *text)
{
    open_uploads_end(s, job->agent, job->plan.order.upload, status_is_ok(result));
    state_set(s, job, SAVE_JOB_ENDED);
    job->result = result;
    (void)snprintf(job->text.text, sizeof job->text.text, "%s",
                   text[0] != '\0' ? text : status_text(result.code));
    answer(s, job);
}

/* Clients repeat a request after these codes, so they must not be a final result. */
static void job_fail(struct server *s, struct save_job *job, enum status_code code,
                     const char *text)
{
    const bool passes =
        code == STATUS_UNAVAILABLE || code == STATUS_UNKNOWN || code == STATUS_NOT_LEADER;
    if (passes && ++job->tries < TRIES_MAX) {
        state_set(s, job, SAVE_JOB_WAITING);
        job->plan.order.upload = 0;
    } else {
        job_end(s, job, status_of(passes ? STATUS_IO : code), text);
    }
}

static bool may_run(const struct server *s, const struct save_job *job)
{
    struct share_use use = {.own = 1, .total = 1};
    for (const struct save_job *other = s->saves; other != nullptr && is_running(other);
         other = other->next) {
        use.own += strcmp(other->plan.image.space, job->plan.image.space) == 0;
        use.total++;
    }
    return share_fits(use, SAVE_JOBS_RUNNING_MAX);
}

/* May free the job. */
static void job_step(struct server *s, struct save_job *job)
{
    uint64_t agent = 0;
    const bool leads = core_is_leader(s->core);
    const bool lives = leads && (save_plan_agent(s->core, &job->plan, &agent) ||
                                 job->state == SAVE_JOB_COMMITTING);
    if (!lives || now_ms(s) > job->answer_ms + SAVE_ABANDONED_MS) {
        job_end(s, job, status_of(leads ? STATUS_NOT_FOUND : STATUS_NOT_LEADER),
                leads ? "the sandbox has ended before it was saved" : "");
        job_free(s, job);
        return;
    }
    job->agent = agent != 0 ? agent : job->agent;
    if (job->state == SAVE_JOB_WAITING && may_run(s, job)) {
        state_set(s, job, SAVE_JOB_ORDERED);
        job->plan.order.upload = core_env_random(s) | 1;
        job->order_ms = 0;
    }
    /* Each order also keeps the hold from being idle. */
    if (job->state != SAVE_JOB_ENDED && now_ms(s) >= job->order_ms) {
        order_send(s, job);
    }
    if (job->state == SAVE_JOB_ENDED || now_ms(s) >= job->answer_ms) {
        answer(s, job);
    }
}

/* Takes the plan's arena if the job is new. */
static struct status job_get(struct server *s, struct save_plan *plan, struct save_job **out,
                             struct errmsg *msg)
{
    struct save_job *job = s->saves;
    while (job != nullptr && id_compare(job->plan.hold, plan->hold) != 0) {
        job = job->next;
    }
    if (job != nullptr && digest_compare(&job->plan.order.id, &plan->order.id) != 0) {
        if (job->state != SAVE_JOB_ENDED) {
            return status_fail(msg, STATUS_UNAVAILABLE,
                               "another save of this sandbox is in progress; try again");
        }
        job_free(s, job);
        job = nullptr;
    }
    if (job == nullptr && (job = mem_zalloc(1, sizeof *job)) != nullptr) {
        job->plan = *plan;
        plan->arena = (struct arena){};
        DL_APPEND(s->saves, job);
    }
    *out = job;
    return status_of(job != nullptr ? STATUS_OK : STATUS_NOMEM);
}

void save_jobs_request(struct server *s, struct session *from, const struct message *m)
{
    struct errmsg msg = {.text = ""};
    struct save_plan plan = {.arena = {}};
    struct save_job *job = nullptr;
    struct status status = core_is_leader(s->core)
                               ? save_plan_make(s->core, from->handle, &m->hold_save, &plan, &msg)
                               : status_of(STATUS_NOT_LEADER);
    status = status_is_ok(status) ? job_get(s, &plan, &job, &msg) : status;
    arena_close(&plan.arena);
    if (job == nullptr) {
        session_reply(s, from, m->request, status.code,
                      msg.text[0] != '\0' ? msg.text : status_text(status.code));
        return;
    }
    const uint32_t wait_ms = m->hold_save.wait_ms;
    answer(s, job);
    session_who(from, job->by);
    job->client = from->handle;
    job->request = m->request;
    job->answer_ms = now_ms(s) + (wait_ms < SAVE_WAIT_MS_MAX ? wait_ms : SAVE_WAIT_MS_MAX);
    job_step(s, job);
}

static struct status report_take(struct server *s, struct session *from, struct save_job *job,
                                 const struct save_report *r, struct errmsg *msg)
{
    if (r->code != STATUS_OK || r->image_count != 1) {
        const enum status_code code =
            r->code != STATUS_OK ? status_from_wire(r->code) : STATUS_INTERNAL;
        return status_fail(msg, code, "node %s cannot save the files: %.400s", from->who.name.text,
                           r->message[0] != '\0' ? r->message : status_text(code));
    }
    struct image_run run;
    struct image_spec image = save_plan_image(&job->plan, r->image, &run);
    const struct save_commit commit = {
        r->upload, job->by, {.spec = &image, .inventory = r->inventory}};
    state_set(s, job, SAVE_JOB_COMMITTING);
    return deploys_begin_save(s, from, &commit, msg);
}

void save_jobs_from_agent(struct server *s, struct session *from, const struct message *m)
{
    const uint64_t upload = m->type == MESSAGE_CHUNK_PUT     ? m->chunk_put.upload
                            : m->type == MESSAGE_CHUNK_QUERY ? m->chunk_query.upload
                                                             : m->save_report.upload;
    struct save_job *job = job_find(s, upload, SAVE_JOB_ORDERED);
    if (job == nullptr || job->agent != from->handle || !core_is_leader(s->core)) {
        session_reply(s, from, m->request, STATUS_DENIED, "the leader has not ordered this upload");
    } else if (m->type == MESSAGE_SAVE_REPORT) {
        struct errmsg msg = {.text = ""};
        const struct status taken = report_take(s, from, job, &m->save_report, &msg);
        if (!status_is_ok(taken)) {
            job_fail(s, job, taken.code, msg.text);
        }
    } else {
        struct message named = *m;
        *(m->type == MESSAGE_CHUNK_PUT ? &named.chunk_put.function : &named.chunk_query.function) =
            job->plan.function.text;
        chunks_receive(s, from, &named);
    }
}

void save_jobs_committed(const struct deploy_job *put, struct status status, const char *text)
{
    struct save_job *job = job_find(put->server, put->save, SAVE_JOB_COMMITTING);
    char ref[CATALOG_IMAGE_REF_BYTES];
    if (job != nullptr && status_is_ok(status)) {
        image_spec_ref(&put->image, ref);
        job_end(put->server, job, status, ref + strlen(put->image.space) + 1);
        save_plan_committed(put->server->core, &job->plan, job->agent, job->text.text);
    } else if (job != nullptr) {
        job_fail(put->server, job, put->incomplete ? STATUS_UNAVAILABLE : status.code, text);
    }
}

void save_jobs_tick(struct server *s)
{
    struct save_job *job, *next;
    DL_FOREACH_SAFE(s->saves, job, next) {
        job_step(s, job);
    }
}

void save_jobs_close(struct server *s)
{
    while (s->saves != nullptr) {
        job_free(s, s->saves);
    }
}
