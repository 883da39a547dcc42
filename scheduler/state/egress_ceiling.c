#include "scheduler/state/egress_ceiling.h"

#include "proto/builders.h"
#include "scheduler/state/catalog.h"

#include <stdio.h>
#include <string.h>

static const char *value_find(const struct catalog *c, const char *key,
                              const struct command_setting *change)
{
    if (change != nullptr && strcmp(change->key, key) == 0) {
        return change->value[0] != '\0' ? change->value : nullptr;
    }
    return catalog_setting_find(c, key, nullptr);
}

struct egress_ceiling egress_ceiling_of(const struct catalog *c, const char *function,
                                        const struct command_setting *change)
{
    struct egress_ceiling ceiling;
    struct name space;
    qname_namespace(function, &space);
    (void)snprintf(ceiling.setting, sizeof ceiling.setting, NAMESPACE_SETTINGS "%s." EGRESS_WORD,
                   space.text);
    ceiling.value = value_find(c, ceiling.setting, change);
    if (ceiling.value == nullptr) {
        (void)snprintf(ceiling.setting, sizeof ceiling.setting, NAMESPACES_SETTINGS EGRESS_WORD);
        ceiling.value = value_find(c, ceiling.setting, change);
    }
    return ceiling;
}

/* A value that this build cannot read allows nothing. */
static void rules_read(const struct egress_ceiling *ceiling, struct setting_egress *out)
{
    if (!status_is_ok(setting_egress_parse(ceiling->value, out, nullptr))) {
        out->count = 0;
    }
}

static bool rules_hold(const struct setting_egress *rules, const char *text)
{
    struct egress_rule outer, inner;
    const bool valid = status_is_ok(egress_rule_parse(text, &inner, nullptr));
    for (size_t i = 0; valid && i < rules->count; i++) {
        if (status_is_ok(egress_rule_parse(rules->rules[i], &outer, nullptr)) &&
            egress_rule_holds(&outer, &inner)) {
            return true;
        }
    }
    return false;
}

struct status egress_ceiling_check(const struct egress_ceiling *ceiling,
                                   const struct function_spec *spec, struct errmsg *msg)
{
    if (ceiling->value == nullptr ||
        (spec->builder != BUILDER_NONE && spec->builder != BUILDER_STEP)) {
        return status_ok();
    }
    struct setting_egress allowed;
    rules_read(ceiling, &allowed);
    for (size_t i = 0; i < spec->egress_count; i++) {
        if (!rules_hold(&allowed, spec->egress[i].text)) {
            return status_fail(msg, STATUS_DENIED,
                               "network.egress: %s is outside the setting %s, which is %s",
                               spec->egress[i].text, ceiling->setting, ceiling->value);
        }
    }
    return status_ok();
}

static void held_add(struct setting_egress *to, const struct setting_egress *from,
                     const struct setting_egress *within)
{
    for (size_t i = 0; i < from->count && to->count < MANIFEST_EGRESS_MAX; i++) {
        if (rules_hold(within, from->rules[i]) && !rules_hold(to, from->rules[i])) {
            memcpy(to->rules[to->count++], from->rules[i], EGRESS_RULE_BYTES);
        }
    }
}

void egress_ceiling_narrow(const struct egress_ceiling *ceiling, struct setting_egress *rules)
{
    if (ceiling->value != nullptr) {
        struct setting_egress allowed, both = {.count = 0};
        rules_read(ceiling, &allowed);
        held_add(&both, rules, &allowed);
        held_add(&both, &allowed, rules);
        *rules = both;
    }
}

const char *egress_ceiling_default(const struct egress_ceiling *ceiling)
{
    return ceiling->value != nullptr ? ceiling->value : EGRESS_INTERNET;
}

static bool rules_have(const struct setting_egress *rules, const char *text)
{
    for (size_t i = 0; i < rules->count; i++) {
        if (strcmp(rules->rules[i], text) == 0) {
            return true;
        }
    }
    return false;
}

/* Adds the rule both to the rules and to their text. False: it does not fit. */
static bool rule_append(struct setting_egress *rules, struct buffer *text, const char *rule)
{
    if (rules->count == MANIFEST_EGRESS_MAX) {
        return false;
    }
    const char *separator = rules->count == 0 ? "" : ", ";
    (void)snprintf(rules->rules[rules->count++], EGRESS_RULE_BYTES, "%s", rule);
    return status_is_ok(buffer_printf(text, "%s%s", separator, rule));
}

bool egress_ceiling_extend(const struct egress_ceiling *ceiling, const struct function_spec *spec,
                           const struct setting_egress *added, struct buffer *out)
{
    const char *value = egress_ceiling_default(ceiling);
    struct setting_egress rules;
    if (!status_is_ok(setting_egress_parse(value, &rules, nullptr)) ||
        !status_is_ok(buffer_printf(out, "%s", rules.count > 0 ? value : ""))) {
        return false;
    }
    for (size_t i = 0; ceiling->value == nullptr && i < spec->egress_count; i++) {
        struct egress_rule rule;
        char own[EGRESS_RULE_BYTES];
        if (!status_is_ok(egress_rule_parse(spec->egress[i].text, &rule, nullptr))) {
            return false;
        }
        egress_rule_format(&rule, own);
        if (!rules_hold(&rules, own) && !rule_append(&rules, out, own)) {
            return false;
        }
    }
    for (size_t i = 0; i < added->count; i++) {
        if (!rules_have(&rules, added->rules[i]) && !rule_append(&rules, out, added->rules[i])) {
            return false;
        }
    }
    return out->size < CATALOG_TEXT_BYTES_MAX;
}
