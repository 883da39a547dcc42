#include "tests/bench/openb.h"

#include "common/check.h"
#include "tests/bench/bench_draw.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { LINE_BYTES_MAX = 1024, FIELDS_MAX = 6 };

static FILE *file_open(const struct openb *t, const char *before, const char *name,
                       const char *behind)
{
    char path[4096];
    (void)snprintf(path, sizeof path, "%s/%s%s%s", t->folder, before, name, behind);
    FILE *f = fopen(path, "re");
    if (f == nullptr && strncmp(before, "csv/", 4) == 0) {
        (void)fprintf(stderr, "%s: %s\n", path, strerror(errno));
        exit(2);
    }
    return f;
}

struct line {
    char text[LINE_BYTES_MAX];
    const char *fields[FIELDS_MAX]; /* "" where the line has fewer */
};

static bool line_read(FILE *f, struct line *l)
{
    char *rest = fgets(l->text, sizeof l->text, f);
    if (rest == nullptr) {
        return false;
    }
    for (size_t i = 0; i < FIELDS_MAX; i++) {
        l->fields[i] = rest == nullptr ? "" : strsep(&rest, ",\r\n");
    }
    return true;
}

static struct openb_row row_of(const struct line *l)
{
    return (struct openb_row){.cpu_millis = (uint32_t)atol(l->fields[1]),
                              .memory_mib = (uint32_t)atol(l->fields[2]),
                              .gpus = (uint32_t)atol(l->fields[3]),
                              .model = ""};
}

static const char *word_for(struct openb *t, const char *list)
{
    size_t i = 0;
    char text[sizeof t->lists[0].text];
    (void)snprintf(text, sizeof text, "|%s|", list);
    while (i < t->lists_count && strcmp(t->lists[i].text, text) != 0) {
        i++;
    }
    if (i == t->lists_count) {
        CHECK(t->lists_count++ < OPENB_LISTS_MAX);
        memcpy(t->lists[i].text, text, sizeof text);
        (void)snprintf(t->lists[i].word, sizeof t->lists[i].word, "L%zu", i);
    }
    return t->lists[i].word;
}

static const char *name_for(struct openb *t, const char *model)
{
    char text[sizeof t->models[0].text];
    (void)snprintf(text, sizeof text, "|%s|", model);
    for (size_t i = 0; i < t->models_count; i++) {
        if (strcmp(t->models[i].text, text) == 0) {
            return t->models[i].name;
        }
    }
    CHECK(t->models_count < OPENB_LISTS_MAX);
    memcpy(t->models[t->models_count].text, text, sizeof text);
    char *name = t->models[t->models_count++].name;
    const size_t size = sizeof t->models[0].name;
    (void)snprintf(name, size, "%.30s", model);
    for (size_t i = 0; i < t->lists_count; i++) {
        if (strstr(t->lists[i].text, text) != nullptr) {
            (void)snprintf(name + strlen(name), size - strlen(name), " %s", t->lists[i].word);
        }
    }
    return name;
}

static bool ask_the_same(const struct openb_row *a, const struct openb_row *b)
{
    return a->cpu_millis == b->cpu_millis && a->memory_mib == b->memory_mib && a->gpus == b->gpus &&
           a->gpu_millis == b->gpu_millis && strcmp(a->model, b->model) == 0;
}

static void pods_load(struct openb *t)
{
    FILE *f = file_open(t, "csv/openb_pod_list_", t->name, ".csv");
    struct line l;
    CHECK(line_read(f, &l));
    while (line_read(f, &l)) {
        CHECK(t->pods_count < OPENB_ROWS_MAX);
        struct openb_row *pod = &t->pods[t->pods_count++];
        *pod = row_of(&l);
        pod->gpu_millis = pod->gpus == 0 ? 0 : (uint32_t)atol(l.fields[4]);
        if (pod->gpus > 0 && l.fields[5][0] != '\0') {
            pod->model = word_for(t, l.fields[5]);
        }
        while (!ask_the_same(&t->pods[pod->shape], pod)) {
            pod->shape++;
        }
    }
    (void)fclose(f);
}

static void nodes_load(struct openb *t)
{
    FILE *f = file_open(t, "csv/openb_node_list_", "gpu_node", ".csv");
    struct line l;
    CHECK(line_read(f, &l));
    while (line_read(f, &l)) {
        CHECK(t->nodes_count < OPENB_ROWS_MAX);
        struct openb_row *node = &t->nodes[t->nodes_count++];
        *node = row_of(&l);
        node->model = name_for(t, l.fields[4]);
        t->gpu_millis += (uint64_t)node->gpus * 1000;
    }
    (void)fclose(f);
}

void openb_load(struct openb *t, const char *folder, const char *name)
{
    memset(t, 0, sizeof *t);
    t->folder = folder;
    t->name = name;
    pods_load(t);
    nodes_load(t);
    CHECK(t->pods_count > 0 && t->gpu_millis > 0);
}

size_t openb_arrivals(const struct openb *t, size_t run, uint32_t out[static OPENB_ARRIVALS_MAX])
{
    FILE *f = file_open(t, "arrivals/openb_pod_list_", t->name, ".txt");
    uint64_t seed = run;
    size_t count = OPENB_ARRIVALS_MAX;
    if (f == nullptr) {
        for (size_t i = 0; i < count; i++) {
            out[i] = (uint32_t)bench_draw(&seed, t->pods_count);
        }
        return count;
    }
    for (size_t line = 0; line <= run; line++) {
        CHECK(fscanf(f, "%*u %zu", &count) == 1 && count <= OPENB_ARRIVALS_MAX);
        for (size_t i = 0; i < count; i++) {
            CHECK(fscanf(f, "%u", &out[i]) == 1 && out[i] < t->pods_count);
        }
    }
    (void)fclose(f);
    return count;
}

double openb_published_fgd(const struct openb *t)
{
    FILE *f = file_open(t, "published/", "summary_unallocated_pct", ".csv");
    char workload[128];
    double found = -1;
    struct line l;
    if (f == nullptr) {
        return found;
    }
    (void)snprintf(workload, sizeof workload, "openb_pod_list_%s", t->name);
    while (line_read(f, &l)) {
        if (strcmp(l.fields[0], workload) == 0 && strstr(l.fields[1], "FGD") != nullptr &&
            strcmp(l.fields[2], "100") == 0) {
            found = atof(l.fields[3]);
        }
    }
    (void)fclose(f);
    return found;
}
