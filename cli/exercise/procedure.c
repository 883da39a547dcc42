/* The conductor's side of the procedures: guards, the backup and its keys, and the verdict. */
#include "cli/exercise/procedure.h"

#include "cli/common/backup_source.h"
#include "cli/exercise/inventory.h"
#include "cli/exercise/shadow.h"
#include "cli/exercise/theft.h"
#include "cli/host/recovery_file.h"
#include "common/cleanup.h"
#include "common/dates.h"
#include "common/file.h"
#include "common/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

/* ---- The backup ---- */

struct procedure_source {
    struct backup_file file;
    char *ca;
    int ca_fd, key_fd; /* files in memory, for the shadow */
    const char *key;   /* as --cluster-key takes it; NULL: none */
};

#define SOURCE_NONE {.file = {.fd = -1}, .ca_fd = -1, .key_fd = -1}

static void source_close(struct procedure_source *s)
{
    backup_file_close(&s->file);
    mem_free(s->ca);
    cleanup_close(&s->ca_fd);
    cleanup_close(&s->key_fd);
}

static struct status memory_file(const char *text, int *fd, struct errmsg *msg)
{
    *fd = file_in_memory("skep-shadow", bytes_of(text, strlen(text)));
    return *fd >= 0 && fchmod(*fd, 0600) == 0
               ? status_ok()
               : status_fail(msg, STATUS_IO, "memfd_create: %s", strerror(errno));
}

static struct status keys_read(struct procedure_source *s, struct cli *cli,
                               struct exercise_trial *t, struct errmsg *msg)
{
    const struct options *o = &cli->options;
    TRY(signer_ca_read(cli, &s->ca, msg));
    TRY(memory_file(s->ca, &s->ca_fd, msg));
    s->key = o->cluster_key;
    if (o->recovery_file == nullptr) {
        return status_ok();
    }
    if (o->cluster_key != nullptr || strcmp(o->recovery_file, "-") == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "--recovery-file takes a path, and replaces --cluster-key");
    }
    struct recovery_file recovery;
    TRY(recovery_file_read(o->recovery_file, &recovery, msg));
    struct status status = memory_file(recovery.cluster_key, &s->key_fd, msg);
    recovery_file_close(&recovery);
    s->key = trial_text(t, "file:/proc/self/fd/%d", s->key_fd);
    return status;
}

/* Fetches the backup, and reads its header with the key. Close the source in any case. */
static struct status source_open(struct procedure_source *s, struct cli *cli,
                                 struct exercise_trial *t, struct errmsg *msg)
{
    const char *name = cli->options.file != nullptr ? cli->options.file : "latest";
    TRY(keys_read(s, cli, t, msg));
    if (cli->options.file != nullptr && (access(name, F_OK) == 0 || !backup_is_listed(name))) {
        TRY(backup_file_open(&s->file, name, s->key, msg));
    } else {
        struct target_entry entry;
        struct backup_feed *feed = nullptr;
        if (backup_locate(cli, name, &entry, &feed) != CLI_DONE) {
            return status_fail(msg, STATUS_NOT_FOUND,
                               "cannot fetch the backup %s: see skep backup list, or give --file",
                               name);
        }
        TRY(backup_file_fetch(&s->file, feed, -1, entry.name, s->key, msg));
    }
    if (!s->file.opened) {
        return status_fail(msg, STATUS_DENIED,
                           "the backup is encrypted: give --cluster-key or --recovery-file");
    }
    return strcmp(s->file.header.cluster, t->cluster) == 0
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the backup is of cluster %s, not of %s",
                             s->file.header.cluster, t->cluster);
}

static bool uses_backup(const struct cli *cli, const struct exercise_trial *t)
{
    const struct options *o = &cli->options;
    return t->exercise->procedure == PROCEDURE_RESTORE_BACKUP || o->file != nullptr ||
           o->cluster_key != nullptr || o->recovery_file != nullptr;
}

static struct shadow_order order_of(const struct cli *cli, const char *task,
                                    const struct procedure_source *s)
{
    return (struct shadow_order){.task = task,
                                 .parent = shadow_parent(cli->options.dir),
                                 .files = {s->file.fd, s->ca_fd, s->key_fd},
                                 .cluster_key = s->key_fd >= 0 ? "file:" SHADOW_KEY_PATH : s->key};
}

void procedure_plan(struct cli *cli, struct client *c, struct exercise_trial *t)
{
    static const atomic_bool never;
    if (t->exercise->procedure == PROCEDURE_NODE_STOLEN) {
        theft_plan(c, t);
        return;
    }
    struct errmsg msg = {.text = ""};
    struct procedure_source source = SOURCE_NONE;
    const struct shadow_order check = order_of(cli, SHADOW_CHECK, &source);
    bool ok = status_is_ok(shadow_run(&check, nullptr, nullptr, &never, &msg));
    trial_guard(t, "shadow", "can be isolated",
                ok ? trial_text(t, "in %s", check.parent) : msg.text, ok);
    if (uses_backup(cli, t)) {
        char made[DATE_STRING_BYTES];
        ok = status_is_ok(source_open(&source, cli, t, &msg));
        date_format(source.file.header.time_ms, made);
        trial_guard(t, "backup_file", "opens", ok ? trial_text(t, "made %s", made) : msg.text, ok);
    }
    source_close(&source);
}

/* ---- Running ---- */

