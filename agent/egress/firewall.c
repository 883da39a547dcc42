#include "agent/egress/firewall.h"

#include "agent/egress/egress_rules.h"
#include "agent/egress/nft.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

#define LINKS EGRESS_LINK_PREFIX "+"

/* A program is known by a chain or table name. A host with several needs the fix of the first. */
static const struct {
    const char *name, *program, *fix;
} programs[] = {
    {"firewalld", "firewalld",
     "firewall-cmd --permanent --zone=trusted --add-interface=" LINKS " && firewall-cmd --reload"},
    {"ufw-user-forward", "ufw", "ufw route allow in on " LINKS},
    {"DOCKER-USER", "Docker",
     "iptables -I DOCKER-USER -i " LINKS " -j ACCEPT && iptables -I DOCKER-USER -o " LINKS
     " -j ACCEPT"},
};

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text != nullptr ? text : "";
}

static bool is(const json_t *object, const char *key, const char *value)
{
    return strcmp(text_of(object, key), value) == 0;
}

static bool admits_our_links(const json_t *rule)
{
    size_t i;
    const json_t *statement, *all = json_object_get(rule, "expr"),
                             *last = json_array_get(all, json_array_size(all) - 1);
    if (json_object_get(last, "drop") != nullptr || json_object_get(last, "reject") != nullptr ||
        strcasestr(text_of(rule, "chain"), "input") != nullptr ||
        strcasestr(text_of(rule, "chain"), "output") != nullptr) {
        return false;
    }
    json_array_foreach(all, i, statement) {
        const json_t *right = json_object_get(json_object_get(statement, "match"), "right");
        const char *name = json_string_value(right);
        if (name != nullptr && strcmp(name, EGRESS_LINK_PREFIX "*") == 0) {
            return true;
        }
    }
    return false;
}

/* iptables writes its REJECT as an extension. */
static bool refuses_all(const json_t *rule)
{
    size_t i;
    const json_t *statement;
    json_array_foreach(json_object_get(rule, "expr"), i, statement) {
        if (json_object_get(statement, "drop") != nullptr ||
            json_object_get(statement, "reject") != nullptr ||
            is(json_object_get(statement, "xt"), "name", "REJECT")) {
            return true;
        }
        if (json_object_get(statement, "counter") == nullptr &&
            json_object_get(statement, "log") == nullptr) {
            break;
        }
    }
    return false;
}

/* A table with a rule for the cells' links is taken to let them pass. */
static bool blocks(const json_t *chain, const json_t *table)
{
    bool refuses = is(chain, "policy", "drop");
    size_t i;
    const json_t *item;
    json_array_foreach(table, i, item) {
        const json_t *rule = json_object_get(item, "rule");
        if (admits_our_links(rule)) {
            return false;
        }
        refuses = refuses || (is(rule, "chain", text_of(chain, "name")) && refuses_all(rule));
    }
    return refuses;
}

static bool has_name(const json_t *table, const char *name)
{
    size_t i;
    const json_t *item;
    json_array_foreach(table, i, item) {
        if (is(json_object_get(item, "table"), "name", name) ||
            is(json_object_get(item, "chain"), "name", name)) {
            return true;
        }
    }
    return false;
}

static void describe(const json_t *chain, const json_t *table, struct firewall_block *out)
{
    char place[80];
    const char *program = "the host";
    (void)snprintf(place, sizeof place, "%s %s %s", text_of(chain, "family"),
                   text_of(chain, "table"), text_of(chain, "name"));
    (void)snprintf(out->fix, sizeof out->fix,
                   "for way in iif oif; do nft insert rule %s ${way}name '\"" EGRESS_LINK_PREFIX
                   "*\"' accept; done",
                   place);
    for (size_t i = countof(programs); i-- > 0;) {
        if (has_name(table, programs[i].name)) {
            program = programs[i].program;
            (void)snprintf(out->fix, sizeof out->fix, "%s", programs[i].fix);
        }
    }
    (void)snprintf(out->what, sizeof out->what, "the firewall of %s blocks egress in the chain %s",
                   program, place);
}

void firewall_look(struct firewall_block *out)
{
    json_t *chains = nullptr;
    *out = (struct firewall_block){.what = ""};
    if (!status_is_ok(nft_list("list chains", &chains, nullptr))) {
        return;
    }
    for (size_t i = 0; i < json_array_size(chains) && out->what[0] == '\0'; i++) {
        const json_t *chain = json_object_get(json_array_get(chains, i), "chain");
        char command[300];
        json_t *table = nullptr;
        (void)snprintf(command, sizeof command, "list table %s %s", text_of(chain, "family"),
                       text_of(chain, "table"));
        if (is(chain, "hook", "forward") &&
            (is(chain, "family", "ip") || is(chain, "family", "inet")) &&
            strncmp(text_of(chain, "table"), "skep_", strlen("skep_")) != 0 &&
            status_is_ok(nft_list(command, &table, nullptr)) && blocks(chain, table)) {
            describe(chain, table, out);
        }
        json_decref(table);
    }
    json_decref(chains);
}
