/* Other names of commands, which work but appear in no help. */
#include "cli/syntax.h"

#include <stdcountof.h>
#include <string.h>

/* Whole names. */
static const struct {
    const char *noun, *verb, *meant_noun, *meant_verb;
} names[] = {
    {"status", nullptr, "cluster", "status"}, {"invocation", "cancel", "cancel", nullptr},
    {"invocation", "logs", "logs", nullptr},  {"invocation", "result", "result", nullptr},
    {"function", "call", "call", nullptr},    {"function", "deploy", "deploy", nullptr},
    {"function", "logs", "logs", nullptr},
};

/* Second words, for each noun that lacks them. */
static const struct pair verbs[] = {
    {.key = "rm", .value = "delete"},     {.key = "rm", .value = "remove"},
    {.key = "remove", .value = "delete"}, {.key = "delete", .value = "remove"},
    {.key = "ls", .value = "list"},       {.key = "get", .value = "show"},
    {.key = "describe", .value = "show"},
};

const struct verb_row *spelling_find(const char *noun, const char *verb, bool *has_verb)
{
    for (size_t i = 0; i < countof(names); i++) {
        *has_verb = names[i].verb != nullptr;
        if (strcmp(names[i].noun, noun) == 0 &&
            (!*has_verb || (verb != nullptr && strcmp(names[i].verb, verb) == 0))) {
            return syntax_find(names[i].meant_noun, names[i].meant_verb);
        }
    }
    *has_verb = true;
    /* skep cluster delete would read as the end of the cluster, and remove a scheduler. */
    if (verb == nullptr || strcmp(noun, "cluster") == 0) {
        return nullptr;
    }
    for (size_t i = 0; i < countof(verbs); i++) {
        if (strcmp(verbs[i].key, verb) == 0 && syntax_find(noun, verbs[i].value) != nullptr) {
            return syntax_find(noun, verbs[i].value);
        }
    }
    return nullptr;
}

void spelling_each(void (*found)(const char *noun, const char *verb, const struct verb_row *meant))
{
    for (size_t i = 0; i < countof(names); i++) {
        found(names[i].noun, names[i].verb, syntax_find(names[i].meant_noun, names[i].meant_verb));
    }
    for (size_t i = 0; i < skep_syntax.verbs_count; i++) {
        const struct verb_row *v = &skep_syntax.verbs[i];
        for (size_t k = 0; v->verb != nullptr && k < countof(verbs); k++) {
            const char *verb = verbs[k].key;
            bool has_verb = true;
            const bool is_own_name = syntax_find(v->noun, verb) != nullptr;
            if (!is_own_name && strcmp(v->verb, verbs[k].value) == 0 &&
                spelling_find(v->noun, verb, &has_verb) == v) {
                found(v->noun, verb, v);
            }
        }
    }
}
