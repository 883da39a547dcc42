/* skep-sim: runs seeds of a scenario. Exit code 0: all held; 1: a check failed; 2: wrong usage.
 * `skep-sim replay` is in replay/. */
#include "simulations/simulation.h"

#include "common/log.h"
#include "simulations/feature.h"
#include "simulations/replay/replay_command.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <popt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_USAGE = 2 };

/* How a seed has ended, and the exit code of its process. The last two have passed with deadlock
 * errors: one in a tight fit, or only those of trees that cannot fit. */
enum seed_end { SEED_PASSED, SEED_FAILED, SEED_TIGHT, SEED_TOO_LARGE, SEED_ENDS };

struct arguments {
    char *seed, *seeds, *scenario, *bug, *with, *without;
    int count, jobs, trace, shrink, list;
};

static bool parse_number(const char *text, const char **end, uint64_t *out)
{
    char *stop;
    errno = 0;
    *out = strtoull(text, &stop, 10);
    *end = stop;
    return errno == 0 && stop != text && *text != '-';
}

/* --seed N, --seeds A..B, --count N (from --seed on). */
static bool parse_seeds(const struct arguments *a, uint64_t *first, uint64_t *last)
{
    const char *end = "";
    *first = 1;
    if (a->seed != nullptr && (!parse_number(a->seed, &end, first) || *end != '\0')) {
        return false;
    }
    *last = *first;
    if (a->count > 0) {
        *last = *first + (uint64_t)a->count - 1;
    }
    if (a->seeds == nullptr) {
        return true;
    }
    return parse_number(a->seeds, &end, first) && strncmp(end, "..", 2) == 0 &&
           parse_number(end + 2, &end, last) && *end == '\0' && *first <= *last;
}

/* Prints the seed and its features first: whatever ends the process, they are known. */
static enum seed_end run_one(uint64_t seed, const struct simulation_options *base)
{
    struct simulation_options options = *base;
    struct simulation_result r = {.failure = ""};
    options.seed = seed;
    (void)printf("seed %" PRIu64 " ", seed);
    if (simulation_has_features(options.scenario)) {
        char names[FEATURE_LIST_BYTES_MAX];
        feature_format(simulation_features(&options), names);
        (void)printf("features %s ", names);
    }
    if (options.trace != nullptr) {
        (void)printf("\n");
    }
    (void)fflush(stdout);
    struct status ran = simulation_run(&options, &r);
    (void)printf("hash %016" PRIx64 " events %" PRIu64 " virtual %" PRIu64 ".%03" PRIu64
                 " s calls %" PRIu64 " ok %" PRIu64 " spawned %" PRIu64 " done %" PRIu64
                 " commands %" PRIu64 " leaders %" PRIu64,
                 r.hash, r.events, r.virtual_ms / 1000, r.virtual_ms % 1000, r.calls, r.calls_ok,
                 r.spawned, r.done, r.commands, r.leaders);
    if (r.deadlocks > 0) {
        (void)printf(" deadlocks %" PRIu64 " tight %" PRIu64, r.deadlocks, r.tight_deadlocks);
    }
    (void)printf("%s%s\n", r.failure[0] == '\0' ? "" : " FAILED: ", r.failure);
    (void)fflush(stdout);
    return !status_is_ok(ran)      ? SEED_FAILED
           : r.tight_deadlocks > 0 ? SEED_TIGHT
           : r.deadlocks > 0       ? SEED_TOO_LARGE
                                   : SEED_PASSED;
}

/* ---- Several seeds at once: a process each, their lines in order of ending ---- */

enum { JOBS_MAX = 64, SAID_BYTES = 4096 };

struct job_process {
    pid_t pid; /* 0: free */
    int from;
    uint64_t seed;
};

static bool job_start(struct job_process *j, uint64_t seed, const struct simulation_options *base)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return false;
    }
    pid_t child = fork();
    if (child == 0) {
        (void)dup2(ends[1], STDOUT_FILENO);
        (void)dup2(ends[1], STDERR_FILENO);
        _exit((int)run_one(seed, base));
    }
    (void)close(ends[1]);
    if (child < 0) {
        (void)close(ends[0]);
        return false;
    }
    *j = (struct job_process){.pid = child, .from = ends[0], .seed = seed};
    return true;
}

/* Prints what the process said, waits for its end. A process that a CHECK has ended has failed. */
static enum seed_end job_end(struct job_process *j)
{
    char said[SAID_BYTES];
    ssize_t got;
    int status = 0;
    while ((got = read(j->from, said, sizeof said)) > 0) {
        (void)fwrite(said, 1, (size_t)got, stdout);
    }
    (void)close(j->from);
    (void)waitpid(j->pid, &status, 0);
    if (!WIFEXITED(status)) {
        (void)printf("seed %" PRIu64 " FAILED: the process ended by signal %d\n", j->seed,
                     WTERMSIG(status));
    }
    (void)fflush(stdout);
    j->pid = 0;
    return WIFEXITED(status) && WEXITSTATUS(status) < SEED_ENDS ? (enum seed_end)WEXITSTATUS(status)
                                                                : SEED_FAILED;
}

