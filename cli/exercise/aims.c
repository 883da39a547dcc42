#include "cli/exercise/aims.h"

#include "cli/common/cli.h"
#include "cli/exercise/checks.h"
#include "common/hash.h"
#include "common/mem.h"
#include "common/pki/host_list.h"
#include "proto/probe.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

struct aim {
    const char *function;
    bool has_traffic;
    UT_hash_handle hh;
};

struct aims_reading {
    struct exercise_trial *trial;
    const char *commands[EXERCISE_CHECKS_MAX];
    struct aim *aims;
};

/* Whether the text has the word between characters that are neither alphanumeric nor `joining`. */
static bool has_word(const char *text, const char *word, size_t size, const char *joining)
{
    for (const char *at = text; size > 0 && *at != '\0'; at++) {
        if (strncmp(at, word, size) != 0) {
            continue;
        }
        const char sides[] = {at > text ? at[-1] : ' ', at[size] != '\0' ? at[size] : ' '};
        if (isalnum((unsigned char)sides[0]) == 0 && strchr(joining, sides[0]) == nullptr &&
            isalnum((unsigned char)sides[1]) == 0 && strchr(joining, sides[1]) == nullptr) {
            return true;
        }
    }
    return false;
}

/* Whether the text has HOST:PORT with any host. */
static bool has_port(const char *text, uint64_t port)
{
    for (const char *at = text; port != 0 && (at = strchr(at, ':')) != nullptr; at++) {
        const bool follows_host = at > text && !isspace((unsigned char)at[-1]);
        if (follows_host && isdigit((unsigned char)at[1]) &&
            strtoull(at + 1, nullptr, 10) == port) {
            return true;
        }
    }
    return false;
}

bool aims_command_names(const char *command, const char *function, const struct record *row)
{
    const char *hosts = record_value(row, "hosts");
    for (char host[HOST_LIST_ENTRY_BYTES]; host_list_next(&hosts, host);) {
        if (has_word(command, host, strlen(host), "-_.")) {
            return true;
        }
    }
    const char *host = strstr(record_value(row, "url"), "//");
    return has_word(command, function, strlen(function), "-_./") ||
           has_port(command, record_number(row, "port")) ||
           (host != nullptr && has_word(command, host + 2, strcspn(host + 2, "/"), "-_."));
}

static void callee_add(struct trial_callees *callees, const char *function)
{
    if (callees->count < TRIAL_CALLEES_MAX && !trial_callees_have(callees, function)) {
        callees->names[callees->count++] = function;
    }
}

static struct aim *aim_get(struct aims_reading *r, const char *function, const struct record *row)
{
    struct exercise_trial *t = r->trial;
    struct aim *a;
    HASH_FIND_STR(r->aims, function, a);
    if (a != nullptr) {
        return a;
    }
    a = mem_must(arena_zalloc(&t->arena, 1, sizeof *a));
    a->function = trial_text(t, "%s", function);
    HASH_ADD_KEYPTR(hh, r->aims, a->function, (unsigned)strlen(a->function), a);
    for (size_t i = 0; i < t->exercise->checks_count; i++) {
        if (aims_command_names(r->commands[i], function, row)) {
            callee_add(&t->callees[i], a->function);
        }
    }
    return a;
}

static void outage_take(void *data, const struct record *row)
{
    const char *name = record_value(row, "name");
    aim_get(data, name, row)->has_traffic =
        record_is(row, "has_traffic", "true") && !probe_is(name);
}

static void instance_take(void *data, const struct record *row)
{
    struct aims_reading *r = data;
    struct exercise_trial *t = r->trial;
    const struct aim *a = aim_get(r, record_value(row, "function"), &(struct record){});
    if (record_is(row, "state", "stopping")) {
        return;
    }
    t->instances = mem_must(
        mem_grow(t->instances, t->instances_count, &t->instances_capacity, sizeof *t->instances));
    struct trial_instance *i = &t->instances[t->instances_count++];
    *i = (struct trial_instance){.function = a->function,
                                 .node = trial_text(t, "%s", record_value(row, "node")),
                                 .has_traffic = a->has_traffic};
    for (size_t k = 0; k < t->exercise->checks_count; k++) {
        i->is_checked = i->is_checked || trial_callees_have(&t->callees[k], a->function);
    }
}

static bool selects_nodes(const struct exercise *e)
{
    for (const struct exercise_step *s = e->steps; s < e->steps + e->steps_count; s++) {
        if (s->on.nodes_count + s->on.any_nodes + s->on.share_nodes > 0 ||
            s->on.label_key != nullptr || s->on.any_host || s->on.hosts_count > 0) {
            return true;
        }
    }
    return false;
}

struct status aims_read(struct exercise_trial *t, struct leader_link *link, struct errmsg *msg)
{
    const struct exercise *e = t->exercise;
    struct aims_reading r = {.trial = t};
    for (size_t i = 0; i < e->checks_count; i++) {
        r.commands[i] = check_text(t, &e->checks[i]);
    }
    /* Without an answer, the callees are assumed. */
    const struct status known =
        leader_link_rows(link, (struct query){.what = "outages", .name = ""}, CLIENT_CONNECT_MS,
                         outage_take, &r, nullptr);
    (void)known;
    const struct query instances = {.what = "instances", .name = ""};
    const struct status s = selects_nodes(e) ? leader_link_rows(link, instances, CLIENT_CONNECT_MS,
                                                                instance_take, &r, msg)
                                             : status_ok();
    HASH_CLEAR(hh, r.aims);
    for (struct trial_callees *k = t->callees; k < t->callees + e->checks_count; k++) {
        k->are_assumed = k->count == 0;
        for (size_t i = 0; k->are_assumed && i < e->steps_count; i++) {
            if (e->steps[i].on.function != nullptr) {
                callee_add(k, e->steps[i].on.function);
            }
        }
    }
    return s;
}
