#include "cli/remote/remote_host.h"

#include "cli/common/cli.h"
#include "cli/host/host_address.h"
#include "cli/remote/this_machine.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <string.h>
#include <time.h>

enum { FREE_KIB_MIN = 256 << 10 };

struct remote_host *remote_hosts_find(const struct remote_hosts *l, const char *name)
{
    for (size_t i = 0; i < l->count; i++) {
        if (strcmp(l->items[i]->name, name) == 0) {
            return remote_host_of(l->items[i]);
        }
    }
    return nullptr;
}

static struct status destination_make(const char *destination, const char *user,
                                      char out[SSH_DESTINATION_BYTES_MAX + 1], struct errmsg *msg)
{
    char whole[2 * SSH_DESTINATION_BYTES_MAX];
    bool adds = user != nullptr && strchr(destination, '@') == nullptr;
    TRY(ssh_destination_check(destination, msg));
    (void)snprintf(whole, sizeof whole, "%s%s%s", adds ? user : "", adds ? "@" : "", destination);
    TRY(ssh_destination_check(whole, msg));
    memcpy(out, whole, strlen(whole) + 1);
    return status_ok();
}

struct status remote_hosts_add(struct remote_hosts *l, const char *name, const char *destination,
                               const char *user, struct errmsg *msg)
{
    struct name checked;
    struct remote_host made = {.action = ""};
    TRY(destination_make(destination, user, made.destination, msg));
    TRY(name_parse("name", name, strlen(name), &checked, msg));
    memcpy(made.name, checked.text, sizeof made.name);
    struct remote_host *h = mem_must(mem_dup(&made, sizeof made));
    h->item.name = h->name;
    l->items = mem_must(mem_grow(l->items, l->count, &l->capacity, sizeof(struct rolling_item *)));
    l->items[l->count++] = &h->item;
    return status_ok();
}

/* Changes the entry. */
static struct status entry_take(struct remote_hosts *l, char *entry, unsigned roles,
                                const char *user, struct errmsg *msg)
{
    char name[SSH_DESTINATION_BYTES_MAX + 1], destination[SSH_DESTINATION_BYTES_MAX + 1];
    char *equals = strchr(entry, '=');
    const char *given = equals == nullptr ? entry : equals + 1, *at = strrchr(given, '@');
    TRY(destination_make(given, user, destination, msg));
    if (equals != nullptr) {
        *equals = '\0';
    }
    (void)snprintf(name, sizeof name, "%.255s",
                   equals != nullptr || at == nullptr ? entry : at + 1);
    for (char *c = name; equals == nullptr && *c != '\0'; c++) {
        *c = *c == ':' ? '-' : (char)tolower((unsigned char)*c);
    }
    struct remote_host *h = remote_hosts_find(l, name);
    if (h == nullptr) {
        TRY(remote_hosts_add(l, name, destination, nullptr, msg));
        h = remote_host_of(l->items[l->count - 1]);
    }
    /* A name alone refers to the host that was given before. */
    if (strcmp(h->destination, destination) != 0 && strcmp(given, h->name) != 0) {
        return status_fail(msg, STATUS_INVALID, "%s is given as %.150s and as %.150s", h->name,
                           h->destination, destination);
    }
    if ((h->roles & roles) != 0) {
        return status_fail(msg, STATUS_INVALID, "%s is listed twice", h->name);
    }
    h->roles |= roles;
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if ((roles & ROLE_BIT(role)) != 0) {
            memcpy(h->role_names[role], h->name, sizeof h->name);
        }
    }
    return status_ok();
}

struct status remote_hosts_parse(struct remote_hosts *l, const char *text, unsigned roles,
                                 const char *user, struct errmsg *msg)
{
    char *copy = text == nullptr ? nullptr : mem_must(mem_strdup(text));
    struct status s = status_ok();
    for (char *rest = copy; rest != nullptr && status_is_ok(s);) {
        s = entry_take(l, strsep(&rest, ","), roles, user, msg);
    }
    mem_free(copy);
    return status_is_ok(s) ? s : status_of(STATUS_INVALID);
}

void remote_hosts_remove(struct remote_hosts *l, size_t at)
{
    struct host_setup *setup = &remote_host_of(l->items[at])->setup;
    secret_close(&setup->said);
    secret_close(&setup->plain);
    secret_close(&setup->restarting);
    child_close(&l->items[at]->child);
    mem_free(remote_host_of(l->items[at]));
    l->count--;
    memmove(l->items + at, l->items + at + 1, (l->count - at) * sizeof(struct rolling_item *));
}