/* Counts the seeds by their end. When no more can be started, those that run are waited for, and
 * the others have failed. */
static void run_jobs(uint64_t first, uint64_t last, int jobs, const struct simulation_options *base,
                     uint64_t ends[SEED_ENDS])
{
    struct job_process each[JOBS_MAX] = {{.pid = 0}};
    uint64_t next = first;
    int running = 0;
    bool more = true;
    while ((more && next <= last) || running > 0) {
        struct pollfd wait[JOBS_MAX];
        for (int i = 0; i < jobs; i++) {
            if (each[i].pid == 0 && more && next <= last) {
                more = job_start(&each[i], next, base);
                if (more) {
                    running++;
                    next++;
                } else {
                    (void)fprintf(stderr, "skep-sim: start a job: %s\n", strerror(errno));
                    ends[SEED_FAILED] += last - next + 1;
                }
            }
            wait[i] = (struct pollfd){.fd = each[i].pid == 0 ? -1 : each[i].from}; /* its end */
        }
        (void)poll(wait, (nfds_t)jobs, running > 0 ? -1 : 0);
        for (int i = 0; i < jobs; i++) {
            if (each[i].pid != 0 && wait[i].revents != 0) {
                ends[job_end(&each[i])]++;
                running--;
            }
        }
    }
}

