#include "cli/exercise/rehearsal.h"

#include "cli/dev/dev_process.h"
#include "cli/exercise/inventory.h"
#include "cli/exercise/shadow.h"
#include "cli/exercise/view.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/function/package.h"
#include "proto/probe.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>

enum { SCHEDULERS = 3, SPAWNS = 50, WAIT_MS = 120000, PATH_BYTES = CONFIG_PATH_BYTES_MAX + 1 };

struct rehearsal {
    struct cli *cli;
    const char *directory;
    struct dev dev;
    struct leader_link link;
    struct id128 spawned[SPAWNS];
    uint64_t spawned_ms[SPAWNS];
};

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

/* The failure of something that prepares or observes a rehearsal says nothing about the runbook. */
static struct status aside(struct status s)
{
    return status_is_ok(s) ? s : status_of(STATUS_UNAVAILABLE);
}

static struct status step(struct status s)
{
    return status_is_ok(s) ? s : status_of(STATUS_FAILED);
}

/* ---- Commands ---- */

static void last_line(const char *path, char out[SHADOW_LINE_BYTES_MAX])
{
    AUTO_FILE FILE *f = fopen(path, "re");
    char line[SHADOW_LINE_BYTES_MAX];
    out[0] = '\0';
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        (void)snprintf(out, SHADOW_LINE_BYTES_MAX, "%.*s", (int)strcspn(line, "\n"), line);
    }
}