void remote_hosts_move(struct remote_hosts *l, size_t at, struct remote_hosts *to)
{
    to->items =
        mem_must(mem_grow(to->items, to->count, &to->capacity, sizeof(struct rolling_item *)));
    to->items[to->count++] = l->items[at];
    l->count--;
    memmove(l->items + at, l->items + at + 1, (l->count - at) * sizeof(struct rolling_item *));
}

void remote_hosts_close(struct remote_hosts *l)
{
    while (l->count > 0) {
        remote_hosts_remove(l, l->count - 1);
    }
    mem_free(l->items);
    *l = (struct remote_hosts){.count = 0};
}

void remote_host_add_action(struct remote_host *h, const char *format, ...)
{
    char text[sizeof h->action];
    const size_t used = strlen(h->action);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    (void)snprintf(h->action + used, sizeof h->action - used, "%s%s", used == 0 ? "" : ", ", text);
}

/* ---- Steps ---- */

static enum step_result child_await(struct remote_host *h, const char *doing)
{
    if (!child_has_ended(&h->item.child)) {
        return step_because(&h->item, STEP_WAIT, "%s", doing);
    }
    return step_of(ssh_outcome(&h->item.child, h->destination, &h->item.why));
}

enum step_result remote_host_run(struct remote_host *h, const char *script, const char *const *args,
                                 struct bytes input)
{
    struct rolling_item *item = &h->item;
    if (!item->started) {
        AUTO_CLOSE int fd = -1;
        item->started = true;
        if ((input.size > 0 && !status_is_ok(child_input(input, &fd, &item->why))) ||
            !status_is_ok(ssh_start(&item->child, h->destination, script, args, fd, &item->why))) {
            return STEP_FAILED;
        }
    }
    return child_await(h, "a command on the host has not finished");
}

enum step_result remote_host_examine(struct remote_host *h, const char *version)
{
    enum step_result result = remote_host_run(
        h, HOST_FACTS_SCRIPT, (const char *[]){version, nullptr}, bytes_of(nullptr, 0));
    if (result != STEP_DONE) {
        return result;
    }
    if (!status_is_ok(host_facts_parse(ssh_output(&h->item.child), &h->facts, &h->item.why))) {
        return STEP_FAILED;
    }
    struct host_address own;
    if (this_machine_is(h->destination) && status_is_ok(host_address_default(1, &own, nullptr))) {
        (void)snprintf(h->facts.address, sizeof h->facts.address, "%.127s", own.host);
    }
    /* The host has read its clock at some moment of the step. */
    int64_t theirs_s = (int64_t)(h->facts.time_s & INT64_MAX / 2), end_s = (int64_t)time(nullptr);
    int64_t start_s = end_s - (int64_t)((rolling_now_ms() - h->item.since_ms) / 1000) - 1;
    h->clock_ahead_s = theirs_s > end_s     ? theirs_s - end_s
                       : theirs_s < start_s ? theirs_s - start_s
                                            : 0;
    h->examined = true;
    return STEP_DONE;
}

enum step_result remote_host_install(struct remote_host *h, struct package_set *p, unsigned bits)
{
    struct rolling_item *item = &h->item;
    if (!item->started) {
        item->started = true;
        rolling_say(h->name, "installing %s", p->version);
        if (!status_is_ok(package_set_install(p, bits, h->destination, &item->child, &item->why))) {
            return STEP_FAILED;
        }
    }
    return child_await(h, p->source == SOURCE_DEBS ? "apt-get is installing the packages"
                                                   : "the services are restarting");
}

/* ---- Packages ---- */

static unsigned package_bit(const char *name)
{
    unsigned bit = 0;
    for (size_t i = 0; i < PACKAGES; i++) {
        bit |= strcmp(package_names[i], name) == 0 ? PACKAGE_BIT(i) : 0;
    }
    return bit;
}

unsigned remote_host_packages(const struct remote_host *h)
{
    unsigned bits = PACKAGE_BIT(PACKAGE_CLI);
    for (size_t role = 0; role < HOST_ROLES; role++) {
        bits |= (h->roles & ROLE_BIT(role)) != 0 ? package_bit(host_roles[role].package) : 0;
    }
    for (size_t i = 0; i < PACKAGES && !h->facts.has_archive; i++) {
        bits |= h->facts.installed[i][0] != '\0' ? PACKAGE_BIT(i) : 0;
    }
    return bits;
}

unsigned remote_host_outdated(const struct remote_host *h, const char *version)
{
    unsigned bits = remote_host_packages(h);
    for (size_t i = 0; i < PACKAGES; i++) {
        const char *has = h->facts.installed[i];
        const bool suffices = version[0] != '\0' ? strcmp(has, version) == 0
                                                 : has[0] != '\0' && strcmp(has, "broken") != 0;
        bits &= suffices ? ~PACKAGE_BIT(i) : ~0U;
    }
    return bits;
}

