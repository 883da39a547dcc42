/* The action application.delete: one command_function_delete for all of the application's
 * functions, which deletes all or none. The secrets that the application has stored for itself
 * follow.
 *
 * Before version 22, each function takes a command, and a spawn between two commands can leave a
 * part of the application. The request can then be repeated. */
#include "proto/stored_versions.h"
#include "scheduler/core/access/access_rows.h"
#include "scheduler/core/access/audit.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/applications.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/model/submit.h"

#include <stdio.h>
#include <string.h>

/* It lives until the last of its proposals has ended. */
struct deletion {
    struct core *core;
    uint64_t peer, request, index;
    struct name application;
    char by[SECRET_BY_BYTES];
    bool secrets_are_due;
    size_t functions, per_command, deleted, secrets_deleted;
    size_t open;           /* proposals, and one more while they are being made */
    struct status failure; /* the first */
    struct errmsg why;
};

static void secrets_propose(struct deletion *d);

static const char *plural(size_t count)
{
    return count == 1 ? "" : "s";
}

static void deletion_answer(const struct deletion *d)
{
    char text[ERRMSG_BYTES_MAX];
    if (status_is_ok(d->failure) && d->secrets_deleted > 0) {
        (void)snprintf(text, sizeof text, "%zu function%s and %zu secret%s", d->functions,
                       plural(d->functions), d->secrets_deleted, plural(d->secrets_deleted));
    } else if (status_is_ok(d->failure)) {
        (void)snprintf(text, sizeof text, "%zu function%s", d->functions, plural(d->functions));
    } else if (d->failure.code == STATUS_UNKNOWN) {
        (void)snprintf(text, sizeof text, "%.300s", d->why.text);
    } else if (d->deleted == 0) {
        (void)snprintf(text, sizeof text, "nothing is deleted: %.300s", d->why.text);
    } else {
        (void)snprintf(text, sizeof text, "%zu of %zu functions are deleted: %.300s", d->deleted,
                       d->functions, d->why.text);
    }
    pending_reply_send(pending_reply_new(d->core, d->peer, d->request), d->failure, text, d->index);
}

static void deletion_release(struct deletion *d)
{
    if (d->open == 1 && d->secrets_are_due && status_is_ok(d->failure)) {
        d->secrets_are_due = false;
        secrets_propose(d);
    }
    if (--d->open == 0) {
        deletion_answer(d);
        mem_free(d);
    }
}

static void on_deleted(void *data, struct status s, const char *message, uint64_t index)
{
    struct deletion *d = data;
    d->index = index > d->index ? index : d->index;
    if (status_is_ok(s) || (s.code == STATUS_NOT_FOUND && d->per_command == 1)) {
        d->deleted += d->per_command;
    } else if (status_is_ok(d->failure)) {
        d->failure = status_fail(&d->why, s.code, "%s", message);
    }
    deletion_release(d);
}

/* A secret that cannot be deleted stays, and the answer does not count it. */
static void on_secret_deleted(void *data, struct status s, const char *, uint64_t index)
{
    struct deletion *d = data;
    d->index = index > d->index ? index : d->index;
    d->secrets_deleted += status_is_ok(s);
    deletion_release(d);
}

static void secrets_propose(struct deletion *d)
{
    struct core *c = d->core;
    const struct core_time now = c->gate.now;
    in_use_secrets_mark(c);
    /* A proposal may change the state, so the names are copied first. */
    const struct secret *all = c->catalog.secrets.secrets;
    struct name *names = mem_must(mem_zalloc(HASH_COUNT(all) + 1, sizeof *names));
    size_t count = 0;
    for (const struct secret *s = all; s != nullptr; s = s->hh.next) {
        if (!s->in_use && application_owns_secret(d->application.text, s)) {
            memcpy(names[count++].text, s->name, sizeof s->name);
        }
    }
    for (size_t k = 0; k < count; k++) {
        const struct command cmd = {.type = COMMAND_SECRET_DELETE,
                                    .by = d->by,
                                    .command_secret_delete.name = names[k].text};
        d->open++;
        core_submit(c, now, &cmd, on_secret_deleted, d);
    }
    mem_free(names);
}

/* The secrets of a run end with its lease. */
static bool may_delete_secrets(const struct core *c, const struct application *application)
{
    const struct access_scope named = access_scope_of(application->id.name.text);
    const struct access_scope space = access_scope_namespace(&named);
    return application->id.kind == APPLICATION_DEPLOYED && gate_may(c, MAY(SECRET_WRITE), &space);
}

static struct status deletion_check(const struct core *c, const struct application *application,
                                    struct errmsg *msg)
{
    for (size_t k = 0; k < application->count; k++) {
        const struct access_scope scope = access_scope_of(application->functions[k]->name);
        if (!gate_may(c, MAY(FUNCTION_DEPLOY), &scope)) {
            return status_fail(msg, STATUS_DENIED,
                               "deleting the application %s requires function.deploy for each of "
                               "its functions",
                               application->id.name.text);
        }
    }
    /* A run is deleted together with its work. */
    for (size_t k = 0; k < application->count && application->id.kind != APPLICATION_RUN; k++) {
        TRY(status_prefix(msg, catalog_function_idle(&c->catalog, application->functions[k], msg),
                          "nothing is deleted"));
    }
    return status_ok();
}

static void deletion_propose(struct core *c, struct core_time now, struct deletion *d,
                             const struct application *application)
{
    /* A proposal may change the state, so the names are copied first. */
    struct name *names = mem_must(mem_zalloc(application->count, sizeof *names));
    struct text *texts = mem_must(mem_zalloc(application->count, sizeof *texts));
    for (size_t k = 0; k < application->count; k++) {
        memcpy(names[k].text, application->functions[k]->name, sizeof names[k].text);
        texts[k].text = names[k].text;
    }
    const struct name lease = application->functions[0]->lease;
    d->per_command = catalog_cluster_version(&c->catalog) >= VERSION_22 ? application->count : 1;
    for (size_t k = 0; k < application->count; k += d->per_command) {
        const struct command cmd = {
            .type = COMMAND_FUNCTION_DELETE,
            .by = d->by,
            .command_function_delete = {.name = names[k].text,
                                        .lease = lease.text,
                                        .others = texts + k + 1,
                                        .others_count = d->per_command - 1}};
        d->open++;
        core_submit(c, now, &cmd, on_deleted, d);
    }
    mem_free(texts);
    mem_free(names);
}

void application_deletion_begin(struct core *c, struct core_time now, uint64_t peer,
                                const struct message *m)
{
    const struct peer *from = peer_find(c, peer);
    if (from == nullptr) {
        return;
    }
    struct arena a = {};
    struct errmsg msg = {.text = ""};
    const struct application application = application_find(&c->catalog, m->admin.name, &a);
    const struct status s = application.count == 0 ? application_unknown(m->admin.name, &msg)
                                                   : deletion_check(c, &application, &msg);
    if (status_is_ok(s)) {
        struct deletion *d = mem_must(mem_zalloc(1, sizeof *d));
        *d = (struct deletion){.core = c,
                               .peer = peer,
                               .request = m->request,
                               .application = application.id.name,
                               .secrets_are_due = may_delete_secrets(c, &application),
                               .functions = application.count,
                               .open = 1,
                               .failure = status_ok()};
        (void)snprintf(d->by, sizeof d->by, "%s", from->by);
        deletion_propose(c, now, d, &application);
        deletion_release(d);
    } else {
        audit_count(c, from->by, m->admin.action, m->admin.name, s.code);
        send_reply(c, peer, m->request, s.code, msg.text);
    }
    arena_close(&a);
}
