#include "simulations/replay/replay_command.h"

#include "common/arena.h"
#include "common/folders.h"
#include "simulations/replay/directives.h"
#include "simulations/replay/html_report.h"
#include "simulations/replay/wants.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <popt.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { EXIT_MISSED = 1, EXIT_USAGE = 2, SEEDS_MAX = 10000, READ_BYTES = 1 << 20, NOTE_BYTES = 256 };

enum option {
    OPTION_SEED = 1,
    OPTION_SEEDS,
    OPTION_IDLE,
    OPTION_NODES,
    OPTION_SECONDS,
    OPTION_FN,
    OPTION_NODE,
    OPTION_SET,
    OPTION_TIMERS,
    OPTION_OUT,
    OPTION_HELP,
    OPTIONS
};

#define OPTION(name, id, value, help)                                                              \
    {name, '\0', POPT_ARG_STRING, nullptr, OPTION_##id, help, value}
static const struct poptOption options[] = {
    OPTION("seed", SEED, "N", "the seed of arrivals and run times (1)"),
    OPTION("seeds", SEEDS, "A..B", "sum over these seeds"),
    OPTION("idle", IDLE, "60s,10m,auto", "a run for each scaling.idle"),
    OPTION("nodes", NODES, "4,8", "a run for each cluster size"),
    OPTION("seconds", SECONDS, "N", "how long to play"),
    OPTION("fn", FN, "KEY=VALUE", "override a key of every function"),
    OPTION("node", NODE, "KEY=VALUE", "override a key of every node"),
    OPTION("set", SET, "KEY=VALUE", "add a cluster setting"),
    OPTION("timers", TIMERS, "schedules|calls", "how to play a trace's timers (schedules)"),
    OPTION("out", OUT, "DIR", "write CSV files and report.html there"),
    {"help", 'h', POPT_ARG_NONE, nullptr, OPTION_HELP, "show this help", nullptr},
    POPT_TABLEEND};

static const char help[] =
    "\nPlays workload files and CSV traces against the scheduler's code, under a\n"
    "virtual clock. A workload file has these lines, shown with their defaults:\n\n"
    "  seconds 600\n"
    "  node count=1 cpu=MILLIS memory=1048576 gpus=0 at=0 starts=0 cache=0\n"
    "  pool NAME count=0 cpu=MILLIS memory=1048576 gpus=0 starts=0 cache=0\n"
    "          min=0 max=100 boot=60 spare=95 idle=0\n"
    "  set KEY VALUE\n"
    "  fn NAME copies=1 cpu=1000 memory=256 gpus=0 share=0 priority=5 min=0 max=100\n"
    "          slots=1 queue=1000 idle=60000 warm=normal start=500 ms=1000 sigma=0.5\n"
    "          calls=0 spawns=0 backlog=0 burst=0 repeat=1 timeout=60000 snapshot=0\n"
    "          from=0 to=SECOND period=SECONDS on=SECONDS buffer=0 limit=86400\n"
    "          callees=NAME,NAME fan=1 durable=0 server=0 compute=0\n"
    "          want=0 want_done=0 want_failed=N want_starts=N want_p50=MS want_p99=MS\n"
    "  at SECOND deploy|break FUNCTION\n"
    "  at SECOND drain|uncordon NODE\n"
    "  at SECOND set KEY VALUE\n"
    "  at SECOND failover\n\n"
    "A trace of your own has the columns function,time,duration, in seconds.\n"
    "Exit code 0: every want is met; 1: one is missed; 2: bad input.\n"
    "The manual has the details: /usr/share/skep/docs/reference/replay.md\n";

/* An option that changes the workload after the files are read. */
struct workload_change {
    enum option option;
    char *text;
    struct workload_change *prev, *next;
};

struct command_line {
    struct arena arena;
    char *values[OPTIONS]; /* the last of each option */
    struct workload_change *changes;
    const char **files;
    uint64_t first_seed, seeds_count;
    struct workload workload;
    struct replay_run runs[FIGURES_RUNS_MAX];
    size_t runs_count;
};

static struct status blame(enum option option, struct status s, struct errmsg *msg)
{
    return status_is_ok(s) ? s : status_prefix(msg, s, "--%s", options[option - 1].longName);
}

static char *text_keep(struct command_line *c, const char *text)
{
    return mem_must(arena_text(&c->arena, text, strlen(text)));
}

static struct status options_read(struct command_line *c, poptContext context, struct errmsg *msg)
{
    int option;
    while ((option = poptGetNextOpt(context)) > 0) {
        char *value = poptGetOptArg(context);
        struct workload_change *change = mem_must(arena_zalloc(&c->arena, 1, sizeof *change));
        change->option = (enum option)option;
        change->text = c->values[option] = text_keep(c, value == nullptr ? "" : value);
        DL_APPEND(c->changes, change);
        free(value); /* lint: allow malloc: popt allocates it */
    }
    if (option != -1) {
        return status_fail(msg, STATUS_INVALID, "%s: %s; see skep-sim replay --help",
                           poptBadOption(context, 0), poptStrerror(option));
    }
    c->files = poptGetArgs(context);
    return status_ok();
}

static struct status count_parse(const char *text, uint64_t *out, struct errmsg *msg)
{
    return unit_parse(UNIT_COUNT, text, strlen(text), out, msg);
}

static struct status range_parse(struct command_line *c, char *text, struct errmsg *msg)
{
    char *dots = strstr(text, "..");
    uint64_t last;
    if (dots == nullptr || c->values[OPTION_SEED] != nullptr) {
        return status_fail(msg, STATUS_INVALID, "write a range such as 1..10, without --seed");
    }
    *dots = '\0';
    TRY(count_parse(text, &c->first_seed, msg));
    TRY(count_parse(dots + 2, &last, msg));
    if (last < c->first_seed || last - c->first_seed >= SEEDS_MAX) {
        return status_fail(msg, STATUS_INVALID, "the range must hold 1 to %d seeds", SEEDS_MAX);
    }
    c->seeds_count = last - c->first_seed + 1;
    return status_ok();
}

static struct status seeds_parse(struct command_line *c, struct errmsg *msg)
{
    c->first_seed = c->seeds_count = 1;
    if (c->values[OPTION_SEEDS] != nullptr) {
        return blame(OPTION_SEEDS, range_parse(c, c->values[OPTION_SEEDS], msg), msg);
    }
    return c->values[OPTION_SEED] == nullptr
               ? status_ok()
               : blame(OPTION_SEED, count_parse(c->values[OPTION_SEED], &c->first_seed, msg), msg);
}

/* ---- Files ---- */

static struct status file_fail(const char *path, struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(errno), "%s: %s", path, strerror(errno));
}

