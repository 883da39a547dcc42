#include "scheduler/server/webhooks.h"

#include "common/log.h"
#include "common/mem.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/server/base/offload.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/members/seals.h"
#include "scheduler/server/webhook_request.h"

#include <stdio.h>
#include <string.h>

enum { TESTS_MAX = 4 }; /* in flight */

struct webhook_job {
    struct server *server;
    struct webhook_post post;
    struct webhook_request request;
    uint64_t session, number; /* of the request for a test */
    struct webhook_answer answer;
    struct status status;
    struct errmsg msg;
    struct offload offload;
    struct webhook_job *prev, *next;
};

static void on_work(void *data)
{
    struct webhook_job *job = data;
    job->status = webhook_request_run(&job->request, &job->answer, &job->msg);
}

/* Any service that the leader reaches can be the receiver, so only an administrator sees a body. */
static struct errmsg test_outcome(const struct webhook_job *job)
{
    struct errmsg outcome = job->msg;
    char quote[WEBHOOK_ANSWER_BYTES_MAX + 1];
    webhook_answer_quote(&job->answer, job->request.url, quote);
    if (quote[0] == '\0' || webhook_answer_code(&job->answer, job->request.url)[0] != '\0') {
        return outcome;
    }
    char *end = outcome.text + strlen(outcome.text);
    const size_t left = sizeof outcome.text - strlen(outcome.text);
    if (gate_changes_access(job->server->core, job->session)) {
        (void)snprintf(end, left, ": %s%s", quote, job->answer.is_cut ? " ..." : "");
    } else {
        (void)snprintf(end, left, "; to see its body, you need access.change");
    }
    return outcome;
}

static void job_report(const struct webhook_job *job)
{
    struct server *s = job->server;
    const bool ok = status_is_ok(job->status);
    if (!ok) {
        LOG_WARN("cannot post to a webhook", LOG_STR("webhook", webhook_name(job->post.kind)),
                 LOG_STR("why", job->msg.text));
    }
    webhook_posts_report(s->core, server_now(s), &job->post, ok ? nullptr : job->msg.text);
    if (job->post.test) {
        const struct errmsg outcome = test_outcome(job);
        session_reply_detail(s, job->session, job->number, job->status, outcome.text, 0,
                             bytes_of(nullptr, 0));
    }
}

static void on_done(void *data)
{
    struct webhook_job *job = data;
    struct server *s = job->server;
    if (!s->closing) {
        job_report(job);
    }
    DL_DELETE(s->webhooks.jobs, job);
    mem_wipe(job->request.url, strlen(job->request.url));
    mem_free(job->request.url);
    mem_free(job->request.ca);
    buffer_close(&job->request.body);
    mem_free(job);
    if (s->webhooks.jobs == nullptr && s->webhooks.stopped != nullptr) {
        s->webhooks.stopped(s);
    }
}

static void job_start(struct server *s, const struct webhook_post *post, uint64_t session,
                      uint64_t number)
{
    const struct webhook *w = &core_catalog(s->core)->webhooks.of[post->kind];
    struct webhook_job *job = mem_must(mem_zalloc(1, sizeof *job));
    job->server = s;
    job->post = *post;
    job->request.url = mem_must(mem_strdup(w->url));
    job->request.ca = mem_must(mem_strdup(w->ca));
    job->session = session;
    job->number = number;
    job->status = status_fail(&job->msg, STATUS_FAILED, "the leader lacks memory or threads");
    job->offload = (struct offload){.work = on_work, .done = on_done, .data = job};
    DL_APPEND(s->webhooks.jobs, job);
    if (!status_is_ok(webhook_request_body(post, s->own.cluster.text, &job->request.body)) ||
        !status_is_ok(offload_start(&job->offload, s->loop, &job->msg))) {
        on_done(job);
    }
}

void webhooks_tick(struct server *s)
{
    struct webhook_post post;
    for (enum webhook_kind kind = 0; kind < WEBHOOK_KINDS && !s->stopping; kind++) {
        if (webhook_posts_take(s->core, server_now(s), kind, &post)) {
            job_start(s, &post, 0, 0);
        }
    }
}

void webhooks_stop(struct server *s, void (*next)(struct server *s))
{
    if (s->webhooks.jobs == nullptr) {
        next(s);
        return;
    }
    s->webhooks.stopped = next;
    for (struct webhook_job *job = s->webhooks.jobs; job != nullptr; job = job->next) {
        atomic_store(&job->request.canceled, true);
    }
}

/* ---- Requests ---- */

static struct status test_make(const struct server *s, const char *name, struct webhook_post *out,
                               struct errmsg *msg)
{
    enum webhook_kind kind = WEBHOOK_ALERTS;
    TRY(webhook_parse(name, &kind, msg));
    size_t tests = 0;
    for (const struct webhook_job *job = s->webhooks.jobs; job != nullptr; job = job->next) {
        tests += job->post.test;
    }
    return tests < TESTS_MAX ? webhook_posts_test(s->core, kind, out, msg)
                             : status_fail(msg, STATUS_LIMIT,
                                           "%d tests wait for their answers; try again", TESTS_MAX);
}

void webhooks_test(struct server *s, struct session *from, const struct message *m)
{
    struct webhook_post post;
    struct errmsg msg = {.text = ""};
    const struct status status = test_make(s, m->admin.name, &post, &msg);
    if (status_is_ok(status)) {
        job_start(s, &post, from->handle, m->request);
    } else {
        session_reply(s, from, m->request, status.code, msg.text);
    }
}

/* Without a cluster key, the log would hold the URL in plain text. */
void webhooks_check_set(struct server *s, struct session *from, const struct message *m)
{
    if (seals_keyring(s) == nullptr && core_is_leader(s->core)) {
        session_reply(s, from, m->request, STATUS_UNSUPPORTED,
                      "a webhook's URL needs encryption at rest: skep key create FILE, and name "
                      "that file in seal.cluster_key of every scheduler");
    } else {
        core_receive(s->core, server_now(s), from->handle, m);
    }
}
