#include "cli/deploy/step_outcomes.h"

#include "common/function/image_ref.h"
#include "common/mem.h"

#include <string.h>
#include <utlist.h>

void step_outcomes_add(struct deployment *d, struct step_outcome outcome)
{
    struct step_outcome *o = mem_must(arena_alloc(&d->arena, sizeof *o));
    *o = outcome;
    o->function = d->spec.name;
    o->where = mem_must(arena_text(&d->arena, o->where, strlen(o->where)));
    o->text = mem_must(arena_text(&d->arena, o->text, strlen(o->text)));
    DL_APPEND(d->steps, o);
}

bool step_outcomes_ran(const struct deployment *d, const struct digest *key)
{
    const struct step_outcome *o = d->steps;
    while (o != nullptr && (o->cached || digest_compare(&o->key, key) != 0)) {
        o = o->next;
    }
    return o != nullptr && d->cli->options.plan == 0;
}

bool step_outcomes_are_pending(const struct deployment *d)
{
    char pin[IMAGE_REF_BYTES];
    image_ref_format(LAYER_STEP_NAME, &(struct digest){}, pin);
    return strcmp(d->spec.image, pin) == 0;
}

void step_outcomes_print(const struct deployment *d)
{
    for (const struct step_outcome *o = d->steps; o != nullptr; o = o->next) {
        if (strcmp(o->function, d->spec.name) == 0) {
            output_text(stdout, o->where);
            (void)fputs(": ", stdout);
            output_text(stdout, o->text);
            (void)puts(o->cached ? " (cached)" : " (would run)");
        }
    }
}

json_t *step_outcomes_json(const struct deployment *d)
{
    json_t *all = nullptr;
    for (const struct step_outcome *o = d->steps; o != nullptr; o = o->next) {
        if (strcmp(o->function, d->spec.name) == 0) {
            all = all != nullptr ? all : json_array();
            (void)json_array_append_new(all, json_pack("{s:s, s:s, s:b}", "source", o->where,
                                                       "step", o->text, "cached", o->cached));
        }
    }
    return all;
}
