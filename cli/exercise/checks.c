#include "cli/exercise/checks.h"

#include "cli/exercise/workload.h"
#include "common/check.h"
#include "common/child_spawn.h"
#include "common/mem.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { RUNNING_MAX = 16, LOOK_US = 10000, SAID_BYTES = 160, OUTPUT_BYTES_MAX = 1 << 20 };

struct command_run {
    pid_t pid;  /* 0: the place is free */
    int errors; /* its stderr, in memory */
    size_t sample;
};

struct checker {
    const struct exercise_check *spec;
    struct command_run runs[RUNNING_MAX];
    struct samples samples;
    uint64_t next_us;
    char failure[ERRMSG_BYTES_MAX]; /* the first */
};

struct exercise_checks {
    const struct exercise_trial *trial;
    pthread_t thread;
    atomic_bool stopping;
    const atomic_bool *interrupted;
    pthread_mutex_t lock; /* of `each`, while the thread runs */
    struct checker each[EXERCISE_CHECKS_MAX];
    size_t count;
};

const char *check_text(struct exercise_trial *t, const struct exercise_check *k)
{
    const char *text = k->argv[k->in_shell ? 2 : 0];
    for (size_t i = 1; !k->in_shell && k->argv[i] != nullptr; i++) {
        text = trial_text(t, "%s %s", text, k->argv[i]);
    }
    return text;
}

/* ---- Commands ---- */

static void result_note(struct checker *k, size_t sample, uint64_t now_us, const char *failure)
{
    struct sample *s = &k->samples.items[sample];
    s->succeeded = failure == nullptr;
    s->failed = failure != nullptr;
    s->sent_us = s->planned_us;
    s->answered_us = now_us;
    if (failure != nullptr && k->failure[0] == '\0') {
        (void)snprintf(k->failure, sizeof k->failure, "%s", failure);
    }
}

/* A command that is due while RUNNING_MAX others hang is left out. */
static void command_start(struct checker *k, uint64_t now_us)
{
    struct command_run *r = k->runs;
    struct errmsg msg = {.text = ""};
    while (r < k->runs + RUNNING_MAX && r->pid != 0) {
        r++;
    }
    if (r == k->runs + RUNNING_MAX || !samples_add(&k->samples, now_us)) {
        return;
    }
    r->sample = k->samples.count - 1;
    r->errors = memfd_create("check", MFD_CLOEXEC);
    const struct child_options options = {
        .fds = {-1, -1, r->errors}, .count = 3, .only = true, .detached = true};
    if (!status_is_ok(child_spawn(k->spec->argv[0], k->spec->argv, &options, &r->pid, &msg))) {
        result_note(k, r->sample, now_us, msg.text);
        (void)close(r->errors);
        r->pid = 0;
    }
}

static void failure_describe(const struct command_run *r, int result, const char *ended,
                             char out[ERRMSG_BYTES_MAX])
{
    char said[SAID_BYTES] = "";
    if (pread(r->errors, said, sizeof said - 1, 0) > 0) {
        said[strcspn(said, "\r\n")] = '\0';
    }
    if (ended != nullptr) {
        (void)snprintf(out, ERRMSG_BYTES_MAX, "%s", ended);
    } else {
        (void)snprintf(out, ERRMSG_BYTES_MAX, "%s %d%s%s",
                       WIFEXITED(result) ? "exit code" : "signal",
                       WIFEXITED(result) ? WEXITSTATUS(result) : WTERMSIG(result),
                       said[0] != '\0' ? ": " : "", said);
    }
}

/* Returns whether the command still runs. Its process group ends with it. */
static bool command_look(struct checker *k, struct command_run *r, uint64_t now_us,
                         bool interrupted)
{
    siginfo_t ended = {};
    struct stat output = {};
    char text[ERRMSG_BYTES_MAX];
    (void)waitid(P_PID, (id_t)r->pid, &ended, WEXITED | WNOHANG | WNOWAIT);
    (void)fstat(r->errors, &output);
    const bool late = now_us - k->samples.items[r->sample].planned_us > k->spec->timeout_ms * 1000;
    if (ended.si_pid == 0 && !late && !interrupted && output.st_size <= OUTPUT_BYTES_MAX) {
        return true;
    }
    (void)kill(-r->pid, SIGKILL);
    const int result = child_wait(r->pid);
    failure_describe(r, result,
                     ended.si_pid != 0 ? nullptr
                     : interrupted     ? "it was interrupted"
                     : late            ? "it timed out"
                                       : "it wrote over 1 MiB to stderr",
                     text);
    result_note(k, r->sample, now_us, result == 0 ? nullptr : text);
    /* A command that the end of the run kills has not failed. */
    k->samples.items[r->sample].failed &= ended.si_pid != 0 || !interrupted;
    (void)close(r->errors);
    r->pid = 0;
    return false;
}

