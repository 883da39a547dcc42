#include "cli/remote/up_address.h"

#include "cli/remote/this_machine.h"
#include "common/mem.h"
#include "common/pki/host_list.h"

#include <arpa/inet.h>
#include <string.h>

enum {
    CANDIDATES_MAX = 3,
    AGENT_PROBERS_MAX = 32, /* hosts that try the agents' addresses; all try the schedulers' */
    PROBE_MS = 10 * 60 * 1000,
};

/* Prints " HOST:PORT=STATE" for each argument. Without bash, only the name is checked. */
static const char PROBE_SCRIPT[] =
    "export LC_ALL=C\n"
    "state() {\n"
    "    ip=$(timeout 10 getent ahostsv4 \"$1\" | sed 's/ .*//;q')\n"
    "    case $ip in '') echo unresolved; return ;; 127.*) echo loopback; return ;; esac\n"
    "    said=$(timeout 5 bash -c 'exec 3<>\"/dev/tcp/$0/$1\"' \"$ip\" \"$2\" 2>&1)\n"
    "    case $?$said in 0*) echo open ;; 127* | *refused*) echo closed ;; *) echo silent ;; esac\n"
    "}\n"
    "count=0\n"
    "for target; do\n"
    "    echo \" $target=$(state \"${target%:*}\" \"${target##*:}\")\" &\n"
    "    [ $(((count += 1) % 64)) != 0 ] || wait\n"
    "done\n"
    "wait\n";

/* The host's scheduler, or else its agent. */
struct address_target {
    struct remote_host *host;
    size_t role;
    const char *given;
    bool is_open;                                            /* its address is to be chosen */
    char current[UP_ADDRESS_BYTES], typed[UP_ADDRESS_BYTES]; /* without ports; may be empty */
    const char *candidates[CANDIDATES_MAX + 1];              /* the best first, up to a NULL */
    char *said; /* by the script on that host; NULL: it has not run */
};

struct address_probe {
    struct up *up;
    struct address_target *targets; /* one for each host */
    size_t count;
    const char **words; /* HOST:PORT: those of schedulers, a NULL, and those of agents */
    size_t schedulers_count, words_count;
    const char *said; /* by the script on this machine */
    struct arena arena;
};

static bool has_role(const struct remote_host *h, size_t role)
{
    return (h->roles & ROLE_BIT(role)) != 0;
}

static bool is_configured(const struct remote_host *h, size_t role)
{
    return h->facts.roles[role].name[0] != '\0';
}

static bool is_ipv4(const char *text)
{
    return inet_pton(AF_INET, text, &(struct in_addr){}) == 1;
}

/* Loopback and IPv6 addresses are taken as they are. */
static bool can_probe(const char *text)
{
    return text[0] != '\0' && strchr(text, ':') == nullptr && strcmp(text, "localhost") != 0 &&
           !(is_ipv4(text) && strncmp(text, "127.", strlen("127.")) == 0);
}

static void current_find(const struct remote_host *h, size_t role, char out[UP_ADDRESS_BYTES])
{
    const char *text = h->facts.roles[role].advertise, *port = strrchr(text, ':');
    const int brackets = text[0] == '[';
    const int size = port != nullptr ? (int)(port - text) - 2 * brackets : 0;
    (void)snprintf(out, UP_ADDRESS_BYTES, "%.*s", size > 0 ? size : 0, text + brackets);
}

static void with_port(const struct remote_host *h, size_t role, const char *address,
                      char out[UP_ADDRESS_BYTES])
{
    const char *port = strrchr(h->facts.roles[role].advertise, ':');
    const uint16_t number =
        port != nullptr ? (uint16_t)strtoul(port + 1, nullptr, 10) : host_roles[role].port;
    (void)snprintf(out, UP_ADDRESS_BYTES,
                   strchr(address, ':') != nullptr ? "[%.255s]:%hu" : "%.255s:%hu", address,
                   number);
}

bool up_address_format(const struct remote_host *h, size_t role, char out[UP_ADDRESS_BYTES])
{
    with_port(h, role, h->address, out);
    return role != HOST_WEB && h->address[0] != '\0' &&
           (!is_configured(h, role) || (h->moves & ROLE_BIT(role)) != 0);
}

/* ---- Candidates ---- */

/* Whether each scheduler of the cluster can be asked if it resolves a name. */
static bool lists_all_members(const struct up *u)
{
    const struct records *members = u->known.members;
    size_t listed = 0;
    for (size_t i = 0; members != nullptr && i < members->rows_count; i++) {
        const char *name = record_value(&members->rows[i], "name");
        listed += remote_hosts_find(&u->hosts, name) != nullptr ||
                  remote_hosts_find(&u->removed, name) != nullptr;
    }
    return members == nullptr || listed == members->rows_count;
}

