#include "cli/syntax.h"

#include "common/check.h"

#include <string.h>

const struct verb_row *syntax_find(const char *noun, const char *verb)
{
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        const struct verb_row *v = &skep_syntax.verbs[i];
        bool same =
            verb == nullptr ? v->verb == nullptr : v->verb != nullptr && strcmp(v->verb, verb) == 0;
        if (same && strcmp(v->noun, noun) == 0) {
            return v;
        }
    }
    return nullptr;
}

const struct verb_row *syntax_first(const char *noun)
{
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        if (strcmp(skep_syntax.verbs[i].noun, noun) == 0) {
            return &skep_syntax.verbs[i];
        }
    }
    return nullptr;
}

void syntax_name(const struct verb_row *v, char out[VERB_NAME_BYTES])
{
    (void)snprintf(out, VERB_NAME_BYTES, "%s%s%s", v->noun, v->verb == nullptr ? "" : " ",
                   v->verb == nullptr ? "" : v->verb);
}

static bool is_alias_of(const struct verb_row *alias, const struct verb_row *v)
{
    char name[VERB_NAME_BYTES];
    syntax_name(v, name);
    return alias->alias_of != nullptr && strcmp(alias->alias_of, name) == 0;
}

const struct verb_row *syntax_resolve(const struct verb_row *v)
{
    for (size_t i = 0; v->alias_of != nullptr; i++) {
        CHECK(i < skep_syntax.verbs_count);
        v = is_alias_of(v, &skep_syntax.verbs[i]) ? &skep_syntax.verbs[i] : v;
    }
    return v;
}

const struct verb_row *syntax_alias(const struct verb_row *v)
{
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        if (is_alias_of(&skep_syntax.verbs[i], v)) {
            return &skep_syntax.verbs[i];
        }
    }
    return nullptr;
}

const struct verb_option *syntax_option(const struct verb_row *v, size_t at)
{
    for (const struct verb_option *o = v->options; o != nullptr && o->name != nullptr; o++) {
        if (at-- == 0) {
            return o;
        }
    }
    for (size_t i = 0; skep_syntax.common[i].name != nullptr; i++) {
        if ((v->flags & (1U << i)) != 0 && at-- == 0) {
            return &skep_syntax.common[i];
        }
    }
    return nullptr;
}

const struct option_field *syntax_field(const struct verb_option *o)
{
    const char *name = o->field != nullptr ? o->field : o->name;
    for (size_t i = 0; option_fields[i].name != nullptr; i++) {
        if (strcmp(option_fields[i].name, name) == 0) {
            return &option_fields[i];
        }
    }
    return nullptr;
}

char syntax_letter(const struct verb_option *o)
{
    const struct option_field *f = syntax_field(o);
    if (f == nullptr || o->letter != '\0') {
        return o->letter;
    }
    return f->letter;
}

const char *syntax_other_name(const struct verb_option *o)
{
    return strcmp(o->field != nullptr ? o->field : o->name, "in") == 0 ? "namespace" : nullptr;
}

void syntax_label(const struct verb_option *o, char out[OPTION_LABEL_BYTES])
{
    const char letter[] = {'-', syntax_letter(o), ',', ' ', '\0'};
    (void)snprintf(out, OPTION_LABEL_BYTES, "%s--%s%s%s", letter[1] == '\0' ? "" : letter, o->name,
                   o->arg == nullptr ? "" : " ", o->arg == nullptr ? "" : o->arg);
}
