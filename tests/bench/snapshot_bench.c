/* What a memory snapshot saves: cold starts against restores, in time and in memory.
 *
 *     snapshot_bench [ROUNDS [INSTANCES]]      default 20 and 20; needs root
 *
 * One line a figure: NAME VALUE UNIT. Times are medians from before the process is made to its
 * first answer, and contain the making of its namespaces and mounts; `c_small` is nearly only that.
 * Cold and restored ones take turns. The frozen process has answered a few times, as Skep's Python
 * runner rehearses before it is frozen; restored ones must go on as it does, and begin with copies
 * of the pages that the first of them wrote to. Memory is the sum of
 * the proportional shares (PSS) of INSTANCES processes after one answer each. Programs whose
 * runtime is not installed are left out. */
#include "tests/lib/snapshot_world.h"

#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum {
    ROUNDS_DEFAULT = 20,
    ROUNDS_MAX = 1000,
    COLD_EVERY = 4, /* restored ones for one that is not */
    INSTANCES_DEFAULT = 20,
    INSTANCES_MAX = 100,
    ANSWER_BYTES = 8192,
    REHEARSALS = 10, /* REHEARSALS of _runner/snapshot.py */
    WORK_ROUNDS = 10,
};

static const struct program {
    const char *name;
    char *args[9];
} programs[] = {
    {"c_small", {SNAPSHOT_GUEST, "ping"}},
    {"c_100mb", {SNAPSHOT_GUEST, "heap"}},
    {"c_100mb_held", {SNAPSHOT_GUEST, "held"}},
    {"python", {"/usr/bin/python3", "-I", SNAPSHOT_GUESTS "/ping.py"}},
    {"python_numpy", {"/usr/bin/python3", "-I", SNAPSHOT_GUESTS "/ping.py", "numpy"}},
    {"node", {"/usr/bin/node", "--expose-gc", SNAPSHOT_GUESTS "/ping.js"}},
    {"go", {SNAPSHOT_BUILT_GUESTS "/ping_go"}},
    /* The serial collector is what it takes by itself where it has less than 1,792 MiB, as in most
     * cells. */
    {"java",
     {SNAPSHOT_JAVA, "-XX:+UseSerialGC", "--add-opens", "java.base/java.io=ALL-UNNAMED", "-cp",
      SNAPSHOT_BUILT_GUESTS, "Ping"}},
};

static double now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

static int by_value(const void *a, const void *b)
{
    const double *x = a;
    const double *y = b;
    return *x < *y ? -1 : *x > *y;
}

static void report(const char *program, const char *name, double value, const char *unit)
{
    (void)printf("%s_%s %.3f %s\n", program, name, value, unit);
    (void)fflush(stdout);
}

static void must_answer(ssize_t got)
{
    if (got <= 0) {
        (void)fprintf(stderr, "snapshot_bench: no answer\n");
        exit(1);
    }
}

/* One question, and the answer that is wanted: that of the frozen process itself. */
static void must_say(const struct program *p, const struct world *w, const char *question,
                     const char wanted[ANSWER_BYTES])
{
    char answer[ANSWER_BYTES] = "";
    must_answer(world_ask(w, question, answer, sizeof answer));
    if (memcmp(answer, wanted, sizeof answer) != 0) {
        (void)fprintf(stderr, "snapshot_bench: %s: a restored one answers otherwise\n", p->name);
        exit(1);
    }
}

static void start(struct world *w, const struct program *p, const struct world_image *image)
{
    char answer[ANSWER_BYTES];
    if (image != nullptr) {
        world_restore(w, image);
    } else {
        world_start(w, p->args);
        must_answer(world_receive(w, answer, sizeof answer));
    }
}

/* From nothing to the first answer, which must be the wanted one when there is any. */
static double first_answer_ms(const struct program *p, const struct world_image *image,
                              const char *wanted)
{
    struct world w;
    char answer[ANSWER_BYTES];
    double before = now_ms();
    start(&w, p, image);
    if (wanted != nullptr) {
        must_say(p, &w, "ping", wanted);
    } else {
        must_answer(world_ask(&w, "ping", answer, sizeof answer));
    }
    double took = now_ms() - before;
    (void)world_stop(&w);
    return took;
}

static double median(double *times, int count)
{
    qsort(times, (size_t)count, sizeof *times, by_value);
    return times[count / 2];
}

