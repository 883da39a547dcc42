#include "scheduler/state/egress_ceiling.h"

#include "proto/builders.h"
#include "proto/stored_versions.h"
#include "scheduler/state/catalog_internal.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

struct egress_ceiling egress_ceiling_of(const struct catalog *c, const char *function,
                                        const struct command_setting *change)
{
    struct egress_ceiling ceiling = {.is_before_22 = catalog_cluster_version(c) < VERSION_22};
    struct name space;
    qname_namespace(function, &space);
    (void)snprintf(ceiling.setting, sizeof ceiling.setting, NAMESPACE_SETTINGS "%s." EGRESS_WORD,
                   space.text);
    ceiling.value = catalog_setting_after(c, ceiling.setting, change);
    if (ceiling.value == nullptr) {
        (void)snprintf(ceiling.setting, sizeof ceiling.setting, NAMESPACES_SETTINGS EGRESS_WORD);
        ceiling.value = catalog_setting_after(c, ceiling.setting, change);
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

static bool both_hold(const struct egress_rule *a, const struct egress_rule *b,
                      const struct egress_rule *inner)
{
    return egress_rule_holds(a, inner) && egress_rule_holds(b, inner);
}

static void rule_add(struct setting_egress *to, const struct egress_rule *rule)
{
    if (to->count < MANIFEST_EGRESS_MAX) {
        egress_rule_format(rule, to->rules[to->count]);
        to->count += !rules_hold(to, to->rules[to->count]);
    }
}

/* A range without a public address makes no valid rule with /public. */
static bool rule_is_valid(const struct egress_rule *rule)
{
    char text[EGRESS_RULE_BYTES];
    egress_rule_format(rule, text);
    return status_is_ok(egress_rule_parse(text, &(struct egress_rule){}, nullptr));
}

static void intersection_add(struct setting_egress *to, const struct egress_rule *a,
                             const struct egress_rule *b, bool is_before_22)
{
    static const uint16_t internet_ports[] = {80, 443};
    struct egress_rule both = {.to = a->to.bits > b->to.bits ? a->to : b->to, .udp = a->udp};
    if (!a->internet && !b->internet) {
        both.port_first = a->port_first > b->port_first ? a->port_first : b->port_first;
        both.port_last = a->port_last < b->port_last ? a->port_last : b->port_last;
        if (both.port_first <= both.port_last && both_hold(a, b, &both)) {
            rule_add(to, &both);
        }
        return;
    }
    for (size_t i = 0; i < countof(internet_ports); i++) {
        both.port_first = both.port_last = internet_ports[i];
        both.internet = false;
        both.internet = !is_before_22 && !both_hold(a, b, &both);
        if (both_hold(a, b, &both) && rule_is_valid(&both)) {
            rule_add(to, &both);
        }
    }
}

static void shared_add(struct setting_egress *to, const char *text,
                       const struct setting_egress *within, bool is_before_22)
{
    struct egress_rule rule, other;
    if (!status_is_ok(egress_rule_parse(text, &rule, nullptr))) {
        return;
    }
    if (rules_hold(within, text)) {
        rule_add(to, &rule);
        return;
    }
    for (size_t i = 0; i < within->count; i++) {
        if (status_is_ok(egress_rule_parse(within->rules[i], &other, nullptr))) {
            intersection_add(to, &rule, &other, is_before_22);
        }
    }
}

void egress_ceiling_narrow(const struct egress_ceiling *ceiling, struct setting_egress *rules)
{
    if (ceiling->value != nullptr) {
        struct setting_egress allowed, both = {.count = 0};
        rules_read(ceiling, &allowed);
        for (size_t i = 0; i < rules->count; i++) {
            shared_add(&both, rules->rules[i], &allowed, ceiling->is_before_22);
        }
        *rules = both;
    }
}

void egress_ceiling_rules_of(const struct function_spec *spec, struct setting_egress *out)
{
    for (out->count = 0; out->count < spec->egress_count && out->count < MANIFEST_EGRESS_MAX;
         out->count++) {
        (void)snprintf(out->rules[out->count], EGRESS_RULE_BYTES, "%s",
                       spec->egress[out->count].text);
    }
}

void egress_ceiling_grant(const struct catalog *c, const struct function_spec *spec,
                          const struct command_setting *change, struct setting_egress *out)
{
    egress_ceiling_rules_of(spec, out);
    if (out->count == 0) {
        return;
    }
    const struct egress_ceiling ceiling = egress_ceiling_of(c, spec->name, change);
    if (!status_is_ok(egress_ceiling_check(&ceiling, spec, nullptr))) {
        egress_ceiling_narrow(&ceiling, out);
    }
    if (spec->builder != BUILDER_NONE) {
        const char *value = catalog_setting_after(c, BUILDER_SETTINGS EGRESS_WORD, change);
        const struct egress_ceiling builders = {.value = value != nullptr ? value : EGRESS_INTERNET,
                                                .is_before_22 = ceiling.is_before_22};
        egress_ceiling_narrow(&builders, out);
    }
}

const char *egress_ceiling_excess(const struct setting_egress *rules,
                                  const struct setting_egress *within)
{
    for (size_t i = 0; i < rules->count; i++) {
        if (!rules_hold(within, rules->rules[i])) {
            return rules->rules[i];
        }
    }
    return nullptr;
}

bool egress_ceiling_cuts(const struct catalog *c, const struct function_spec *spec)
{
    struct setting_egress named, granted;
    egress_ceiling_rules_of(spec, &named);
    egress_ceiling_grant(c, spec, nullptr, &granted);
    return egress_ceiling_excess(&named, &granted) != nullptr;
}

struct egress_text egress_ceiling_default(const struct egress_ceiling *ceiling)
{
    struct setting_egress rules = {.rules = {EGRESS_INTERNET}, .count = 1};
    struct egress_text out = {"none"};
    egress_ceiling_narrow(&(struct egress_ceiling){.value = ceiling->value}, &rules);
    for (size_t i = 0, used = 0; i < rules.count; i++) {
        used += (size_t)snprintf(out.text + used, sizeof out.text - used, "%s%s",
                                 i == 0 ? "" : ", ", rules.rules[i]);
    }
    return out;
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
    const char *value = ceiling->value != nullptr ? ceiling->value : EGRESS_INTERNET;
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