static struct status content_read(FILE *in, const char *path, struct buffer *out,
                                  struct errmsg *msg)
{
    while (!feof(in)) {
        if (!status_is_ok(buffer_reserve(out, READ_BYTES))) {
            return status_fail(msg, STATUS_NOMEM, "%s: out of memory", path);
        }
        out->size += fread(out->data + out->size, 1, READ_BYTES, in);
        if (ferror(in)) {
            return file_fail(path, msg);
        }
        if (out->size > WORKLOAD_FILE_BYTES_MAX) {
            return status_fail(msg, STATUS_LIMIT, "%s: the file is larger than %d MiB", path,
                               WORKLOAD_FILE_BYTES_MAX >> 20);
        }
    }
    return status_ok();
}

static struct status file_read(struct command_line *c, const char *path, struct errmsg *msg)
{
    FILE *in = fopen(path, "rbe");
    if (in == nullptr) {
        return file_fail(path, msg);
    }
    struct buffer content = {};
    struct status s = content_read(in, path, &content, msg);
    (void)fclose(in);
    if (status_is_ok(s)) {
        s = workload_read(&c->workload, text_keep(c, path), bytes_of(content.data, content.size),
                          msg);
    }
    buffer_close(&content);
    return s;
}

/* The Azure 2019 trace is three files in one directory. path names the directory or the counts. */
static struct status input_read(struct command_line *c, const char *path, struct errmsg *msg)
{
    static const char *const companions[] = {"durations.csv", "memory.csv"};
    const struct workload *w = &c->workload;
    char counts[PATH_MAX], other[PATH_MAX];
    struct stat st;
    size_t before = w->functions_count;
    bool directory = stat(path, &st) == 0 && S_ISDIR(st.st_mode);
    (void)snprintf(counts, sizeof counts, "%s%s", path, directory ? "/invocations.csv" : "");
    TRY(file_read(c, counts, msg));
    if (w->functions_count == before || w->functions[before]->minutes == nullptr) {
        return status_ok();
    }
    const char *slash = strrchr(counts, '/');
    for (size_t i = 0; i < countof(companions); i++) {
        (void)snprintf(other, sizeof other, "%.*s%s",
                       slash == nullptr ? 0 : (int)(slash + 1 - counts), counts, companions[i]);
        if (access(other, F_OK) == 0) {
            TRY(file_read(c, other, msg));
        }
    }
    return status_ok();
}

