#include "scheduler/placement/gpu_mix.h"

#include <math.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>

enum {
    COUNTED_MAX = 100000, /* then all counts are halved, so that the mix follows a change */
    REFIT_ARRIVALS_MAX = 16384,
};

struct gpu_mix_count {
    struct shape shape;
    uint64_t count;
    uint64_t first; /* the arrival that brought it */
    UT_hash_handle hh;
};

static void count_drop(struct gpu_mix *m, struct tags *tags, struct gpu_mix_count *c)
{
    CHECK(m->counts != nullptr);
    HASH_DELETE(hh, m->counts, c);
    tags_release(tags, c->shape.model);
    mem_free(c);
}

static void columns_clear(struct gpu_mix *m, struct tags *tags)
{
    for (size_t i = 0; i < m->columns_count; i++) {
        tags_release(tags, m->columns[i].model);
    }
    m->columns_count = 0;
    memset(m->shares, 0, sizeof m->shares);
}

void gpu_mix_close(struct gpu_mix *m, struct tags *tags)
{
    while (m->counts != nullptr) {
        count_drop(m, tags, m->counts);
    }
    columns_clear(m, tags);
}

/* Halves all counts. Of the shapes that are down to one, every other goes. */
static void fade(struct gpu_mix *m, struct tags *tags)
{
    struct gpu_mix_count *c, *next;
    bool goes = false;
    m->counted = 0;
    HASH_ITER(hh, m->counts, c, next) {
        goes ^= c->count == 1;
        if (c->count == 1 && goes) {
            count_drop(m, tags, c);
        } else {
            c->count = c->count == 1 ? 1 : c->count / 2;
            m->counted += c->count;
        }
    }
}

bool gpu_mix_note(struct gpu_mix *m, struct tags *tags, const struct shape *s)
{
    struct gpu_mix_count *c;
    HASH_FIND(hh, m->counts, s, SHAPE_KEY_BYTES, c);
    if (c == nullptr) {
        while (HASH_COUNT(m->counts) == GPU_MIX_SHAPES_MAX) {
            fade(m, tags);
        }
        c = mem_must(mem_alloc(sizeof *c));
        *c = (struct gpu_mix_count){.shape = *s, .first = m->arrivals};
        tag_keep(s->model);
        HASH_ADD(hh, m->counts, shape, SHAPE_KEY_BYTES, c);
    }
    c->count++;
    if (++m->counted > COUNTED_MAX) {
        fade(m, tags);
    }
    return ++m->arrivals >= m->refit_at || (s->gpus > 0 && m->columns_count == 0);
}

/* 0 for equal amounts, near 2 where one is many times the other. */
static float apart(float a, float b)
{
    return 2 * fabsf(a - b) / (a + b + 1);
}

/* Leaves out memory and the kind of device. */
static float distance_by_size(const struct shape *a, const struct shape *b)
{
    return apart((float)a->cpu_millis, (float)b->cpu_millis) +
           fabsf((float)a->gpu_millis - (float)b->gpu_millis) * (4.0F / DEVICE_MILLIS) +
           (a->gpus == b->gpus ? 0 : 4 + apart((float)a->gpus, (float)b->gpus));
}

static float distance(const struct shape *a, const struct shape *b)
{
    const bool same_kind = a->model == b->model && a->gpu_memory_bytes == b->gpu_memory_bytes;
    return distance_by_size(a, b) + apart((float)a->memory_bytes, (float)b->memory_bytes) / 2 +
           (same_kind ? 0.0F : 2.0F);
}

/* The index of the nearest of some shapes; *how_far is infinite when there are none. */
static size_t nearest(const struct shape *all, size_t count, const struct shape *s, float *how_far)
{
    size_t best = 0;
    *how_far = INFINITY;
    for (size_t i = 0; i < count; i++) {
        const float d = distance(&all[i], s);
        if (d < *how_far) {
            *how_far = d;
            best = i;
        }
    }
    return best;
}

struct weighed {
    uint64_t weight;
    const struct gpu_mix_count *of;
};

static int heaviest_first(const void *x, const void *y)
{
    const struct weighed *a = x, *b = y;
    if (a->weight != b->weight) {
        return a->weight > b->weight ? -1 : 1;
    }
    return (a->of->first > b->of->first) - (a->of->first < b->of->first);
}

