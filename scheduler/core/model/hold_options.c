#include "scheduler/core/model/hold_options.h"

#include "proto/volumes.h"
#include "scheduler/core/base/core_internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static uint64_t holder_since_ms(const struct access *access, const char *name)
{
    const struct access_token *k = access_token_find(access, name);
    const struct access_user *u = access_user_find(access, name);
    return k != nullptr ? k->since_ms : u != nullptr ? u->since_ms : 0;
}

struct hold_choice hold_choice_of(const struct core *c, struct id128 hold, struct arena *a)
{
    const struct job *j = jobs_find(&c->catalog.jobs, hold);
    if (j == nullptr || !j->has_options) {
        return (struct hold_choice){.owner = nullptr};
    }
    struct state_job content;
    jobs_content(&c->catalog.jobs, j, a, &content);
    const struct hold_options *o = content.options;
    const struct catalog_image *saved =
        o->saved[0] == '\0' ? nullptr
                            : images_find_pinned(&c->catalog.images, content.function, o->image);
    const bool is_root = saved != nullptr && saved->spec.run_count > 0;
    struct hold_choice choice = {.options = *o,
                                 .owner = content.tenant,
                                 .workdir = is_root ? nullptr : saved,
                                 .saved_root = is_root ? saved : nullptr,
                                 .owner_since_ms =
                                     holder_since_ms(&c->catalog.access, content.tenant)};
    /* A user whose login was an API token keeps that token's directories. */
    const struct access_user *u = access_user_find(&c->catalog.access, content.tenant);
    if (u != nullptr && u->token_user[0] != '\0') {
        choice.owner = mem_must(arena_text(a, u->token_user, strlen(u->token_user)));
        choice.owner_since_ms = u->token_since_ms;
    }
    return choice;
}

bool hold_revision_of(const struct core *c, const struct job *hold, struct digest *out)
{
    if (!hold->has_options) {
        return false;
    }
    struct arena a = {};
    struct state_job content;
    jobs_content(&c->catalog.jobs, hold, &a, &content);
    const bool names = content.options->revision[0] != '\0';
    if (names && !status_is_ok(digest_parse(content.options->revision, out, nullptr))) {
        *out = (struct digest){}; /* No revision has this ID. */
    }
    arena_close(&a);
    return names;
}

bool hold_subdirectory_applies(const struct function_spec *spec, const struct volume_use *v)
{
    for (size_t k = 0; k < spec->volumes_count; k++) {
        if (volume_has_subdirectory(&spec->volumes[k])) {
            return volume_has_subdirectory(v);
        }
    }
    return v->write || volume_is_cache(v);
}

/* No name contains @ or +, so nobody can choose another owner's directory. */
static const char *subdirectory_of(const struct hold_choice *h, const struct volume_use *v,
                                   struct arena *a)
{
    const char *chosen = h->options.subdirectory;
    if (!volume_is_per_owner(v)) {
        return chosen;
    }
    char name[2 * NAME_BYTES_MAX + sizeof "@18446744073709551615+"];
    (void)snprintf(name, sizeof name, "%s@%" PRIu64 "%s%s", h->owner, h->owner_since_ms,
                   chosen[0] != '\0' ? "+" : "", chosen);
    return mem_must(arena_text(a, name, strlen(name)));
}

static void volumes_apply(const struct hold_choice *h, struct arena *a, struct function_spec *spec)
{
    struct volume_use *kept = mem_must(arena_zalloc(a, spec->volumes_count, sizeof *kept));
    size_t count = 0;
    for (const struct volume_use *v = spec->volumes; v < spec->volumes + spec->volumes_count; v++) {
        kept[count] = *v;
        kept[count].subdirectory = h->owner != nullptr && hold_subdirectory_applies(spec, v)
                                       ? subdirectory_of(h, v, a)
                                       : "";
        count += volume_has_subdirectory(&kept[count]) || !volume_has_subdirectory(v);
    }
    spec->volumes = kept;
    spec->volumes_count = count;
}

void hold_choice_apply(const struct hold_choice *h, struct arena *a, struct function_spec *spec)
{
    if (spec->volumes_count > 0) {
        volumes_apply(h, a, spec);
    }
    if (h->owner == nullptr) {
        return;
    }
    spec->snapshot = ""; /* It would carry one hold's files to other instances. */
    if (h->options.image[0] != '\0' && h->workdir == nullptr) {
        spec->image = h->options.image;
        spec->root = "writable";
    }
    if (h->saved_root != nullptr && h->saved_root->spec.saved_layers_count > 0) {
        spec->layers = h->saved_root->spec.saved_layers;
        spec->layers_count = h->saved_root->spec.saved_layers_count;
    }
}