static struct status change_apply(struct workload *w, const struct workload_change *change,
                                  struct errmsg *msg)
{
    switch (change->option) {
    case OPTION_FN:
        return directives_override_functions(w, change->text, msg);
    case OPTION_NODE:
        return directives_override_nodes(w, change->text, msg);
    case OPTION_SET:
        return directives_set(w, (struct workload_place){.file = "--set"}, change->text, msg);
    case OPTION_SECONDS:
        return workload_number("the duration", change->text, 1, WORKLOAD_SECONDS_MAX, &w->seconds,
                               msg);
    default:
        return status_ok();
    }
}

static struct status workload_load(struct command_line *c, struct errmsg *msg)
{
    struct workload *w = &c->workload;
    if (c->files == nullptr) {
        return status_fail(msg, STATUS_INVALID,
                           "name a workload file or a trace; see skep-sim replay --help");
    }
    for (const char **file = c->files; *file != nullptr; file++) {
        TRY(input_read(c, *file, msg));
    }
    TRY(workload_complete(w, c->files[0], msg));
    for (const struct workload_change *change = c->changes; change != nullptr;
         change = change->next) {
        TRY(blame(change->option, change_apply(w, change, msg), msg));
    }
    size_t guessed = 0;
    for (size_t i = 0; i < w->functions_count; i++) {
        guessed += w->functions[i]->minutes != nullptr && !w->functions[i]->has_percentiles;
    }
    if (guessed > 0) {
        (void)fprintf(stderr,
                      "skep-sim: warning: no durations.csv describes %zu of the trace's functions; "
                      "ms= and sigma= apply to them\n",
                      guessed);
    }
    return status_ok();
}

/* ---- Runs ---- */

/* idle and nodes are NULL where the workload decides. */
static struct status run_add(struct command_line *c, const char *idle, const char *nodes,
                             struct errmsg *msg)
{
    const char *timers =
        c->values[OPTION_TIMERS] == nullptr ? "schedules" : c->values[OPTION_TIMERS];
    struct replay_run run = {.nodes_count = c->workload.nodes_count,
                             .timers_as_calls = strcmp(timers, "calls") == 0};
    if (!run.timers_as_calls && strcmp(timers, "schedules") != 0) {
        return status_fail(msg, STATUS_INVALID, "--timers: write schedules or calls");
    }
    if (c->runs_count == FIGURES_RUNS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "--idle and --nodes make more than %d runs",
                           FIGURES_RUNS_MAX);
    }
    if (idle != nullptr) {
        TRY(blame(OPTION_IDLE, directives_idle(idle, run.idle, msg), msg));
    }
    if (nodes != nullptr) {
        uint64_t count;
        TRY(blame(OPTION_NODES, count_parse(nodes, &count, msg), msg));
        if (count == 0 || count > WORKLOAD_NODES_MAX) {
            return status_fail(msg, STATUS_INVALID, "--nodes: a cluster has 1 to %d nodes",
                               WORKLOAD_NODES_MAX);
        }
        if (c->workload.nodes_count == 0) {
            return status_fail(msg, STATUS_INVALID, "--nodes: the workload has no node line");
        }
        run.nodes_count = count;
    }
    (void)snprintf(run.label, sizeof run.label, "nodes=%zu%s%s", run.nodes_count,
                   idle == nullptr ? "" : "/idle=", run.idle);
    if (c->runs_count == 0) {
        TRY(replay_check(&c->workload, &(struct replay_run){}, msg));
    }
    if (idle != nullptr) {
        TRY(blame(OPTION_IDLE, replay_check(&c->workload, &run, msg), msg));
    }
    c->runs[c->runs_count++] = run;
    return status_ok();
}

static struct status runs_plan(struct command_line *c, struct errmsg *msg)
{
    char *sizes = c->values[OPTION_NODES];
    do {
        const char *nodes = strsep(&sizes, ",");
        char *idles =
            c->values[OPTION_IDLE] == nullptr ? nullptr : text_keep(c, c->values[OPTION_IDLE]);
        do {
            TRY(run_add(c, strsep(&idles, ","), nodes, msg));
        } while (idles != nullptr);
    } while (sizes != nullptr);
    return status_ok();
}

static struct status runs_play(struct command_line *c, struct errmsg *msg)
{
    for (size_t run = 0; run < c->runs_count; run++) {
        for (uint64_t k = 0; k < c->seeds_count; k++) {
            TRY(replay_play(&c->workload, &c->runs[run], c->first_seed + k,
                            run == 0 && k == 0 ? stderr : nullptr, msg));
        }
    }
    return status_ok();
}

