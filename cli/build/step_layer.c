#include "cli/build/step_layer.h"

#include "common/mem.h"
#include "common/store/digest.h"
#include "common/utf8.h"

#include <endian.h>
#include <stdio.h>
#include <string.h>

#define KEY_FORMAT "step 1" /* A new value invalidates all cached steps. */

/* A mount could hide the directory, or stand in for it. */
size_t step_layer_span(const struct step *steps, size_t count)
{
    size_t span = 1;
    while (span < count && steps[span - 1].kind == STEP_DIRECTORY &&
           steps[span].mounts_count + steps[span].volumes_count == 0 && !steps[span].packages) {
        span++;
    }
    return span;
}

void step_layer_line(const struct step_layer *l, char out[IMAGE_STEP_BYTES_MAX + 1])
{
    out[0] = '\0';
    if (l->count == 0) {
        return;
    }
    const struct step *last = &l->steps[l->count - 1];
    (void)snprintf(out, IMAGE_STEP_BYTES_MAX + 1, "%s: %s", last->where, last->text);
    for (char *at = out; *at != '\0'; at += utf8_size(at)) {
        if (utf8_size(at) == 0) { /* The cut may have split a character. */
            *at = '?';
        }
    }
}

static void bytes_add(struct digester *d, const void *data, size_t size)
{
    (void)mem_must(status_is_ok(digester_add(d, bytes_of(data, size))) ? d : nullptr);
}

static void number_add(struct digester *d, uint64_t number)
{
    bytes_add(d, &(uint64_t){htole64(number)}, sizeof number);
}

static void text_add(struct digester *d, const char *text)
{
    bytes_add(d, text != nullptr ? text : "", text != nullptr ? strlen(text) + 1 : 1);
}

static void words_add(struct digester *d, struct exec_words words)
{
    number_add(d, words.count);
    for (size_t i = 0; i < words.count; i++) {
        text_add(d, words.items[i]);
    }
}

static void texts_add(struct digester *d, const struct text *texts, size_t count)
{
    number_add(d, count);
    for (size_t i = 0; i < count; i++) {
        text_add(d, texts[i].text);
    }
}

static struct digest finish(struct digester *d)
{
    struct digest digest;
    (void)mem_must(status_is_ok(digester_finish(d, &digest)) ? d : nullptr);
    digester_close(d);
    return digest;
}

static struct digest config_digest(const struct image_spec *c)
{
    const struct image_run run = c->run_count > 0 ? *c->run : (struct image_run){};
    struct digester d = {};
    texts_add(&d, c->env, c->env_count);
    text_add(&d, c->workdir);
    texts_add(&d, c->entrypoint, c->entrypoint_count);
    text_add(&d, run.user);
    texts_add(&d, run.ports, run.ports_count);
    texts_add(&d, run.volumes, run.volumes_count);
    texts_add(&d, run.shell, run.shell_count);
    number_add(&d, run.stop_signal);
    number_add(&d, run.entrypoint_words);
    return finish(&d);
}

bool step_layer_config_equals(const struct image_spec *a, const struct image_spec *b)
{
    const struct digest x = config_digest(a), y = config_digest(b);
    return digest_compare(&x, &y) == 0;
}

static void step_add(struct digester *d, const struct step *s)
{
    number_add(d, s->kind);
    text_add(d, s->user);
    words_add(d, s->arg);
    words_add(d, s->env);
    if (s->names.count > 0) { /* The keys of stored steps have nothing here. */
        words_add(d, s->names);
    }
    text_add(d, s->workdir);
    number_add(d, s->offline);
    words_add(d, s->source.paths);
    words_add(d, s->source.excludes);
    number_add(d, s->source.single);
    text_add(d, s->target);
    number_add(d, s->has_mode ? s->mode : UINT64_MAX);
    for (size_t i = 0; i < s->volumes_count; i++) {
        text_add(d, s->volumes[i].path);
        text_add(d, s->volumes[i].shared);
        if (s->volumes[i].read_only) { /* The keys of stored steps have nothing here. */
            text_add(d, "read-only");
        }
    }
}

static void mount_add(struct digester *d, const struct hold_mount *m, const char *content)
{
    number_add(d, m->kind);
    text_add(d, m->target);
    text_add(d, content != nullptr ? content : m->image);
    text_add(d, m->source);
    number_add(d, m->write);
    number_add(d, m->mode);
    number_add(d, m->uid);
    number_add(d, m->gid);
}

struct digest step_layer_key(const struct step_layer *l)
{
    const struct digest content = l->count > 0 ? l->files.digest : config_digest(l->config);
    struct digester d = {};
    text_add(&d, KEY_FORMAT);
    text_add(&d, l->parent);
    bytes_add(&d, &content, sizeof content);
    number_add(&d, l->count);
    for (size_t i = 0; i < l->count; i++) {
        step_add(&d, &l->steps[i]);
    }
    number_add(&d, l->mounts_count);
    for (size_t i = 0; i < l->mounts_count; i++) {
        mount_add(&d, &l->mounts[i], l->contents[i]);
    }
    for (size_t i = 0; i < l->needs.secrets_count; i++) {
        if (l->needs.secrets[i].variables) {
            text_add(&d, l->needs.secrets[i].name);
        }
    }
    number_add(&d, l->needs.gpu_count);
    text_add(&d, l->needs.gpu_model);
    for (size_t i = 0; i < l->needs.layers_count; i++) {
        text_add(&d, l->needs.layers[i].key);
        text_add(&d, l->needs.layers[i].value);
    }
    return finish(&d);
}