static struct status archive_check(const struct host_facts *f, const struct package_set *p,
                                   struct errmsg *msg)
{
    enum { GLIBC_MINOR_MIN = 34 };
    const char *minor =
        strncmp(f->libc, "glibc 2.", strlen("glibc 2.")) == 0 ? f->libc + strlen("glibc 2.") : "";
    if (strtoul(minor, nullptr, 10) < GLIBC_MINOR_MIN) {
        return status_fail(msg, STATUS_FAILED, "runs %s with %s; Skep needs glibc 2.%d or later",
                           f->system, f->libc[0] != '\0' ? f->libc : "another C library",
                           GLIBC_MINOR_MIN);
    }
    return p->source != SOURCE_HOSTS || f->kept_reads != 0
               ? status_ok()
               : status_fail(msg, STATUS_FAILED,
                             "lacks version %s, and has %s; give its archive with --archive",
                             p->version, f->kept[0] != '\0' ? f->kept : "none");
}

struct status remote_host_check(const struct remote_host *h, const struct package_set *p,
                                struct errmsg *msg)
{
    const struct host_facts *f = &h->facts;
    const char *architecture = p->source == SOURCE_DEBS ? f->architecture : f->machine;
    if (p->source == SOURCE_NONE) {
        return status_fail(msg, STATUS_INVALID, "needs Skep's programs: " PACKAGE_SET_MISSING);
    }
    if (p->source == SOURCE_DEBS && f->architecture[0] == '\0') {
        return status_fail(msg, STATUS_FAILED,
                           "runs %s without apt-get; give --archive instead of --packages",
                           f->system);
    }
    if (!f->systemd) {
        return status_fail(msg, STATUS_FAILED, "was not booted with systemd");
    }
    if (p->source != SOURCE_HOSTS && strcmp(architecture, p->architecture) != 0) {
        return status_fail(msg, STATUS_FAILED, "is %s, but %s for %s", architecture,
                           p->source == SOURCE_DEBS ? "the packages are" : "the release is",
                           p->architecture);
    }
    TRY(p->source == SOURCE_DEBS ? status_ok() : archive_check(f, p, msg));
    if (f->free_kib < FREE_KIB_MIN && remote_host_outdated(h, p->version) != 0) {
        return status_fail(msg, STATUS_FAILED, "has %" PRIu64 " MiB free in /var/lib, and needs %d",
                           f->free_kib >> 10, FREE_KIB_MIN >> 10);
    }
    return package_set_check(p, remote_host_packages(h), msg);
}

/* ---- Printing ---- */

void remote_roles_format(unsigned roles, char text[ROLES_TEXT_BYTES])
{
    size_t used = 0;
    text[0] = '\0';
    for (size_t role = 0; role < HOST_ROLES; role++) {
        if ((roles & ROLE_BIT(role)) != 0) {
            used += (size_t)snprintf(text + used, ROLES_TEXT_BYTES - used, "%s%s",
                                     used == 0 ? "" : ",", host_roles[role].name);
        }
    }
}

int remote_hosts_print(const struct remote_hosts *l, bool json)
{
    static const char *const columns[] = {"host", "ssh", "roles", "installed", "action", nullptr};
    struct arena a = {};
    struct records r = {.rows = mem_must(arena_zalloc(&a, l->count + 1, sizeof *r.rows)),
                        .rows_count = l->count};
    for (size_t i = 0; i < l->count; i++) {
        const struct remote_host *h = remote_host_of(l->items[i]);
        const char *installed = "";
        char *roles = mem_must(arena_alloc(&a, ROLES_TEXT_BYTES));
        remote_roles_format(h->roles, roles);
        for (size_t k = 0; k < PACKAGES; k++) {
            bool differs = h->facts.installed[k][0] != '\0' && installed[0] != '\0' &&
                           strcmp(installed, h->facts.installed[k]) != 0;
            installed = differs                ? "mixed"
                        : installed[0] == '\0' ? h->facts.installed[k]
                                               : installed;
        }
        const struct pair fields[] = {{"host", h->name, 0},
                                      {"ssh", h->destination, 0},
                                      {"roles", roles, 0},
                                      {"installed", installed, 0},
                                      {"action", h->action, 0}};
        r.rows[i].fields = memcpy(mem_must(arena_alloc(&a, sizeof fields)), fields, sizeof fields);
        r.rows[i].fields_count = countof(fields);
    }
    int code = output_list(json, &r, columns, "no hosts");
    arena_close(&a);
    return code;
}