/* Runs a program of Skep. FAILED with the last line of its output. */
static struct status command(const struct rehearsal *r, const char *const *argv, struct errmsg *msg)
{
    char program[PATH_BYTES], log[PATH_BYTES], line[SHADOW_LINE_BYTES_MAX];
    (void)snprintf(program, sizeof program, "%s/%s", r->dev.bin, argv[0]);
    (void)snprintf(log, sizeof log, "%s/output", r->directory);
    AUTO_CLOSE int output = open(log, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (output < 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%.200s: %s", log, strerror(errno));
    }
    const struct child_options files = {.fds = {-1, output, output}, .count = 3};
    pid_t pid = 0;
    int result = 0;
    if (!status_is_ok(child_spawn(program, argv, &files, &pid, msg))) {
        return status_of(STATUS_UNAVAILABLE);
    }
    if (waitpid(pid, &result, 0) != pid) {
        return status_fail(msg, STATUS_UNAVAILABLE, "%.200s: %s", program, strerror(errno));
    }
    last_line(log, line);
    return result == 0 ? status_ok()
                       : status_fail(msg, STATUS_FAILED, "%s %s %s failed: %.400s", argv[0],
                                     argv[1], argv[2], line);
}

#define COMMAND(r, msg, ...) command(r, (const char *const[]){__VA_ARGS__, nullptr}, msg)

/* The schedulers are orphans of skep dev, and so children of this process. */
static void scheduler_stop(struct daemon *k, int signal_number)
{
    if (k->pid > 1 && kill(k->pid, signal_number) == 0) {
        (void)waitpid(k->pid, nullptr, 0);
    }
    k->pid = 0;
}

/* ---- The cluster ---- */

static struct status environment_set(const struct rehearsal *r, struct errmsg *msg)
{
    char contexts[PATH_BYTES];
    sigset_t none;
    (void)sigemptyset(&none);
    (void)snprintf(contexts, sizeof contexts, "%s/contexts.yaml", r->directory);
    bool set = setenv("SKEP_CONTEXTS", contexts, 1) == 0 &&
               setenv("TMPDIR", r->directory, 1) == 0 &&
               setenv("XDG_STATE_HOME", r->directory, 1) == 0 && unsetenv("SKEP_CONTEXT") == 0 &&
               unsetenv("SKEP_URL") == 0 && unsetenv("NOTIFY_SOCKET") == 0 &&
               sigprocmask(SIG_SETMASK, &none, nullptr) == 0;
    r->cli->options.context = nullptr;
    return set ? status_ok()
               : status_fail(msg, STATUS_UNAVAILABLE, "set the environment: %s", strerror(errno));
}

static struct status cluster_start(struct rehearsal *r, struct errmsg *msg)
{
    char data[PATH_BYTES];
    (void)snprintf(data, sizeof data, "%s/dev", r->directory);
    TRY(environment_set(r, msg));
    TRY(dev_find(&r->dev, data, msg));
    TRY(COMMAND(r, msg, "skep", "dev", "--detach", "--schedulers", "3", "--agents", "0", "--no-web",
                "--data", data));
    TRY(dev_state_read(&r->dev, msg));
    shadow_say(SHADOW_EVENT, "the shadow cluster runs in %s", r->directory);
    return status_ok();
}

static struct status leader_connect(struct rehearsal *r, struct errmsg *msg)
{
    const struct context *context = nullptr;
    leader_link_close(&r->link);
    TRY(contexts_load(&r->cli->contexts, msg));
    TRY(context_find(r->cli->contexts, nullptr, &context, msg));
    return leader_link_open(&r->link, context, msg);
}

static struct status backup_restore(const struct rehearsal *r, struct errmsg *msg)
{
    const struct options *o = &r->cli->options;
    TRY(COMMAND(r, msg, "skep", "backup", "restore", o->file, "--yes", "--hold", "--ca",
                SHADOW_CA_PATH, o->cluster_key != nullptr ? "--cluster-key" : nullptr,
                o->cluster_key));
    shadow_say(SHADOW_EVENT, "skep backup restore --hold succeeded");
    return status_ok();
}

/* Spawns go to the probe, since a restored function may be at a limit of its own. */
static struct status probe_put(struct rehearsal *r, struct errmsg *msg)
{
    char folder[PATH_BYTES];
    struct message answer;
    (void)snprintf(folder, sizeof folder, "%s/../share/skep/probe", r->dev.bin);
    const struct message create = {
        .type = MESSAGE_ADMIN, .admin = {.action = "namespace.create", .name = PROBE_NAMESPACE}};
    struct status s = leader_link_ask(&r->link, &create, WAIT_MS, &answer, msg);
    TRY(s.code == STATUS_EXISTS ? status_ok() : s);
    return COMMAND(r, msg, "skep", "deploy", "--no-trial", folder);
}

/* The same number gives the same invocation for as long as the cluster has it. */
static struct status probe_spawn(struct rehearsal *r, int number, struct id128 *id,
                                 struct errmsg *msg)
{
    char key[PATH_BYTES];
    (void)snprintf(key, sizeof key, "%s-%d", strrchr(r->directory, '/') + 1, number);
    const struct message m = {
        .type = MESSAGE_SPAWN,
        .spawn = {.function = PROBE_FUNCTION, .key = key, .payload = bytes_of(key, strlen(key))}};
    struct message answer;
    struct status s = leader_link_ask(&r->link, &m, WAIT_MS, &answer, msg);
    for (uint64_t until_ms = now_ms() + WAIT_MS; leader_link_may_pass(s) && now_ms() < until_ms;) {
        dev_process_pause();
        s = leader_link_ask(&r->link, &m, WAIT_MS, &answer, msg);
    }
    if (!status_is_ok(s)) {
        return status_prefix(msg, s, "the shadow accepts no spawn");
    }
    *id = answer.spawn_reply.invocation;
    return status_ok();
}

/* ---- restore-backup ---- */

static void item_say(void *, const char *item, const struct record *)
{
    shadow_say(SHADOW_ITEM, "%s", item);
}

static struct status restore_rehearse(struct rehearsal *r, struct errmsg *msg)
{
    struct id128 id;
    const uint64_t began_ms = now_ms();
    TRY(aside(cluster_start(r, msg)));
    TRY(backup_restore(r, msg));
    const uint64_t restored_ms = now_ms();
    TRY(aside(leader_connect(r, msg)));
    TRY(aside(inventory_walk(&r->link, item_say, nullptr, msg)));
    TRY(aside(probe_put(r, msg)));
    const uint64_t counted_ms = now_ms();
    TRY(step(probe_spawn(r, 0, &id, msg)));
    shadow_say(SHADOW_RTO, "%" PRIu64, restored_ms - began_ms + now_ms() - counted_ms);
    shadow_say(SHADOW_EVENT, "the restored cluster accepted a spawn");
    return status_ok();
}

/* ---- majority-lost ---- */

/* Waits until all schedulers vote, have applied what is committed now and have fetched its code.
 * Names a follower. */
static struct status settled_wait(struct rehearsal *r, size_t *follower, struct errmsg *msg)
{
    struct view v = {.term = 0};
    uint64_t commit = 0;
    size_t settled = 0;
    for (uint64_t until_ms = now_ms() + WAIT_MS; settled < SCHEDULERS && now_ms() < until_ms;) {
        dev_process_pause();
        status_ignore(view_read(&v, &r->link, HEALTH_ASK_MS, false, msg));
        commit = commit == 0 && v.health == HEALTH_GOOD ? v.commit : commit;
        settled = 0;
        for (size_t i = 0; i < SCHEDULERS && v.health == HEALTH_GOOD; i++) {
            const char *name = r->dev.daemons[i].name;
            const struct view_scheduler *s = view_scheduler_find(&v, name);
            settled += s != nullptr && s->voter && s->applied >= commit && s->has_code;
            *follower = view_is_leader(&v, name) ? *follower : i;
        }
    }
    struct status s = settled == SCHEDULERS
                          ? status_ok()
                          : status_fail(msg, STATUS_TIMEOUT,
                                        "the shadow did not get three current voters: %s", v.why);
    view_close(&v);
    return s;
}

static struct status disks_lose(struct rehearsal *r, size_t survivor, struct errmsg *msg)
{
    for (size_t i = 1; i < SCHEDULERS; i++) {
        scheduler_stop(&r->dev.daemons[(survivor + i) % SCHEDULERS], SIGKILL);
    }
    for (size_t i = 1; i < SCHEDULERS; i++) {
        char data[PATH_BYTES];
        dev_path(&r->dev, r->dev.daemons[(survivor + i) % SCHEDULERS].name, "data", data);
        TRY(package_remove(data, msg));
        TRY(dev_make_folder(data, msg));
    }
    shadow_say(SHADOW_EVENT, "the leader and a follower lost their disks; %s survives",
               r->dev.daemons[survivor].name);
    if (COMMAND(r, msg, "skep", "cluster", "status").code != STATUS_FAILED) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the shadow was not seen to lose its quorum");
    }
    shadow_say(SHADOW_EVENT, "skep cluster status finds no leader");
    return status_ok();
}