/* Whether the cluster has a gateway, and IP addresses for all its schedulers. Its users have then
 * never had to resolve a host's name. */
static bool is_known_by_addresses(const struct up *u)
{
    const struct records *members = u->known.members;
    bool has_gateway = members != nullptr && !record_is(members->rows, "gateways", "");
    for (size_t i = 0; members != nullptr && i < members->rows_count; i++) {
        struct host_list host = {""};
        host_list_add_authority(&host, record_value(&members->rows[i], "address"));
        if (host_kind_of(host.text) == HOST_NAME) {
            return false;
        }
    }
    for (size_t i = 0; i < u->hosts.count; i++) {
        const struct remote_host *h = remote_host_of(u->hosts.items[i]);
        char current[UP_ADDRESS_BYTES];
        current_find(h, HOST_SCHEDULER, current);
        if (current[0] != '\0' && host_kind_of(current) == HOST_NAME) {
            return false;
        }
        has_gateway = has_gateway || is_configured(h, HOST_WEB);
    }
    return has_gateway;
}

/* ssh has shown that the typed address leads to a scheduler's host, which users must reach. Agents
 * are better reached inside their network. */
static void candidates_find(const struct up *u, struct address_target *t)
{
    const struct remote_host *h = t->host;
    struct ssh_target ssh;
    ssh_target_find(h->destination, &ssh);
    (void)snprintf(t->typed, sizeof t->typed, "%s", ssh.host);
    const bool alone = u->hosts.count == 1 && this_machine_is(h->destination);
    const char *name = is_ipv4(t->typed) || alone || !lists_all_members(u) ? "" : t->typed;
    const char *literal = is_ipv4(t->typed) ? t->typed : "";
    const char *own = is_ipv4(h->facts.address) ? h->facts.address : "";
    const char *all[] = {name, t->role == HOST_SCHEDULER ? literal : own,
                         t->role == HOST_SCHEDULER ? own : literal};
    /* The URLs of a gateway have the address of the scheduler beside it, and laptops seldom resolve
     * a name without a dot. */
    if (t->role == HOST_SCHEDULER && name[0] != '\0' && strchr(name, '.') == nullptr &&
        is_known_by_addresses(u)) {
        all[0] = own;
        all[2] = name;
    }
    for (size_t i = 0, count = 0; i < CANDIDATES_MAX; i++) {
        if (can_probe(all[i]) && (count == 0 || strcmp(t->candidates[count - 1], all[i]) != 0)) {
            t->candidates[count++] = all[i];
        }
    }
}

static void target_make(const struct up *u, struct remote_host *h, struct address_target *t)
{
    const struct remote_host *given = remote_hosts_find(&u->addresses, h->name);
    *t = (struct address_target){.host = h,
                                 .role = has_role(h, HOST_SCHEDULER) ? HOST_SCHEDULER : HOST_AGENT,
                                 .given = given != nullptr ? given->destination : nullptr};
    if (!has_role(h, t->role)) {
        return;
    }
    current_find(h, t->role, t->current);
    const bool may_be_lost =
        is_ipv4(t->current) && can_probe(t->current) && h->facts.roles[t->role].lacks_address;
    if (t->given != nullptr) {
        t->is_open = t->role == HOST_SCHEDULER && can_probe(t->given) &&
                     (strcmp(t->given, t->current) != 0 || may_be_lost);
        t->candidates[0] = t->is_open ? t->given : nullptr;
    } else if (h->facts.address[0] != '\0' && (!is_configured(h, t->role) || may_be_lost)) {
        t->is_open = true;
        candidates_find(u, t);
    }
}

/* ---- Probing ---- */

static void word_add(struct address_probe *p, const struct address_target *t, const char *address)
{
    char *word = mem_must(arena_alloc(&p->arena, UP_ADDRESS_BYTES));
    with_port(t->host, t->role, address, word);
    p->words[p->words_count++] = word;
}

static void words_add(struct address_probe *p, size_t role)
{
    for (const struct address_target *t = p->targets; t < p->targets + p->count; t++) {
        for (size_t i = 0; t->role == role && t->candidates[i] != nullptr; i++) {
            word_add(p, t, t->candidates[i]);
        }
        if (t->role == role && can_probe(t->current) && (t->is_open || role == HOST_SCHEDULER)) {
            word_add(p, t, t->current);
        }
    }
}

