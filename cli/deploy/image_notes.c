#include "cli/deploy/image_notes.h"

#include "common/manifest/build_keys.h"
#include "common/manifest/root.h"
#include "proto/image_run.h"

#include <string.h>

static void pin_tell(const struct deployment *d)
{
    if (d->spec.image_source_count == 0 || strchr(d->spec.image_source[0].text, '@') != NULL) {
        return;
    }
    for (const struct deployment_layer *l = d->layers; l < d->layers + d->layers_count; l++) {
        const char *at = l->lock != NULL && strcmp(l->pin, d->spec.image) == 0
                             ? strstr(l->lock, "@sha256:")
                             : NULL;
        if (at != NULL) {
            (void)fprintf(
                stderr, "%s: %s is pinned to %.*s; to follow the tag, delete %s and deploy again\n",
                d->spec.name, d->spec.image_source[0].text,
                (int)strspn(at + 1, "sh:0123456789abcdef"), at + 1, l->lock_name);
        }
    }
}

/* The root of packages.debian has no configuration that a new import could add. */
static void age_tell(const struct deployment *d)
{
    if (d->spec.packages_debian_count == 0 && !deployment_cluster_is_older(d, IMAGE_RUN_VERSION)) {
        (void)fprintf(stderr,
                      "warning: %s: an earlier release imported its image, so the image's owners, "
                      "USER, EXPOSE and /app do not apply; import it again with %s\n",
                      d->spec.name,
                      d->spec.image_source_count > 0 ? "skep deploy --rebuild"
                                                     : "skep image import, and deploy");
    }
}

static void user_tell(const struct deployment *d, const struct record *image)
{
    const char *error = record_value(image, "user_error");
    if (error[0] != '\0' && spec_root_wants_writable(&d->spec) &&
        !spec_root_needs_writable(&d->spec)) {
        (void)fprintf(stderr, "warning: %s: ", d->spec.name);
        output_text(stderr, error);
        (void)fputs(", so the function runs as user 1000\n", stderr);
    }
}

static bool port_is_set(const struct function_spec *f, const char *image_env)
{
    bool set =
        strncmp(image_env, "PORT=", strlen("PORT=")) == 0 || strstr(image_env, " PORT=") != NULL;
    for (size_t i = 0; i < f->env_count; i++) {
        set = set || strcmp(f->env[i].key, "PORT") == 0;
    }
    return set;
}

static void entrypoint_tell(const struct deployment *d, const struct record *image)
{
    const char *ports = record_value(image, "ports");
    if (record_is(image, "has_app", "true") && !spec_has_dockerfile(&d->spec) &&
        !spec_code_is_apart(&d->spec)) {
        (void)fprintf(stderr, "%s: /app comes from the image, not from this project's files\n",
                      d->spec.name);
    }
    if (ports[0] == '\0' && spec_is_built(&d->spec) &&
        !port_is_set(&d->spec, record_value(image, "env"))) {
        (void)fprintf(stderr,
                      "note: %s: its image exposes no port; unless the server listens on "
                      "$PORT (8080), set env.PORT to its HTTP port\n",
                      d->spec.name);
    }
    if (ports[0] != '\0' && record_value(image, "http_port")[0] == '\0' &&
        !port_is_set(&d->spec, record_value(image, "env"))) {
        (void)fprintf(stderr, "warning: %s: its image exposes ", d->spec.name);
        output_text(stderr, ports);
        (void)fputs("; unless the server listens on $PORT, set env.PORT to its HTTP port\n",
                    stderr);
    }
}

void image_notes_print(const struct deployment *d)
{
    pin_tell(d);
    const bool as_built = spec_runs_image_as_built(&d->spec);
    if (!as_built && !spec_root_wants_writable(&d->spec)) {
        return;
    }
    struct arena a = {0};
    const struct record *image = deployment_image_find(d, d->spec.image, &a);
    if (image != NULL && !record_is(image, "keeps_owners", "true")) {
        age_tell(d);
    } else if (image != NULL) {
        user_tell(d, image);
        if (as_built) {
            entrypoint_tell(d, image);
        }
    }
    arena_close(&a);
}