struct restore_listener {
    struct exercise_trial *trial;
    uint64_t fetch_ms; /* counts as recovery time */
    struct inventory restored;
};

static void line_take(void *data, enum shadow_line kind, const char *text)
{
    struct restore_listener *l = data;
    const uint64_t number = strtoull(text, nullptr, 10);
    if (kind == SHADOW_EVENT) {
        trial_event(l->trial, "%s", text);
    } else if (kind == SHADOW_ITEM) {
        inventory_add(&l->restored, text);
    } else if (kind == SHADOW_RTO) {
        trial_measured(l->trial, CRITERION_RTO, l->fetch_ms + number);
    } else if (kind == SHADOW_RPO || kind == SHADOW_LOST) {
        trial_measured(l->trial, kind == SHADOW_RPO ? CRITERION_RPO : CRITERION_LOST, number);
    }
}

static struct status live_compare(struct cli *cli, const struct procedure_source *source,
                                  struct restore_listener *l, struct errmsg *msg)
{
    const struct context *context = nullptr;
    struct leader_link live = {.client = nullptr};
    TRY(context_find(cli->contexts, cli->options.context, &context, msg));
    TRY(leader_link_open(&live, context, msg));
    struct status s = inventory_compare(&l->restored, &source->file, &live, l->trial, msg);
    leader_link_close(&live);
    return status_is_ok(s) ? s : status_prefix(msg, s, "compare with the live cluster");
}

static struct status restore_run(struct cli *cli, struct procedure_source *source,
                                 struct restore_listener *l, const atomic_bool *interrupted,
                                 struct errmsg *msg)
{
    struct exercise_trial *t = l->trial;
    const struct backup_file *f = &source->file;
    const uint64_t began_us = trial_now_us(t), gone_ms = t->began_unix_ms + began_us / 1000;
    TRY(source_open(source, cli, t, msg));
    struct status s = backup_file_complete(&source->file, source->ca, msg);
    l->fetch_ms = (trial_now_us(t) - began_us) / 1000;
    s = status_is_ok(s) ? backup_file_rehearse(&source->file, msg) : s;
    if (status_is_ok(s)) {
        s = inventory_add_access(&l->restored, bytes_of(f->state.data, f->state.size), msg);
    }
    if (!status_is_ok(s)) {
        return s.code == STATUS_NOMEM || s.code == STATUS_LIMIT || s.code == STATUS_UNAVAILABLE
                   ? s
                   : status_prefix(msg, status_of(STATUS_FAILED), "the backup is unusable");
    }
    buffer_close(&source->file.state);
    char digest[DIGEST_STRING_BYTES];
    digest_format(&f->digest, digest);
    trial_event(t, "the backup with SHA-256 %s is intact, and signed by %s", digest, f->signer);
    trial_measured(t, CRITERION_RPO, gone_ms > f->header.time_ms ? gone_ms - f->header.time_ms : 0);
    if (f->summary.missing_payloads > 0) {
        trial_note(t, "%" PRIu64 " payloads were lost before the backup was made.",
                   f->summary.missing_payloads);
    }
    const struct shadow_order order = order_of(cli, SHADOW_RESTORE, source);
    TRY(shadow_run(&order, line_take, l, interrupted, msg));
    return live_compare(cli, source, l, msg);
}

static struct status majority_run(struct cli *cli, struct procedure_source *source,
                                  struct restore_listener *l, const atomic_bool *interrupted,
                                  struct errmsg *msg)
{
    if (uses_backup(cli, l->trial)) {
        TRY(source_open(source, cli, l->trial, msg));
        TRY(source->file.header.objects.count > 0
                ? backup_file_complete(&source->file, source->ca, msg)
                : status_ok());
        buffer_close(&source->file.state);
    } else {
        trial_note(l->trial, "The shadow had none of your data. Give --cluster-key or --file to "
                             "rehearse with a backup.");
    }
    trial_note(l->trial, "The survivor was up to date. A survivor that lags loses what it lacks.");
    const struct shadow_order order = order_of(cli, SHADOW_MAJORITY, source);
    return shadow_run(&order, line_take, l, interrupted, msg);
}

static struct status rehearse(struct cli *cli, struct exercise_trial *t,
                              const atomic_bool *interrupted, struct errmsg *msg)
{
    struct procedure_source source = SOURCE_NONE;
    struct restore_listener l = {.trial = t};
    struct status s = t->exercise->procedure == PROCEDURE_RESTORE_BACKUP
                          ? restore_run(cli, &source, &l, interrupted, msg)
                          : majority_run(cli, &source, &l, interrupted, msg);
    trial_note(t, "The RTO is this machine's, up to the first accepted spawn. It leaves out the "
                  "time to notice, to decide, and to provide hosts and agents.");
    inventory_close(&l.restored);
    source_close(&source);
    return s;
}

void procedure_run(struct cli *cli, struct client *c, struct exercise_trial *t,
                   const atomic_bool *interrupted)
{
    struct errmsg msg = {.text = ""};
    struct status s = t->exercise->procedure == PROCEDURE_NODE_STOLEN
                          ? theft_run(c, t, interrupted, &msg)
                          : rehearse(cli, t, interrupted, &msg);
    if (!status_is_ok(s)) {
        trial_decide(t,
                     s.code == STATUS_CANCELED ? VERDICT_ABORTED
                     : s.code == STATUS_FAILED ? VERDICT_FAILED
                                               : VERDICT_NOT_MEASURED,
                     "%s", msg.text);
    }
}
