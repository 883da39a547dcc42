#include "common/config/context_yaml.h"

#include "common/formats/yamldoc.h"

#include <yaml.h>

/* libyaml numbers the nodes of a document from 1, and returns 0 after a failure. */
static int text_add(yaml_document_t *d, const char *text)
{
    return yaml_document_add_scalar(d, nullptr, (const yaml_char_t *)text, -1,
                                    YAML_PLAIN_SCALAR_STYLE);
}

static bool pair_add(yaml_document_t *d, int map, const char *key, int value)
{
    const int name = text_add(d, key);
    return map != 0 && name != 0 && value != 0 &&
           yaml_document_append_mapping_pair(d, map, name, value);
}

static bool entry_add(yaml_document_t *d, int list, int entry)
{
    return entry != 0 && yaml_document_append_sequence_item(d, list, entry);
}

static int context_add(yaml_document_t *d, const struct context *c)
{
    const int map = yaml_document_add_mapping(d, nullptr, YAML_ANY_MAPPING_STYLE);
    const int list = yaml_document_add_sequence(d, nullptr, YAML_ANY_SEQUENCE_STYLE);
    bool ok = pair_add(d, map, "name", text_add(d, c->name)) &&
              pair_add(d, map, "schedulers", list) && pair_add(d, map, "ca", text_add(d, c->ca)) &&
              pair_add(d, map, "cert", text_add(d, c->cert)) &&
              pair_add(d, map, "key", text_add(d, c->key));
    for (uint32_t i = 0; ok && i < c->schedulers_count; i++) {
        ok = entry_add(d, list, text_add(d, c->schedulers[i]));
    }
    return ok ? map : 0;
}

static struct status document_emit(yaml_emitter_t *emitter, const struct context_config *c)
{
    yaml_document_t d;
    if (!yaml_document_initialize(&d, nullptr, nullptr, nullptr, 1, 1)) {
        return status_of(STATUS_NOMEM);
    }
    const int map = yaml_document_add_mapping(&d, nullptr, YAML_ANY_MAPPING_STYLE);
    const int list = yaml_document_add_sequence(&d, nullptr, YAML_ANY_SEQUENCE_STYLE);
    bool ok = (c->current == nullptr || pair_add(&d, map, "current", text_add(&d, c->current))) &&
              pair_add(&d, map, "contexts", list);
    for (uint32_t i = 0; ok && i < c->contexts_count; i++) {
        ok = entry_add(&d, list, context_add(&d, &c->contexts[i]));
    }
    if (!ok) {
        yaml_document_delete(&d);
        return status_of(STATUS_INVALID);
    }
    /* The emitter deletes the document, even if it fails. */
    if (!yaml_emitter_dump(emitter, &d) || !yaml_emitter_close(emitter)) {
        return status_of(STATUS_NOMEM);
    }
    return status_ok();
}

struct context_output {
    struct buffer text;
    struct status status;
};

/* Keeps the first error for the caller, and lets the emitter finish the document. */
static int output_append(void *data, unsigned char *bytes, size_t size)
{
    struct context_output *o = data;
    if (status_is_ok(o->status)) {
        o->status = o->text.size + size > YAMLDOC_BYTES_MAX ? status_of(STATUS_LIMIT)
                                                            : buffer_append(&o->text, bytes, size);
    }
    return 1;
}

struct status context_yaml_write(const struct context_config *c, struct buffer *out)
{
    yaml_emitter_t emitter;
    struct context_output o = {.status = status_ok()};
    if (!yaml_emitter_initialize(&emitter)) {
        return status_of(STATUS_NOMEM);
    }
    yaml_emitter_set_output(&emitter, output_append, &o);
    struct status s = document_emit(&emitter, c);
    yaml_emitter_delete(&emitter);
    s = status_is_ok(s) ? o.status : s;
    s = status_is_ok(s) ? buffer_append(out, o.text.data, o.text.size) : s;
    buffer_close(&o.text);
    return s;
}
