/* Load for a cluster, and the check of what it promised.
 *
 *     spawn_load --contexts FILE --function NAME [--mode spawn|finish|call|check] [--outstanding N]
 *                [--seconds S] [--count N] [--payload BYTES] [--delay-ms MS] [--journal FILE]
 *                [--keys PREFIX] [--grace S] [--interval-ms MS]
 *
 * The command line of cli/load/load.h. spawn keeps N spawns outstanding; finish waits for the
 * outcome of each too; call calls. check reads a journal that an earlier run wrote with the same
 * --keys and --payload. After the time, the count or SIGTERM, what is outstanding gets --grace
 * seconds.
 *
 * Prints `name value unit` lines. Exit code: 0, or 1 when something failed, was lost or differs, or
 * the journal could not be written. */
#include "cli/load/load.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

static const char *const mode_names[] = {"spawn", "finish", "call", "check"};

struct options {
    const char *contexts, *journal;
    struct load_options load;
};

struct tool {
    struct options o;
    struct load *load;
    struct load_promises promises;
};

static volatile sig_atomic_t terminated;

static void on_signal(int)
{
    terminated = 1;
}

static bool goes_on(void *, uint64_t, bool)
{
    return terminated == 0;
}

/* ---- Printing ---- */

static double cpu_us(void)
{
    struct rusage u;
    (void)getrusage(RUSAGE_SELF, &u);
    return (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1e6 +
           (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec);
}

static void print_histogram(const char *name, const struct histogram *h, double seconds)
{
    (void)printf("%s %" PRIu64 " count\n%s_rate %.0f /s\n", name, h->count, name,
                 (double)h->count / seconds);
    (void)printf("%s_p50 %" PRIu64 " us\n%s_p99 %" PRIu64 " us\n%s_max %" PRIu64 " us\n", name,
                 histogram_percentile(h, 50), name, histogram_percentile(h, 99), name, h->max);
}

static void print(const struct tool *tool, const struct load_totals *t)
{
    double seconds = (double)(t->end_us - t->start_us) / 1e6;
    if (tool->o.load.mode == LOAD_CHECK) {
        (void)printf("promised %zu count\n", tool->promises.count);
    } else {
        print_histogram(tool->o.load.mode == LOAD_CALL ? "called" : "acknowledged",
                        &t->acknowledged_us, seconds);
    }
    if (tool->o.load.mode == LOAD_FINISH) {
        print_histogram("finished", &t->finished_us, seconds);
    }
    const struct {
        const char *name;
        uint64_t value;
    } counts[] = {
        {"existing", t->existing}, {"done", t->done},
        {"dead", t->dead},         {"canceled", t->canceled},
        {"refused", t->refused},   {"limited", t->limited},
        {"unknown", t->unknown},   {"lost_connection", t->lost_connection},
        {"late", t->late},         {"stale", t->stale},
        {"failed", t->failed},     {"missing", t->missing},
        {"changed", t->changed},   {"other_id", t->other_id},
        {"open", t->open},
    };
    for (size_t i = 0; i < countof(counts); i++) {
        (void)printf("%s %" PRIu64 " count\n", counts[i].name, counts[i].value);
    }
    (void)printf("client_cpu %.1f us/request\n",
                 t->started == 0 ? 0.0 : cpu_us() / (double)t->started);
    if (t->first_failure[0] != '\0') {
        (void)printf("# first failure: %s\n", t->first_failure);
    }
}

/* ---- Starting ---- */

static uint64_t number_of(const char *name, const char *text, uint64_t max)
{
    char *end = nullptr;
    errno = 0;
    unsigned long long value = strtoull(text, &end, 10);
    if (errno != 0 || end == text || *end != '\0' || value > max) {
        (void)fprintf(stderr, "spawn_load: --%s: not a number up to %" PRIu64 "\n", name, max);
        exit(2);
    }
    return value;
}

static const struct option option_rows[] = {
    {"contexts", required_argument, nullptr, 'C'},
    {"function", required_argument, nullptr, 'f'},
    {"journal", required_argument, nullptr, 'j'},
    {"keys", required_argument, nullptr, 'k'},
    {"mode", required_argument, nullptr, 'm'},
    {"outstanding", required_argument, nullptr, 'o'},
    {"payload", required_argument, nullptr, 'p'},
    {"seconds", required_argument, nullptr, 's'},
    {"count", required_argument, nullptr, 'n'},
    {"delay-ms", required_argument, nullptr, 'd'},
    {"grace", required_argument, nullptr, 'g'},
    {"interval-ms", required_argument, nullptr, 'i'},
    {nullptr, 0, nullptr, 0},
};

static void take_option(struct options *o, int which, const char *value)
{
    switch (which) {
    case 'C':
        o->contexts = value;
        break;
    case 'f':
        o->load.function = value;
        break;
    case 'j':
        o->journal = value;
        break;
    case 'k':
        o->load.keys = value;
        break;
    case 'm':
        while (o->load.mode < LOAD_MODES && strcmp(mode_names[o->load.mode], value) != 0) {
            o->load.mode++;
        }
        break;
    case 'o':
        o->load.outstanding = (uint32_t)number_of("outstanding", value, LOAD_SLOTS_MAX);
        break;
    case 'p':
        o->load.payload_bytes = (uint32_t)number_of("payload", value, PAYLOAD_BYTES_MAX);
        break;
    case 's':
        o->load.seconds = number_of("seconds", value, 86400);
        break;
    case 'n':
        o->load.count = number_of("count", value, UINT32_MAX);
        break;
    case 'd':
        o->load.delay_ms = number_of("delay-ms", value, SPAWN_TTL_MS_MAX);
        break;
    case 'g':
        o->load.grace_ms = number_of("grace", value, 3600) * 1000;
        break;
    case 'i':
        o->load.interval_ms = number_of("interval-ms", value, 60000);
        break;
    default:
        exit(2);
    }
}

static void parse(struct options *o, int argc, char **argv)
{
    *o = (struct options){.load = {.outstanding = 1,
                                   .payload_bytes = 256,
                                   .grace_ms = 30000,
                                   .observer = {.on_tick = goes_on}}};
    int which;
    while ((which = getopt_long(argc, argv, "", option_rows, nullptr)) != -1) {
        take_option(o, which, optarg);
    }
    if (o->load.mode == LOAD_MODES || o->contexts == nullptr || o->load.function == nullptr ||
        o->load.outstanding == 0 || optind != argc ||
        (o->load.mode == LOAD_CHECK && o->journal == nullptr)) {
        (void)fputs("usage: spawn_load --contexts FILE --function NAME [options]; see the head of "
                    "spawn_load.c\n",
                    stderr);
        exit(2);
    }
}

static struct status prepare(struct tool *t, struct errmsg *msg)
{
    if (t->o.load.mode == LOAD_CHECK) {
        TRY(load_journal_read(t->o.journal, &t->promises, msg));
    } else if (t->o.journal != nullptr) {
        t->o.load.journal = fopen(t->o.journal, "ae");
        if (t->o.load.journal == nullptr) {
            return status_fail(msg, status_from_errno(errno), "%s: %s", t->o.journal,
                               strerror(errno));
        }
        (void)setvbuf(t->o.load.journal, nullptr, _IOLBF, 0);
    }
    t->o.load.promises = &t->promises;
    struct context_config *contexts = nullptr;
    const struct context *context = nullptr;
    TRY(context_config_load(t->o.contexts, &contexts, msg));
    struct status s = context_find(contexts, nullptr, &context, msg);
    if (status_is_ok(s)) {
        s = load_open(&t->load, context, &t->o.load, msg);
    }
    context_config_close(contexts);
    return s;
}

/* False: not all of it was written, so that a check of it would miss promises. */
static bool journal_close(struct tool *t)
{
    bool good = t->o.load.journal == nullptr || ferror(t->o.load.journal) == 0;
    if (t->o.load.journal != nullptr) {
        good = fclose(t->o.load.journal) == 0 && good;
        t->o.load.journal = nullptr;
    }
    if (!good) {
        (void)fprintf(stderr, "spawn_load: %s: not all could be written\n", t->o.journal);
    }
    return good;
}

static void finish(struct tool *t)
{
    load_close(t->load);
    load_promises_close(&t->promises);
}

int main(int argc, char **argv)
{
    static struct tool t;
    struct errmsg msg = {.text = ""};
    parse(&t.o, argc, argv);
    const struct sigaction action = {.sa_handler = on_signal};
    (void)sigaction(SIGTERM, &action, nullptr);
    (void)sigaction(SIGINT, &action, nullptr);
    struct status s = prepare(&t, &msg);
    if (!status_is_ok(s)) {
        (void)fprintf(stderr, "spawn_load: %s\n", msg.text);
        (void)journal_close(&t);
        finish(&t);
        return 1;
    }
    load_run(t.load);
    const struct load_totals *n = load_totals(t.load);
    print(&t, n);
    bool written = journal_close(&t);
    bool good = written && n->failed + n->missing + n->changed + n->other_id == 0 &&
                (n->open == 0 || t.o.load.mode == LOAD_CALL);
    finish(&t);
    return good ? 0 : 1;
}