/* Runs at least one command of each check. */
static void *checks_run(void *data)
{
    struct exercise_checks *c = data;
    for (bool runs = true, starts = true; runs || starts; starts = !atomic_load(&c->stopping)) {
        runs = false;
        pthread_mutex_lock(&c->lock);
        for (struct checker *k = c->each; k < c->each + c->count; k++) {
            const uint64_t now_us = trial_now_us(c->trial);
            if (starts && now_us >= k->next_us) {
                k->next_us = now_us + k->spec->every_ms * 1000;
                command_start(k, now_us);
            }
            for (struct command_run *r = k->runs; r < k->runs + RUNNING_MAX; r++) {
                runs = (r->pid != 0 && command_look(k, r, now_us, atomic_load(c->interrupted))) ||
                       runs;
            }
        }
        pthread_mutex_unlock(&c->lock);
        (void)usleep(LOOK_US);
    }
    return nullptr;
}

/* ---- The run ---- */

static struct exercise_checks *checks_new(const struct exercise_trial *t,
                                          const atomic_bool *interrupted)
{
    struct exercise_checks *c = mem_must(mem_zalloc(1, sizeof *c));
    c->trial = t;
    c->interrupted = interrupted;
    for (; c->count < t->exercise->checks_count; c->count++) {
        c->each[c->count].spec = &t->exercise->checks[c->count];
    }
    CHECK(pthread_mutex_init(&c->lock, nullptr) == 0);
    return c;
}

static void checks_free(struct exercise_checks *c)
{
    for (size_t i = 0; i < c->count; i++) {
        samples_close(&c->each[i].samples);
    }
    pthread_mutex_destroy(&c->lock);
    mem_free(c);
}

void checks_guard(struct exercise_trial *t, const atomic_bool *interrupted)
{
    if (t->exercise->checks_count == 0) {
        return;
    }
    struct exercise_checks *c = checks_new(t, interrupted);
    atomic_store(&c->stopping, true);
    (void)checks_run(c);
    const struct checker *k = c->each;
    while (k < c->each + c->count - 1 && k->failure[0] == '\0') {
        k++;
    }
    const bool ok = k->failure[0] == '\0';
    trial_guard(t, "checks", "succeed",
                ok ? "succeed" : trial_text(t, "%s: %s", k->spec->name, k->failure), ok);
    checks_free(c);
}

struct exercise_checks *checks_start(struct exercise_trial *t, const atomic_bool *interrupted)
{
    if (t->exercise->checks_count == 0) {
        return nullptr;
    }
    struct exercise_checks *c = checks_new(t, interrupted);
    CHECK(pthread_create(&c->thread, nullptr, checks_run, c) == 0);
    return c;
}

const char *checks_failed(struct exercise_checks *c)
{
    const char *name = nullptr;
    for (size_t i = 0; c != nullptr && i < c->count; i++) {
        pthread_mutex_lock(&c->lock);
        name = c->each[i].failure[0] != '\0' ? c->each[i].spec->name : name;
        pthread_mutex_unlock(&c->lock);
    }
    return name;
}

static struct bound limit_of(const struct exercise *e, const struct exercise_check *k)
{
    /* The rto of a procedure is about the shadow cluster. */
    return k->rto.set || e->procedure != PROCEDURE_STEPS ? k->rto : e->criteria[CRITERION_RTO];
}

bool checks_may_recover(struct exercise_checks *c, struct span span)
{
    bool may = false;
    for (size_t i = 0; c != nullptr && i < c->count; i++) {
        const struct checker *k = &c->each[i];
        pthread_mutex_lock(&c->lock);
        may = may || subject_may_recover(&k->samples, span, limit_of(c->trial->exercise, k->spec),
                                         k->spec->every_ms * 1000);
        pthread_mutex_unlock(&c->lock);
    }
    return may;
}

void checks_finish(struct exercise_checks *c, struct exercise_trial *t,
                   const struct user_functions *functions)
{
    if (c == nullptr) {
        return;
    }
    atomic_store(&c->stopping, true);
    CHECK(pthread_join(c->thread, nullptr) == 0);
    for (const struct checker *k = c->each; k < c->each + c->count; k++) {
        const size_t index = (size_t)(k - c->each);
        struct subject *s = workload_add(t, SUBJECT_CHECK, k->spec->name);
        s->callees = &t->callees[index];
        s->hit = user_functions_hit_check(functions, t, index, &s->spared);
        s->spared = t->steps_count > 0 ? s->spared : nullptr;
        s->detail = check_text(t, k->spec);
        s->limit = limit_of(t->exercise, k->spec);
        subject_measure(s, t, &k->samples, k->spec->every_ms * 1000);
        if (k->failure[0] != '\0') {
            trial_note(t, "The first failure of the check %s: %s.", k->spec->name, k->failure);
        }
    }
    checks_free(c);
}