/* ---- Output ---- */

static const struct output {
    const char *file;
    void (*fill)(const struct figures *all, struct sheet *out); /* NULL: the HTML page */
    bool printed;
} outputs[] = {{"functions.csv", figures_functions, true},
               {"namespaces.csv", figures_namespaces, true},
               {"summary.csv", figures_summary, true},
               {"timeline.csv", figures_timeline, false},
               {"report.html", nullptr, false}};

static void note_write(const struct command_line *c, char out[NOTE_BYTES])
{
    char seeds[64];
    if (c->seeds_count == 1) {
        (void)snprintf(seeds, sizeof seeds, "seed %" PRIu64, c->first_seed);
    } else {
        (void)snprintf(seeds, sizeof seeds, "seeds %" PRIu64 "..%" PRIu64, c->first_seed,
                       c->first_seed + c->seeds_count - 1);
    }
    (void)snprintf(out, NOTE_BYTES,
                   "%.0f s, %s. The scheduler is real. The agents are models with fixed start "
                   "times and no contention.",
                   c->workload.seconds, seeds);
}

static struct status output_save(const struct command_line *c, const struct output *o,
                                 const char *note, struct errmsg *msg)
{
    const struct figures all = {&c->workload, c->runs, c->runs_count, .labeled = true};
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", c->values[OPTION_OUT], o->file);
    FILE *out = fopen(path, "we");
    if (out == nullptr) {
        return file_fail(path, msg);
    }
    if (o->fill == nullptr) {
        html_report_write(&all, c->files[0], note, out);
    } else {
        struct sheet sheet = {};
        o->fill(&all, &sheet);
        sheet_write_csv(&sheet, out);
        sheet_close(&sheet);
    }
    bool failed = ferror(out) != 0;
    return fclose(out) != 0 || failed ? file_fail(path, msg) : status_ok();
}

static struct status outputs_write(const struct command_line *c, struct errmsg *msg)
{
    const struct figures all = {&c->workload, c->runs, c->runs_count, .labeled = c->runs_count > 1};
    char note[NOTE_BYTES];
    note_write(c, note);
    (void)printf("%s: %s\n", c->files[0], note);
    for (size_t i = 0; i < countof(outputs); i++) {
        if (outputs[i].printed) {
            struct sheet sheet = {};
            outputs[i].fill(&all, &sheet);
            (void)putchar('\n');
            sheet_write_text(&sheet, stdout);
            sheet_close(&sheet);
        }
        if (c->values[OPTION_OUT] != nullptr) {
            TRY(output_save(c, &outputs[i], note, msg));
        }
    }
    return fflush(stdout) != 0 || ferror(stdout) ? file_fail("stdout", msg) : status_ok();
}

static struct status run(struct command_line *c, poptContext context, struct errmsg *msg)
{
    TRY(options_read(c, context, msg));
    if (c->values[OPTION_HELP] != nullptr) {
        poptPrintHelp(context, stdout, 0);
        (void)fputs(help, stdout);
        return status_ok();
    }
    TRY(seeds_parse(c, msg));
    TRY(workload_load(c, msg));
    TRY(runs_plan(c, msg));
    const char *out = c->values[OPTION_OUT];
    if (out != nullptr && out[0] == '\0') {
        return status_fail(msg, STATUS_INVALID, "--out: name a directory");
    }
    if (out != nullptr) {
        TRY(blame(OPTION_OUT, folders_make(out, msg), msg));
    }
    TRY(runs_play(c, msg));
    return outputs_write(c, msg);
}

int replay_command(int argc, const char **argv)
{
    struct command_line c = {};
    struct errmsg msg = {.text = ""};
    poptContext context = poptGetContext("skep-sim", argc, argv, options, 0);
    poptSetOtherOptionHelp(context, "FILE... [OPTION...]");
    int result = EXIT_SUCCESS;
    if (!status_is_ok(run(&c, context, &msg))) {
        (void)fprintf(stderr, "skep-sim: %s\n", msg.text);
        result = EXIT_USAGE;
    }
    for (size_t i = 0; i < c.runs_count; i++) {
        if (result != EXIT_USAGE && wants_missed(&c.workload, &c.runs[i], stderr) > 0) {
            result = EXIT_MISSED;
        }
        replay_run_close(&c.runs[i]);
    }
    workload_close(&c.workload);
    arena_close(&c.arena);
    poptFreeContext(context);
    return result;
}