static void columns_fit(struct gpu_mix *m, struct weighed *all, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        all[i].weight = all[i].of->count * all[i].of->shape.gpus * all[i].of->shape.gpu_millis;
    }
    qsort(all, count, sizeof *all, heaviest_first);
    float total = 0, how_far;
    for (size_t i = 0; i < count && all[i].weight > 0; i++) {
        const struct gpu_mix_count *c = all[i].of;
        size_t column = i;
        if (i < GPU_MIX_COLUMNS_MAX) {
            m->columns[m->columns_count++] = c->shape;
            tag_keep(c->shape.model);
        } else {
            column = nearest(m->columns, m->columns_count, &c->shape, &how_far);
        }
        m->shares[column] += (float)c->count;
        total += (float)c->count;
    }
    for (size_t i = 0; i < m->columns_count; i++) {
        m->shares[i] /= total;
        m->needs.cpu_millis[i] = (float)m->columns[i].cpu_millis;
        m->needs.memory_bytes[i] = (float)m->columns[i].memory_bytes;
        m->needs.gpus[i] = (float)m->columns[i].gpus;
        m->needs.gpu_millis[i] = (float)m->columns[i].gpu_millis;
    }
}

/* Takes frequent shapes that lie far from those taken, then nearer ones while there is room. */
static size_t samples_pick(struct weighed *all, size_t count, struct shape *out)
{
    static const float distances[] = {0.25F, 0.06F, 0.015F};
    for (size_t i = 0; i < count; i++) {
        all[i].weight = all[i].of->count;
    }
    qsort(all, count, sizeof *all, heaviest_first);
    size_t picked = 0;
    for (size_t round = 0; round < countof(distances); round++) {
        for (size_t i = 0; i < count && picked < GPU_MIX_SAMPLES_MAX; i++) {
            struct shape s = all[i].of->shape;
            float how_far;
            s.model = nullptr;
            s.gpu_memory_bytes = 0;
            (void)nearest(out, picked, &s, &how_far);
            if (how_far > distances[round]) {
                out[picked++] = s;
            }
        }
    }
    return picked;
}

/* A new sample takes the place of one that is none any more, or else a new place. */
static void samples_put(struct gpu_mix *m, const struct shape *picked, size_t count)
{
    bool stays[GPU_MIX_SAMPLES_MAX] = {false}, known[GPU_MIX_SAMPLES_MAX] = {false};
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < m->samples_count && !known[i]; k++) {
            known[i] = shape_equals(&picked[i], &m->samples[k]);
            stays[k] |= known[i];
        }
    }
    size_t place = 0;
    for (size_t i = 0; i < count; i++) {
        if (known[i]) {
            continue;
        }
        while (stays[place]) {
            place++;
        }
        m->samples[place++] = picked[i];
    }
    m->samples_count = place > m->samples_count ? place : m->samples_count;
}

void gpu_mix_refit(struct gpu_mix *m, struct tags *tags)
{
    struct weighed *all = mem_must(mem_zalloc(HASH_COUNT(m->counts), sizeof *all));
    struct shape picked[GPU_MIX_SAMPLES_MAX];
    size_t count = 0;
    for (const struct gpu_mix_count *c = m->counts; c != nullptr; c = c->hh.next) {
        all[count++].of = c;
    }
    columns_clear(m, tags);
    columns_fit(m, all, count);
    samples_put(m, picked, samples_pick(all, count, picked));
    mem_free(all);
    const uint64_t pause = 1 + m->arrivals / 4;
    m->refit_at = m->arrivals + (pause < REFIT_ARRIVALS_MAX ? pause : REFIT_ARRIVALS_MAX);
    m->version++;
}

size_t gpu_mix_sample_for(const struct gpu_mix *m, const struct shape *s)
{
    size_t best = 0;
    float least = INFINITY;
    for (size_t i = 0; i < m->samples_count && least > 0; i++) {
        const float d = distance_by_size(&m->samples[i], s);
        if (d < least) {
            least = d;
            best = i;
        }
    }
    return best;
}

const float *gpu_mix_columns_of(const struct gpu_mix *m, struct device_kind *k)
{
    if (k->mix_version != m->version) {
        k->mix_version = m->version;
        for (size_t i = 0; i < GPU_MIX_COLUMNS_MAX; i++) {
            k->columns[i] = i < m->columns_count && device_kind_suits(k, &m->columns[i]) ? 1 : 0;
        }
    }
    return k->columns;
}