static struct status survivor_recover(struct rehearsal *r, struct daemon *k, struct errmsg *msg)
{
    char config[PATH_BYTES], backup[PATH_BYTES];
    dev_path(&r->dev, k->name, "config.yaml", config);
    dev_path(&r->dev, "stale.skepbackup", "", backup);
    TRY(COMMAND(r, msg, "skep", "backup", "create", backup, "--stale"));
    scheduler_stop(k, SIGTERM);
    TRY(COMMAND(r, msg, "skep", "cluster", "recover", "--config", config));
    TRY(COMMAND(r, msg, "skep", "cluster", "recover", "--config", config, "--yes"));
    shadow_say(SHADOW_EVENT, "skep cluster recover made %s the only member", k->name);
    return aside(dev_process_start(&r->dev, k, msg));
}

static struct status member_add(struct rehearsal *r, struct daemon *k, struct errmsg *msg)
{
    char config[PATH_BYTES], address[32];
    dev_path(&r->dev, k->name, "config.yaml", config);
    (void)snprintf(address, sizeof address, "127.0.0.1:%d", k->port);
    TRY(COMMAND(r, msg, "skep-scheduler", "wipe", "--config", config, "--yes"));
    TRY(aside(dev_process_start(&r->dev, k, msg)));
    TRY(COMMAND(r, msg, "skep", "cluster", "add", k->name, "--address", address));
    shadow_say(SHADOW_EVENT, "%s was wiped, started and added", k->name);
    return status_ok();
}