static enum step_result step_probe(void *data, struct rolling_item *item)
{
    struct address_probe *p = data;
    struct address_target *t = p->targets;
    while (t->host != remote_host_of(item)) {
        t++;
    }
    const char *first_of_agents = p->words[p->schedulers_count];
    p->words[p->schedulers_count] = t - p->targets < AGENT_PROBERS_MAX ? first_of_agents : nullptr;
    const enum step_result result =
        remote_host_run(t->host, PROBE_SCRIPT, p->words, bytes_of(nullptr, 0));
    p->words[p->schedulers_count] = first_of_agents;
    if (result == STEP_DONE) {
        const char *said = ssh_output(&item->child);
        t->said = mem_must(arena_text(&p->arena, said, strlen(said)));
    }
    return result;
}

static bool probe_run(struct address_probe *p)
{
    static const struct rolling_step steps[] = {{step_probe, PROBE_MS}, {nullptr, 0}};
    static const char *const shell[] = {"sh", "-c", PROBE_SCRIPT, "sh"};
    const char **argv =
        mem_must(arena_zalloc(&p->arena, p->count * (CANDIDATES_MAX + 1) + 1 + 4, sizeof *argv));
    memcpy(argv, shell, sizeof shell);
    p->words = argv + 4;
    words_add(p, HOST_SCHEDULER);
    p->schedulers_count = p->words_count;
    words_add(p, HOST_AGENT);
    struct child here = {.pid = 0};
    struct errmsg msg = {.text = ""};
    const struct rolling loop = {.steps = steps,
                                 .data = p,
                                 .client = p->up->view.link.client,
                                 .keep_going = true,
                                 .batch = REMOTE_AT_ONCE};
    const struct status s = child_start(&here, argv, -1, &msg);
    bool good = status_is_ok(s) && rolling_run(&loop, p->up->hosts.items, p->count) &&
                status_is_ok(child_finish(&here, &msg));
    if (good) {
        p->said = mem_must(arena_text(&p->arena, (const char *)here.text.data, here.text.size));
    } else if (msg.text[0] != '\0') {
        rolling_say("this machine", "cannot try the hosts' addresses: %s", msg.text);
    }
    child_close(&here);
    return good;
}

/* state NULL: any. */
static bool says(const char *said, const struct address_target *t, const char *address,
                 const char *state)
{
    char word[UP_ADDRESS_BYTES], line[UP_ADDRESS_BYTES + 32];
    with_port(t->host, t->role, address, word);
    (void)snprintf(line, sizeof line, " %s=%s", word, state != nullptr ? state : "");
    return said != nullptr && strstr(said, line) != nullptr;
}

static bool misses(const char *said, const struct address_target *t, const char *address)
{
    return says(said, t, address, nullptr) && !says(said, t, address, "open") &&
           !says(said, t, address, "closed");
}

/* ---- Choosing ---- */

/* Who cannot use the address; NULL: all can. A host only has to resolve its own name, since its
 * daemons meet over loopback. */
static const char *objector(const struct address_probe *p, const struct address_target *t,
                            const char *address, bool only_schedulers)
{
    const bool must_connect = t->role == HOST_SCHEDULER && !this_machine_is(t->host->destination);
    if (must_connect ? misses(p->said, t, address) : says(p->said, t, address, "unresolved")) {
        return "this machine";
    }
    for (const struct address_target *k = p->targets; k < p->targets + p->count; k++) {
        if (k == t
                ? says(k->said, t, address, "unresolved")
                : misses(k->said, t, address) && (!only_schedulers || k->role == HOST_SCHEDULER)) {
            return k->host->name;
        }
    }
    return nullptr;
}

/* Another machine may have got the address, and that machine would refuse the connection. */
static bool is_still_reached(const struct address_probe *p, const struct address_target *t)
{
    const bool runs = t->host->facts.roles[t->role].active;
    bool reached = t->role == HOST_AGENT && p->count == 1; /* No host can tell. */
    for (size_t i = 0; i <= p->count && !reached; i++) {
        const char *said = i < p->count ? p->targets[i].said : p->said;
        reached =
            says(said, t, t->current, "open") || (!runs && says(said, t, t->current, "closed"));
    }
    return reached;
}

/* NULL: there is none. One agent with a broken network must not decide against an IP address. */
static const char *best_find(const struct address_probe *p, const struct address_target *t)
{
    for (int lenient = 0; lenient < 2; lenient++) {
        for (const char *const *c = t->candidates; *c != nullptr; c++) {
            if (objector(p, t, *c, lenient != 0 && (is_ipv4(*c) || t->given != nullptr)) ==
                nullptr) {
                return *c;
            }
        }
    }
    return nullptr;
}

