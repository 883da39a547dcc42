#include "cli/remote/up_restore.h"

#include "cli/common/backup_source.h"
#include "common/cleanup.h"

#include <errno.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>

enum { WORDS_MAX = 20 };

static bool is_bucket(const char *text)
{
    return text != nullptr && strncmp(text, "s3://", strlen("s3://")) == 0;
}

struct status up_restore_check(const struct up *u, struct errmsg *msg)
{
    const struct options *o = &u->cli->options;
    bool bucket = is_bucket(o->backups) || is_bucket(o->restore_from);
    if (!bucket && backup_has_bucket_options(o)) {
        return status_fail(msg, STATUS_INVALID,
                           "a bucket's options need s3://... in --backups or --restore");
    }
    if (o->credentials != nullptr && o->instance_role != 0) {
        return status_fail(msg, STATUS_INVALID, "give --credentials or --instance-role, not both");
    }
    if (bucket && o->instance_role == 0 &&
        (o->credentials == nullptr || access(o->credentials, R_OK) != 0)) {
        return status_fail(msg, STATUS_INVALID,
                           "a bucket needs --credentials with a readable file, or --instance-role");
    }
    if (o->restore_from == nullptr) {
        return o->hold == 0 && o->partial == 0
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "%s needs --restore",
                                 o->hold != 0 ? "--hold" : "--partial");
    }
    if (u->recovery.cluster_key == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "--restore needs the lost cluster's recovery file, and %.200s does not "
                           "exist; give --recovery-file",
                           u->known.recovery_path);
    }
    bool listed = backup_is_listed(o->restore_from);
    if (listed && o->backups == nullptr && u->known.members == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "--restore %.200s needs --backups with the lost cluster's backup target",
                           o->restore_from);
    }
    if (!listed && !is_bucket(o->restore_from) && access(o->restore_from, R_OK) != 0) {
        return status_fail(msg, STATUS_INVALID, "--restore %.200s: %s", o->restore_from,
                           strerror(errno));
    }
    return status_ok();
}

static void lines_say(const char *name, const char *text)
{
    while (text[0] != '\0') {
        const size_t size = strcspn(text, "\n");
        rolling_say(name, "%.*s", (int)size, text);
        text += size + (text[size] == '\n');
    }
}

/* Runs skep backup with the first count words, and the bucket's options if the object is in one. */
static struct status backup_command(struct up *u, const char **words, size_t count,
                                    const char *object, int input, struct errmsg *msg)
{
    const struct options *o = &u->cli->options;
    const char *const bucket[][2] = {{"--credentials", o->credentials},
                                     {"--endpoint", o->endpoint},
                                     {"--endpoint-ca", o->endpoint_ca},
                                     {"--region", o->region}};
    for (size_t i = 0; is_bucket(object) && i < countof(bucket); i++) {
        if (bucket[i][1] != nullptr) {
            words[count++] = bucket[i][0];
            words[count++] = bucket[i][1];
        }
    }
    if (is_bucket(object) && o->instance_role != 0) {
        words[count++] = "--instance-role";
    }
    words[count++] = "--";
    words[count++] = object;
    words[count] = nullptr;
    struct child c = {.pid = 0};
    struct status s = cluster_view_command(u->cli, &c, words, input, msg);
    if (status_is_ok(s)) {
        lines_say(words[1], (const char *)c.text.data);
        /* Warnings. A command that wrote nothing to standard error has its exit code there. */
        lines_say(words[1], strcmp(c.said.text, "exit code 0") != 0 ? c.said.text : "");
    }
    child_close(&c);
    return status_prefix(msg, s, "skep backup %s", words[1]);
}

/* An existing schedule keeps its interval and its number of backups, for which only a cluster file
 * has keys. A bucket's options are applied again, because its key may be new. */
static struct status schedule_set(struct up *u, struct errmsg *msg)
{
    const char *target = u->cli->options.backups, *words[WORDS_MAX] = {"backup", "schedule"};
    struct records schedule = {.rows_count = 0};
    if (target == nullptr) {
        return status_ok();
    }
    const struct status s = cluster_view_ask(&u->view, "backup_schedule", "", &schedule, msg);
    TRY(s.code == STATUS_NOT_FOUND ? status_ok() : s);
    if (schedule.rows_count == 0) {
        const char *const own[][2] = {{"--every", u->cli->options.every},
                                      {"--keep", u->cli->options.keep}};
        size_t count = 2;
        for (size_t i = 0; i < 2; i++) {
            words[count] = own[i][0];
            words[count + 1] = own[i][1];
            count += own[i][1] != nullptr ? 2 : 0;
        }
        return backup_command(u, words, count, target, -1, msg);
    }
    const struct record *old = &schedule.rows[0];
    if (record_is(old, "to", target) && record_is(old, "active", "true") && !is_bucket(target)) {
        return status_ok();
    }
    return backup_command(u, words, 2, target, -1, msg);
}

static struct status restore(struct up *u, struct errmsg *msg)
{
    const struct options *o = &u->cli->options;
    struct records functions = {.rows_count = 0};
    struct status s = cluster_view_ask(&u->view, "functions", "", &functions, msg);
    if (s.code == STATUS_LIMIT || functions.rows_count > 0) {
        rolling_say("restore", "skipped: the cluster has functions already");
        return status_ok();
    }
    TRY(s);
    /* The key reaches the command as a file in memory, which must be private like any key file. */
    AUTO_CLOSE int key = -1;
    TRY(child_input(bytes_of(u->recovery.cluster_key, strlen(u->recovery.cluster_key)), &key, msg));
    (void)fchmod(key, 0600);
    const char *words[WORDS_MAX] = {"backup", "restore", "--yes", "--cluster-key",
                                    "file:/dev/stdin"};
    size_t count = 5;
    if (o->hold != 0) {
        words[count++] = "--hold";
    }
    if (o->partial != 0) {
        words[count++] = "--partial";
    }
    return backup_command(u, words, count, o->restore_from, key, msg);
}

/* A target that cannot be written must not prevent the recovery. */
struct status up_restore_run(struct up *u, struct errmsg *msg)
{
    const char *from = u->cli->options.restore_from;
    struct errmsg why = {.text = ""};
    const struct status scheduled = schedule_set(u, &why);
    if (from != nullptr && !status_is_ok(scheduled) && backup_is_listed(from)) {
        return status_fail(
            msg, scheduled.code,
            "%.380s; to restore without a schedule, give --restore the backup's file "
            "or s3:// address",
            why.text);
    }
    TRY(from != nullptr ? restore(u, msg) : status_ok());
    return status_is_ok(scheduled) ? scheduled : status_fail(msg, scheduled.code, "%s", why.text);
}