/* The RPO reaches back to the oldest acknowledged spawn that is gone. */
static struct status spawns_check(struct rehearsal *r, uint64_t lost_ms, struct errmsg *msg)
{
    uint64_t lost = 0, rpo_ms = 0;
    for (int i = SPAWNS - 1; i >= 0; i--) {
        struct id128 id;
        TRY(probe_spawn(r, i, &id, msg));
        if (id_compare(id, r->spawned[i]) != 0) {
            lost++;
            rpo_ms = lost_ms - r->spawned_ms[i];
        }
    }
    shadow_say(SHADOW_EVENT, "%" PRIu64 " of %d acknowledged spawns are lost", lost, SPAWNS);
    shadow_say(SHADOW_LOST, "%" PRIu64, lost);
    shadow_say(SHADOW_RPO, "%" PRIu64, rpo_ms);
    return status_ok();
}

static struct status majority_prepare(struct rehearsal *r, size_t *survivor, struct errmsg *msg)
{
    TRY(cluster_start(r, msg));
    TRY(r->cli->options.file != nullptr ? backup_restore(r, msg) : status_ok());
    TRY(leader_connect(r, msg));
    TRY(probe_put(r, msg));
    for (int i = 0; i < SPAWNS; i++) {
        TRY(probe_spawn(r, i, &r->spawned[i], msg));
        r->spawned_ms[i] = now_ms();
    }
    return settled_wait(r, survivor, msg);
}

static struct status majority_rehearse(struct rehearsal *r, struct errmsg *msg)
{
    size_t survivor = 0, follower = 0;
    struct id128 id;
    TRY(aside(majority_prepare(r, &survivor, msg)));
    const uint64_t lost_ms = now_ms();
    TRY(aside(disks_lose(r, survivor, msg)));
    TRY(survivor_recover(r, &r->dev.daemons[survivor], msg));
    TRY(aside(leader_connect(r, msg)));
    TRY(step(probe_spawn(r, SPAWNS, &id, msg)));
    shadow_say(SHADOW_RTO, "%" PRIu64, now_ms() - lost_ms);
    shadow_say(SHADOW_EVENT, "the recovered cluster accepted a spawn");
    for (size_t i = 1; i < SCHEDULERS; i++) {
        TRY(member_add(r, &r->dev.daemons[(survivor + i) % SCHEDULERS], msg));
    }
    TRY(step(settled_wait(r, &follower, msg)));
    shadow_say(SHADOW_EVENT, "three schedulers vote again");
    return aside(spawns_check(r, lost_ms, msg));
}

struct status rehearsal_run(struct cli *cli, const char *directory, struct errmsg *msg)
{
    struct rehearsal r = {.cli = cli, .directory = directory};
    char scheduler[PATH_BYTES];
    TRY(aside(dev_find_programs(&r.dev, msg)));
    (void)snprintf(scheduler, sizeof scheduler, "%s/skep-scheduler", r.dev.bin);
    if (access(scheduler, X_OK) != 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "install the package skep-scheduler here");
    }
    const char *task = cli->args[0];
    struct status s = strcmp(task, SHADOW_RESTORE) == 0    ? restore_rehearse(&r, msg)
                      : strcmp(task, SHADOW_MAJORITY) == 0 ? majority_rehearse(&r, msg)
                                                           : status_ok();
    leader_link_close(&r.link);
    return s;
}
