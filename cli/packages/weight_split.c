#include "cli/packages/weight_split.h"

#include "common/check.h"

#include <stdlib.h>
#include <string.h>

enum {
    SMALL_FILE_PART = 2048, /* A file below this part of a layer is small: 8 MiB. */
    GROWTH_MAX = 15,        /* 240 GiB, which leaves space for the metadata */
};

uint64_t weight_layer_bytes(void)
{
    const char *text = getenv(WEIGHT_LAYER_VARIABLE);
    const uint64_t bytes = text != nullptr ? strtoull(text, nullptr, 10) : 0;
    if (bytes < SMALL_FILE_PART || bytes > WEIGHT_LAYER_BYTES) {
        return WEIGHT_LAYER_BYTES;
    }
    return bytes;
}

static bool fits_one_layer(const struct weight_model *m, uint64_t bytes_max)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < m->count; i++) {
        bytes += m->files[i].bytes;
    }
    return bytes <= bytes_max || m->count == 1;
}

static void model_split(struct weight_model *m, uint64_t bytes_max, uint64_t large_bytes)
{
    const bool fits = fits_one_layer(m, bytes_max);
    uint64_t used = 0;
    m->layers = 1;
    for (struct weight_file *f = m->files; f < m->files + m->count; f++) {
        if (fits || f->bytes < large_bytes) {
            f->layer = 0;
            continue;
        }
        if (m->layers == 1 || used + f->bytes > bytes_max) {
            m->layers++;
            used = 0;
        }
        used += f->bytes;
        f->layer = m->layers - 1;
    }
}

void weight_split(struct weight_model *models, size_t count, size_t layers_max,
                  uint64_t layer_bytes)
{
    CHECK(layer_bytes >= SMALL_FILE_PART && layer_bytes <= WEIGHT_LAYER_BYTES);
    /* Many small models must not force a large model into one layer. They are merged instead. */
    const size_t with_half = count + layers_max / 2;
    const size_t allowed = with_half > layers_max ? with_half : layers_max;
    for (uint64_t growth = 1; growth <= GROWTH_MAX; growth++) {
        size_t layers = 0;
        for (size_t i = 0; i < count; i++) {
            model_split(&models[i], growth * layer_bytes, layer_bytes / SMALL_FILE_PART);
            layers += models[i].layers;
        }
        if (layers <= allowed) {
            return;
        }
    }
}

/* Of parts with the same size, the last. */
static size_t smallest_except(const struct build *b, size_t except)
{
    size_t best = SIZE_MAX;
    for (size_t i = 0; i < b->parts_count; i++) {
        if (i != except && (best == SIZE_MAX || b->parts[i].bytes <= b->parts[best].bytes)) {
            best = i;
        }
    }
    return best;
}

void weight_parts_merge(struct build *b, size_t most)
{
    CHECK(most > 0);
    while (b->parts_count > most) {
        const size_t x = smallest_except(b, SIZE_MAX), y = smallest_except(b, x);
        struct build_part *first = &b->parts[x < y ? x : y], *second = &b->parts[x < y ? y : x];
        first->identity = build_text(b, "%s\n%s", first->identity, second->identity);
        first->recipe = build_text(b, "%s%s", first->recipe, second->recipe);
        first->bytes += second->bytes;
        b->parts_count--;
        memmove(second, second + 1, (size_t)(b->parts + b->parts_count - second) * sizeof *second);
    }
}