static void report_starts(const struct program *p, const struct world_image *image,
                          const char wanted[ANSWER_BYTES], int rounds)
{
    static double restored[ROUNDS_MAX];
    static double cold[ROUNDS_MAX];
    int colds = 0;
    for (int i = 0; i < rounds; i++) {
        if (i % COLD_EVERY == 0) {
            cold[colds++] = first_answer_ms(p, nullptr, nullptr);
        }
        restored[i] = first_answer_ms(p, image, wanted);
    }
    report(p->name, "cold", median(cold, colds), "ms");
    report(p->name, "restored", median(restored, rounds), "ms");
}

/* The frozen process and a restored one go on alike, when garbage is collected, too, and memory
 * given back and asked for again. Leaves the first answer in wanted, and its pages in the image. */
static void check_work(const struct program *p, const struct world *frozen,
                       const struct world_image *image, char wanted[ANSWER_BYTES])
{
    struct world restored;
    start(&restored, p, image);
    memset(wanted, 0, ANSWER_BYTES);
    must_answer(world_ask(frozen, "ping", wanted, ANSWER_BYTES));
    must_say(p, &restored, "ping", wanted);
    (void)world_image_learn(image, restored.pid);
    for (int i = 0; i < WORK_ROUNDS; i++) {
        char worked[ANSWER_BYTES] = "";
        must_answer(world_ask(frozen, "work", worked, sizeof worked));
        must_say(p, &restored, "work", worked);
    }
    (void)world_stop(&restored);
}

static double pss_mib(pid_t pid)
{
    char path[64];
    char line[256];
    double kib = 0;
    (void)snprintf(path, sizeof path, "/proc/%d/smaps_rollup", (int)pid);
    FILE *f = fopen(path, "re");
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        if (strncmp(line, "Pss:", 4) == 0) {
            kib = strtod(line + 4, nullptr);
        }
    }
    if (f != nullptr) {
        (void)fclose(f);
    }
    return kib / 1024;
}

static double instances_mib(const struct program *p, const struct world_image *image, int count)
{
    static struct world all[INSTANCES_MAX];
    char answer[ANSWER_BYTES];
    double sum = 0;
    for (int i = 0; i < count; i++) {
        start(&all[i], p, image);
        must_answer(world_ask(&all[i], "ping", answer, sizeof answer));
    }
    for (int i = 0; i < count; i++) {
        sum += pss_mib(all[i].pid);
    }
    for (int i = 0; i < count; i++) {
        (void)world_stop(&all[i]);
    }
    return sum;
}

static void measure(const struct program *p, int rounds, int instances)
{
    char name[32];
    char answer[ANSWER_BYTES];
    struct world w;
    struct world_image image;
    start(&w, p, nullptr);
    for (int i = 0; i < REHEARSALS; i++) {
        must_answer(world_ask(&w, "ping", answer, sizeof answer));
    }
    double before = now_ms();
    world_checkpoint(w.pid, &image);
    double took = now_ms() - before;
    if (image.exit_code != 0) {
        (void)fprintf(stderr, "snapshot_bench: %s: %s\n", p->name, image.said);
        exit(1);
    }
    report(p->name, "checkpoint", took, "ms");
    check_work(p, &w, &image, answer);
    (void)world_stop(&w);
    report_starts(p, &image, answer, rounds);
    (void)snprintf(name, sizeof name, "%d_cold", instances);
    report(p->name, name, instances_mib(p, nullptr, instances), "MiB");
    (void)snprintf(name, sizeof name, "%d_restored", instances);
    report(p->name, name, instances_mib(p, &image, instances), "MiB");
    world_image_close(&image);
}

int main(int argc, char **argv)
{
    long rounds = argc > 1 ? strtol(argv[1], nullptr, 10) : ROUNDS_DEFAULT;
    long instances = argc > 2 ? strtol(argv[2], nullptr, 10) : INSTANCES_DEFAULT;
    if (argc > 3 || rounds < 1 || rounds > ROUNDS_MAX || instances < 1 ||
        instances > INSTANCES_MAX) {
        (void)fprintf(stderr, "usage: snapshot_bench [ROUNDS [INSTANCES]]\n");
        return 2;
    }
    if (geteuid() != 0) {
        (void)printf("SKIP bench: namespaces and ptrace need root\n");
        return 77;
    }
    for (size_t i = 0; i < countof(programs); i++) {
        if (access(programs[i].args[0], X_OK) == 0) {
            measure(&programs[i], (int)rounds, (int)instances);
        }
    }
    return 0;
}