static int run_range(uint64_t first, uint64_t last, int jobs, const struct simulation_options *base)
{
    const uint64_t count = last - first + 1;
    uint64_t ends[SEED_ENDS] = {};
    if (jobs > 1) {
        run_jobs(first, last, jobs, base, ends);
        (void)printf("%" PRIu64 " of %" PRIu64 " seeds failed\n", ends[SEED_FAILED], count);
    } else {
        for (uint64_t seed = first; seed <= last; seed++) {
            ends[run_one(seed, base)]++;
        }
    }
    if (count > 1 && ends[SEED_TIGHT] + ends[SEED_TOO_LARGE] > 0) {
        (void)printf("deadlock errors: %" PRIu64 " of %" PRIu64
                     " seeds (%.1f%%) in a tight fit, and %" PRIu64
                     " more where a tree cannot fit\n",
                     ends[SEED_TIGHT], count, 100.0 * (double)ends[SEED_TIGHT] / (double)count,
                     ends[SEED_TOO_LARGE]);
    }
    if (simulation_deadlocks_exceed(base, count, ends[SEED_TIGHT])) {
        (void)printf("FAILED: the rate in tight fits is above %d%%\n",
                     SIMULATION_TIGHT_PERCENT_MAX);
        return EXIT_FAILURE;
    }
    return ends[SEED_FAILED] == 0 ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* ---- Shrinking ---- */

/* Runs the seed with exactly these features, in a process of its own, since a CHECK may end it. */
static struct status shrink_try(struct simulation_options options, uint64_t features, bool *fails)
{
    struct job_process j;
    options.with = features;
    options.without = UINT64_MAX;
    if (!job_start(&j, options.seed, &options)) {
        (void)fprintf(stderr, "skep-sim: start a job: %s\n", strerror(errno));
        return status_of(STATUS_IO);
    }
    *fails = job_end(&j) == SEED_FAILED;
    return status_ok();
}

/* Switches features off one by one, until the run needs each of the others to fail. */
static struct status shrink_features(const struct simulation_options *options, uint64_t *features)
{
    for (uint32_t f = 0, kept = 0; kept < FEATURE_COUNT_; f = (f + 1) % FEATURE_COUNT_) {
        const uint64_t fewer = feature_resolve(*features, 0, UINT64_C(1) << f);
        bool fails = false;
        if (fewer != *features) {
            TRY(shrink_try(*options, fewer, &fails));
        }
        *features = fails ? fewer : *features;
        kept = fails ? 0 : kept + 1;
    }
    return status_ok();
}

static int shrink(const struct arguments *a, const struct simulation_options *options)
{
    uint64_t features = simulation_features(options);
    char names[FEATURE_LIST_BYTES_MAX];
    bool fails = false;
    if (!status_is_ok(shrink_try(*options, features, &fails)) ||
        (fails && !status_is_ok(shrink_features(options, &features)))) {
        return EXIT_FAILURE;
    }
    if (!fails) {
        (void)printf("the seed passes, so there is nothing to shrink\n");
        return EXIT_SUCCESS;
    }
    feature_format(features, names);
    (void)printf("still fails: skep-sim --seed %" PRIu64 " --without all --with %s", options->seed,
                 names);
    if (a->bug != nullptr) {
        (void)printf(" --bug %s", a->bug);
    }
    (void)printf("\n");
    return EXIT_FAILURE;
}

/* ---- The command line ---- */

static struct status parse_names(const struct arguments *a, struct simulation_options *options,
                                 struct errmsg *msg)
{
    if (!simulation_known(a->scenario)) {
        return status_fail(msg, STATUS_NOT_FOUND, "no such scenario");
    }
    if (!simulation_has_features(a->scenario) &&
        (a->with != nullptr || a->without != nullptr || a->shrink != 0)) {
        return status_fail(msg, STATUS_INVALID, "%s has no features", a->scenario);
    }
    TRY(a->bug == nullptr ? status_ok() : simulation_bug_parse(a->bug, &options->bug, msg));
    TRY(a->with == nullptr ? status_ok() : feature_parse(a->with, &options->with, msg));
    TRY(a->without == nullptr ? status_ok() : feature_parse(a->without, &options->without, msg));
    return feature_check(options->with, msg);
}

static int run(const struct arguments *a)
{
    struct simulation_options options = {.scenario = a->scenario,
                                         .trace = a->trace != 0 ? stdout : nullptr};
    uint64_t first, last;
    struct errmsg msg = {.text = ""};
    if (!parse_seeds(a, &first, &last)) {
        (void)fprintf(stderr, "skep-sim: --seed takes a number, --seeds A..B\n");
        return EXIT_USAGE;
    }
    if (!status_is_ok(parse_names(a, &options, &msg))) {
        (void)fprintf(stderr, "skep-sim: %s; see --list\n", msg.text);
        return EXIT_USAGE;
    }
    if (options.bug != SIMULATION_BUG_NONE && a->scenario != nullptr &&
        (strcmp(a->scenario, "raft") == 0 || strcmp(a->scenario, "disks") == 0)) {
        (void)fprintf(stderr, "skep-sim: %s takes no bugs\n", a->scenario);
        return EXIT_USAGE;
    }
    if (a->jobs > JOBS_MAX || (a->jobs > 1 && a->trace != 0)) {
        (void)fprintf(stderr, "skep-sim: --jobs takes at most %d, and no --trace\n", JOBS_MAX);
        return EXIT_USAGE;
    }
    if (a->shrink != 0 && (first != last || a->trace != 0)) {
        (void)fprintf(stderr, "skep-sim: --shrink takes one seed, and no --trace\n");
        return EXIT_USAGE;
    }
    if (a->shrink != 0) {
        options.seed = first;
        return shrink(a, &options);
    }
    return run_range(first, last, a->jobs, &options);
}

int main(int argc, const char **argv)
{
    struct arguments a = {};
    const struct poptOption options[] = {
        {"seed", '\0', POPT_ARG_STRING, &a.seed, 0, "one seed, or the first of --count", "N"},
        {"count", '\0', POPT_ARG_INT, &a.count, 0, "how many seeds", "N"},
        {"seeds", '\0', POPT_ARG_STRING, &a.seeds, 0, "these seeds", "A..B"},
        {"jobs", '\0', POPT_ARG_INT, &a.jobs, 0, "how many seeds at once", "N"},
        {"scenario", '\0', POPT_ARG_STRING, &a.scenario, 0, "a preset of features (mix)", "NAME"},
        {"with", '\0', POPT_ARG_STRING, &a.with, 0, "add these features", "A,B"},
        {"without", '\0', POPT_ARG_STRING, &a.without, 0, "remove these features, faults or all",
         "A,B"},
        {"shrink", '\0', POPT_ARG_NONE, &a.shrink, 0, "find the fewest features that still fail",
         nullptr},
        {"bug", '\0', POPT_ARG_STRING, &a.bug, 0, "make a mistake that a check must find", "NAME"},
        {"trace", '\0', POPT_ARG_NONE, &a.trace, 0, "print every event", nullptr},
        {"list", '\0', POPT_ARG_NONE, &a.list, 0, "list all names", nullptr},
        POPT_AUTOHELP POPT_TABLEEND};
    /* The parts' own logs say nothing that the checks do not. */
    log_open("skep-sim", LOG_LEVEL_ERROR, LOG_FORMAT_KV, open("/dev/null", O_WRONLY | O_CLOEXEC));
    if (argc > 1 && strcmp(argv[1], "replay") == 0) {
        argv[1] = "skep-sim replay";
        return replay_command(argc - 1, argv + 1);
    }
    poptContext context = poptGetContext("skep-sim", argc, argv, options, 0);
    poptSetOtherOptionHelp(context, "[OPTION...]\n   or: skep-sim replay FILE... [OPTION...]");
    int parsed = poptGetNextOpt(context);
    int result = EXIT_USAGE;
    if (parsed != -1 || poptPeekArg(context) != nullptr) {
        (void)fprintf(stderr, "skep-sim: %s\n",
                      parsed < -1 ? poptStrerror(parsed) : "takes replay or options; see --help");
    } else if (a.list != 0) {
        simulation_list(stdout);
        result = EXIT_SUCCESS;
    } else {
        result = run(&a);
    }
    poptFreeContext(context);
    free(a.seed);     /* lint: allow malloc: popt allocates these */
    free(a.seeds);    /* lint: allow malloc: popt allocates these */
    free(a.scenario); /* lint: allow malloc: popt allocates these */
    free(a.with);     /* lint: allow malloc: popt allocates these */
    free(a.without);  /* lint: allow malloc: popt allocates these */
    free(a.bug);      /* lint: allow malloc: popt allocates these */
    return result;
}