static void refusal_say(const struct address_probe *p, const struct address_target *t)
{
    for (const char *const *c = t->candidates; *c != nullptr; c++) {
        char word[UP_ADDRESS_BYTES];
        with_port(t->host, t->role, *c, word);
        rolling_say(t->host->name, "%s cannot reach its scheduler at %s",
                    objector(p, t, *c, is_ipv4(*c) || t->given != nullptr), word);
    }
    rolling_say(t->host->name,
                "open that port, or give another address: --advertise %s=ADDRESS, or the key "
                "address in a cluster file",
                t->host->name);
}

/* An agent beside a scheduler follows it, unless the agent has an address of its own. */
static void address_set(const struct address_target *t, const char *address)
{
    struct remote_host *h = t->host;
    (void)snprintf(h->address, sizeof h->address, "%s", address);
    for (size_t role = HOST_SCHEDULER; role <= HOST_AGENT; role++) {
        char current[UP_ADDRESS_BYTES];
        current_find(h, role, current);
        if (has_role(h, role) && is_configured(h, role) && strcmp(current, address) != 0 &&
            (t->given != nullptr || (current[0] != '\0' && strcmp(current, t->current) == 0))) {
            h->moves |= ROLE_BIT(role);
        }
    }
}

static bool target_settle(const struct address_probe *p, const struct address_target *t)
{
    const bool is_new = !is_configured(t->host, t->role);
    if (!t->is_open) {
        if (t->given != nullptr) {
            address_set(t, t->given);
        }
        return true;
    }
    if (!is_new && t->given == nullptr && is_still_reached(p, t)) {
        return true;
    }
    const char *best = best_find(p, t);
    /* A new agent knows best which of its own addresses leads to the schedulers. */
    const bool chooses =
        is_new && t->role == HOST_AGENT && (best == t->host->facts.address || p->count == 1);
    if (best != nullptr && !chooses) {
        address_set(t, best);
    }
    const bool is_decided = t->given != nullptr || (is_new && is_ipv4(t->host->facts.address) &&
                                                    can_probe(t->host->facts.address));
    if (best == nullptr && t->role == HOST_SCHEDULER && is_decided) {
        refusal_say(p, t);
        return false;
    }
    return true;
}

/* The names that the first hosts resolved may be unknown to a later host. */
static bool joiner_check(const struct address_probe *p, const struct address_target *joiner)
{
    for (const struct address_target *t = p->targets; t < p->targets + p->count; t++) {
        const char *address = t->host->address[0] != '\0' ? t->host->address : t->current;
        if (t->role == HOST_SCHEDULER && says(joiner->said, t, address, "unresolved")) {
            rolling_say(joiner->host->name,
                        "cannot resolve %s, the address of scheduler %s; add that name there, or "
                        "give the scheduler another address: --advertise %s=ADDRESS, or the key "
                        "address in a cluster file",
                        address, t->host->name, t->host->name);
            return false;
        }
    }
    return true;
}

/* A gateway that is named by its host's IP address gets the new address as its name. */
static void gateway_settle(const struct up *u, const struct address_target *t)
{
    struct remote_host *h = t->host;
    const char *has = h->facts.roles[HOST_WEB].name;
    char *wanted = h->role_names[HOST_WEB];
    const bool follows = strcmp(has, t->current) == 0 && (h->moves & ROLE_BIT(HOST_SCHEDULER)) != 0;
    if (u->is_hostless && wanted[0] == '\0') {
        (void)snprintf(wanted, NAME_BYTES_MAX + 1, "%.63s",
                       has[0] != '\0' && !follows ? has
                       : h->address[0] != '\0'    ? h->address
                                                  : h->facts.address);
    }
    if (has_role(h, HOST_WEB) && has[0] != '\0' && strcmp(has, wanted) != 0 &&
        (u->is_hostless || (is_ipv4(has) && is_ipv4(wanted)))) {
        h->moves |= ROLE_BIT(HOST_WEB);
    }
}

bool up_address_choose(struct up *u)
{
    struct address_probe p = {.up = u, .count = u->hosts.count};
    bool needs_probe = false;
    p.targets = mem_must(arena_zalloc(&p.arena, p.count + 1, sizeof *p.targets));
    for (size_t i = 0; i < p.count; i++) {
        target_make(u, remote_host_of(u->hosts.items[i]), &p.targets[i]);
        needs_probe = needs_probe || p.targets[i].is_open;
    }
    const bool probed = !needs_probe || probe_run(&p);
    bool good = probed;
    for (size_t i = 0; i < p.count && probed; i++) {
        good = target_settle(&p, &p.targets[i]) && good;
        gateway_settle(u, &p.targets[i]);
    }
    for (size_t i = 0; i < p.count && good; i++) {
        good = up_plan_roles(p.targets[i].host, &u->known) == 0 || joiner_check(&p, &p.targets[i]);
    }
    arena_close(&p.arena);
    return good;
}
