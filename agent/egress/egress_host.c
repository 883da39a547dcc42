/* Keeps the node's nftables table and its tracked connections in line with the instances' networks.
 * Only this file takes the table's lock. */
#include "agent/egress/egress_host_internal.h"

#include "agent/egress/conntrack.h"
#include "agent/egress/forwarding.h"
#include "agent/egress/link_guard.h"
#include "agent/egress/nameserver.h"
#include "agent/egress/netns.h"
#include "agent/egress/nft.h"
#include "agent/egress/nft_watch.h"
#include "agent/egress/rtnl.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/log.h"
#include "common/mem.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* ---- Files ---- */

void egress_path_of(const struct egress_host *h, const char *name, const char *suffix,
                    char out[EGRESS_PATH_BYTES_MAX])
{
    (void)snprintf(out, EGRESS_PATH_BYTES_MAX, "%s/%s%s", h->folder, name, suffix);
}

static struct status text_write(const char *path, const void *text, size_t size, struct errmsg *msg)
{
    const bool written =
        file_write_path(AT_FDCWD, path, O_CREAT | O_TRUNC | O_NOFOLLOW, 0644, bytes_of(text, size));
    return written ? status_ok() : file_error(msg, "write", path);
}

static void count_one(void *arg, const char *)
{
    size_t *count = arg;
    (*count)++;
}

static size_t networks_count(const struct egress_host *h)
{
    size_t count = 0;
    egress_host_each(h, count_one, &count);
    return count;
}

struct status egress_host_open(struct egress_host **out, const char *data, const char *node,
                               const struct config_network *network, struct errmsg *msg)
{
    struct egress_host *h = mem_zalloc(1, sizeof *h);
    if (h == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    h->network = network;
    h->wrong = true;
    (void)pthread_mutex_init(&h->lock, nullptr);
    egress_table_name(node, data, h->table);
    int n = snprintf(h->folder, sizeof h->folder, "%s/netns", data);
    struct status s = status_ok();
    if (n < 0 || (size_t)n >= sizeof h->folder) {
        s = status_fail(msg, STATUS_LIMIT, "data: path is too long");
    } else if (mkdir(h->folder, 0700) != 0 && errno != EEXIST) {
        s = status_fail(msg, status_from_errno(errno), "make %s: %s", h->folder, strerror(errno));
    }
    if (status_is_ok(s)) {
        s = nameserver_write(&h->asked, h->folder, network, networks_count(h) > 0, msg);
    }
    if (!status_is_ok(s)) {
        egress_host_close(h);
        return s;
    }
    *out = h;
    return status_ok();
}

void egress_host_close(struct egress_host *h)
{
    if (h != nullptr) {
        nft_watch_close(h->watch);
        open_ports_close(&h->open);
        (void)pthread_mutex_destroy(&h->lock);
        mem_free(h);
    }
}

/* ---- The table ---- */

static struct status apply(struct buffer *text, struct status made, struct errmsg *msg)
{
    if (status_is_ok(made)) {
        made = buffer_append(text, "", 1);
    }
    if (!status_is_ok(made)) {
        return status_fail(msg, made.code, "out of memory");
    }
    return nft_apply((const char *)text->data, msg);
}

/* As the table is to be now, but for the cells' part. */
static struct egress_table table_of(const struct egress_host *h)
{
    return (struct egress_table){
        .name = h->table,
        .network = h->network,
        .refused = h->refused.ranges,
        .refused_count = h->refused.count,
        .asked = h->asked.former,
        .asked_count = h->asked.count,
        .only_cells = !forwarding_is_for_all(),
        .open = h->open,
    };
}

/* With the lock. */
static struct status change(struct egress_host *h, struct buffer *text, struct status made,
                            struct errmsg *msg)
{
    struct status s = apply(text, made, msg);
    h->changes += status_is_ok(s) ? 1 : 0;
    return s;
}

struct all {
    const struct egress_host *host;
    const struct egress_table *table;
    struct buffer text;
    struct status status;
};

static void all_put(void *arg, const char *id)
{
    struct all *a = arg;
    struct egress_cell cell;
    bool leaves = a->host->leaving != nullptr && strcmp(a->host->leaving, id) == 0;
    if (status_is_ok(a->status) && !leaves && egress_cell_find(a->host, id, &cell)) {
        a->status = egress_cell_text(a->table, &cell, &a->text);
    }
}

/* With the lock. Makes all rules anew, whatever is there, at once: there is no moment without
 * them. */
static struct status all_apply(struct egress_host *h, struct errmsg *msg)
{
    const struct egress_table t = table_of(h);
    struct all all = {.host = h, .table = &t};
    if (h->watch != nullptr) {
        (void)nft_watch_take(h->watch); /* whatever it was, it is over */
    }
    h->changes = 0;
    all.status = egress_table_remove_text(h->table, &all.text);
    if (status_is_ok(all.status)) {
        all.status = egress_table_text(&t, &all.text);
    }
    egress_host_each(h, all_put, &all);
    struct status s = change(h, &all.text, all.status, msg);
    buffer_close(&all.text);
    h->wrong = !status_is_ok(s);
    h->only_cells = status_is_ok(s) ? t.only_cells : h->only_cells;
    return s;
}

/* The configuration of this machine or the list of schedulers has changed. */
static struct status table_again(struct egress_host *h, struct errmsg *msg)
{
    (void)pthread_mutex_lock(&h->lock);
    struct status s = all_apply(h, msg);
    (void)pthread_mutex_unlock(&h->lock);
    return s;
}

/* While this machine does not forward for all, the table drops what is not the cells'. */
static struct status forwarding_on(struct egress_host *h, struct errmsg *msg)
{
    if (h->only_cells == forwarding_is_for_all()) {
        TRY(table_again(h, msg)); /* before anything is forwarded */
    }
    if (!h->only_cells || (h->forwards && forwarding_links_are_on())) {
        return status_ok();
    }
    TRY(forwarding_links_on(msg));
    h->forwards = true;
    return status_ok();
}

struct status egress_table_make(struct egress_host *h, struct errmsg *msg)
{
    char path[EGRESS_PATH_BYTES_MAX];
    egress_path_of(h, "table", "", path);
    if (access(path, F_OK) != 0) {
        TRY(text_write(path, h->table, strlen(h->table), msg));
    }
    h->has_table = true;
    (void)pthread_mutex_lock(&h->lock);
    struct status s = h->wrong ? all_apply(h, msg) : status_ok();
    (void)pthread_mutex_unlock(&h->lock);
    TRY(s);
    return forwarding_on(h, msg);
}

struct status egress_rules_make(struct egress_host *h, const char *id,
                                const struct egress_cell *cell, struct errmsg *msg)
{
    char path[EGRESS_PATH_BYTES_MAX];
    struct buffer text = {};
    const struct egress_table t = table_of(h);
    struct status made = egress_cell_text(&t, cell, &text);
    egress_path_of(h, id, ".nft", path);
    (void)pthread_mutex_lock(&h->lock);
    struct status s =
        status_is_ok(made) ? text_write(path, text.data, text.size, msg) : status_ok();
    if (status_is_ok(s) && !status_is_ok(change(h, &text, made, msg))) {
        s = all_apply(h, msg); /* somebody has just flushed the table */
    }
    (void)pthread_mutex_unlock(&h->lock);
    buffer_close(&text);
    return s;
}

void egress_leaving_set(struct egress_host *h, const char *id)
{
    (void)pthread_mutex_lock(&h->lock);
    h->leaving = id;
    (void)pthread_mutex_unlock(&h->lock);
}

struct status egress_pair_rules_remove(struct egress_host *h, const struct egress_place *place,
                                       struct errmsg *msg)
{
    struct buffer text = {};
    (void)pthread_mutex_lock(&h->lock);
    struct status s = change(h, &text, egress_cell_remove_text(h->table, place, &text), msg);
    if (s.code == STATUS_IO) {
        /* Somebody has flushed all of it, which is not nothing to take away from. */
        s = all_apply(h, msg);
    }
    (void)pthread_mutex_unlock(&h->lock);
    buffer_close(&text);
    return s;
}

/* ---- Connections ---- */

static void forgotten(struct status s, const struct errmsg *msg)
{
    if (!status_is_ok(s)) {
        LOG_WARN("cannot delete a cell's conntrack entries", LOG_STR("why", msg->text));
    }
}

/* A connection that is still open would stay in the kernel's table for days, and the table is the
 * whole node's. Its network goes all the same when this fails. */
void egress_connections_forget(const struct ip_range *cell)
{
    struct errmsg msg = {};
    forgotten(conntrack_forget(cell, &msg), &msg);
}

struct judge {
    struct egress_host *host;
    struct egress_table table;
    struct egress_cell *cells;
    size_t count, room;
};

static void judge_add(void *arg, const char *id)
{
    struct judge *j = arg;
    if (j->count < j->room && egress_cell_find(j->host, id, &j->cells[j->count])) {
        j->count++;
    }
}

/* NULL: the address is no cell's. */
static const struct egress_cell *cell_at(const struct judge *j, const struct ip_range *address)
{
    for (size_t i = 0; i < j->count; i++) {
        const struct egress_place *p = &j->cells[i].place;
        const struct ip_range *its = address->v6 ? &p->cell6 : &p->cell4;
        if (memcmp(address->address, its->address, address->v6 ? 16 : 4) == 0) {
            return &j->cells[i];
        }
    }
    return nullptr;
}

/* Nothing comes in, and out goes what the rules allow. */
static bool is_refused(void *arg, const struct ip_range *from, const struct egress_target *target)
{
    const struct judge *j = arg;
    const struct egress_cell *cell = cell_at(j, from);
    if (cell != nullptr) {
        return target == nullptr || !egress_allows(&j->table, cell, target);
    }
    return target != nullptr && cell_at(j, &target->to) != nullptr;
}

/* The rules are asked about new connections alone: those that began without them would go on. */
static void connections_judge(struct egress_host *h)
{
    struct errmsg msg = {"out of memory"};
    struct judge j = {.host = h, .table = table_of(h), .room = networks_count(h)};
    j.cells = mem_zalloc(j.room + 1, sizeof *j.cells);
    if (j.cells == nullptr) {
        forgotten(status_of(STATUS_NOMEM), &msg);
        return;
    }
    egress_host_each(h, judge_add, &j);
    forgotten(conntrack_forget_some(false, is_refused, &j, &msg), &msg);
    if (forwarding_has_v6()) { /* no cell has IPv6 otherwise */
        forgotten(conntrack_forget_some(true, is_refused, &j, &msg), &msg);
    }
    mem_free(j.cells);
}

/* ---- Schedulers ---- */

struct status egress_host_schedulers(struct egress_host *h, char *const *addresses, size_t count,
                                     const struct shield_found *found, struct errmsg *msg)
{
    const struct shield before = h->refused;
    struct shield now;
    struct status known = shield_next(&before, addresses, count, found, &now, msg);
    h->refused = now;
    if (h->has_table && !shield_equal(&now, &before)) {
        struct status s = table_again(h, msg);
        h->refused = status_is_ok(s) ? now : before;
        TRY(s);
        connections_judge(h);
    }
    return known;
}

/* ---- Open ports ---- */

#define OPEN_PORTS_FILE "open_ports"

uint64_t egress_host_ports_load(struct egress_host *h)
{
    char path[EGRESS_PATH_BYTES_MAX];
    egress_path_of(h, OPEN_PORTS_FILE, "", path);
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    struct buffer text = {};
    struct bytes loaded = {};
    if (fd >= 0 && file_read_all(fd, OPEN_PORTS_BYTES_MAX, &text) &&
        status_is_ok(open_ports_parse(bytes_of(text.data, text.size), &h->open, nullptr))) {
        loaded = bytes_of(text.data, text.size);
    }
    const uint64_t digest = open_ports_digest(loaded);
    buffer_close(&text);
    return digest;
}

/* Without a file, the next agent opens nothing until its leader sends the list. */
static void ports_store(const struct egress_host *h, struct bytes text)
{
    char path[EGRESS_PATH_BYTES_MAX];
    struct errmsg msg = {};
    egress_path_of(h, OPEN_PORTS_FILE, "", path);
    if (!status_is_ok(file_replace(path, 0600, text, &msg))) {
        (void)unlink(path);
        LOG_WARN("cannot store the list of open ports", LOG_STR("why", msg.text));
    }
}

struct status egress_host_ports(struct egress_host *h, struct bytes text, struct errmsg *msg)
{
    struct open_ports ports;
    TRY(open_ports_parse(text, &ports, msg));
    open_ports_close(&h->open);
    h->open = ports;
    ports_store(h, text);
    if (!h->has_table) {
        return status_ok();
    }
    TRY(table_again(h, msg));
    connections_judge(h);
    return status_ok();
}

/* ---- All of them ---- */

void egress_host_each(const struct egress_host *h, void (*fn)(void *arg, const char *id), void *arg)
{
    DIR *dir = opendir(h->folder);
    if (dir == nullptr) {
        return;
    }
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        struct id128 id;
        if (status_is_ok(id_parse(e->d_name, INSTANCE_PREFIX, &id, nullptr))) {
            fn(arg, e->d_name);
        }
    }
    (void)closedir(dir);
}

/* The previous release made links without a guard. */
static void guard_one(void *arg, const char *id)
{
    struct egress_cell cell;
    struct errmsg msg = {};
    struct rtnl *r = nullptr;
    if (!egress_cell_find(arg, id, &cell)) {
        return;
    }
    if (!status_is_ok(rtnl_open(&r, &msg)) ||
        !status_is_ok(link_guard_add(r, cell.place.link, &msg))) {
        LOG_ERROR("cannot guard a cell's link against a flush of nftables", LOG_STR("instance", id),
                  LOG_STR("why", msg.text));
    }
    rtnl_close(r);
}

struct status egress_host_adopt(struct egress_host *h, struct errmsg *msg)
{
    h->has_table = true; /* to be looked after, whatever fails here */
    TRY(egress_table_make(h, msg));
    egress_host_each(h, guard_one, h);
    connections_judge(h);
    return status_ok();
}

struct status egress_host_listen(struct egress_host *h, int *fd, struct errmsg *msg)
{
    struct nft_watch *watch;
    TRY(nft_watch_open(&watch, h->table, msg));
    *fd = nft_watch_fd(watch);
    (void)pthread_mutex_lock(&h->lock);
    CHECK(h->watch == nullptr);
    h->watch = watch;
    h->changes = 0;
    (void)pthread_mutex_unlock(&h->lock);
    return status_ok();
}

/* With the lock. The kernel tells of our own changes, too; each is one transaction. Returns what
 * others have done. */
static struct nft_changes changes_take(struct egress_host *h)
{
    struct nft_changes c = {};
    if (h->watch != nullptr) {
        c = nft_watch_take(h->watch);
    }
    c.count = c.count > h->changes ? c.count - h->changes : 0;
    c.lost = c.lost && c.count == 0 && !h->wrong;
    h->changes = 0;
    h->wrong = h->wrong || c.lost || c.count > 0;
    return c;
}

/* With the lock. What comes next may take long, or fail. */
static struct status all_restore(struct egress_host *h, struct errmsg *msg)
{
    char text[EGRESS_SHUT_BYTES];
    egress_shut_text(h->table, text);
    (void)!status_is_ok(nft_apply(text, nullptr)); /* all rules at once do, too */
    return all_apply(h, msg);
}

struct status egress_host_look(struct egress_host *h, bool *restored, struct errmsg *msg)
{
    struct status s = status_ok();
    *restored = false;
    (void)pthread_mutex_lock(&h->lock);
    const struct nft_changes others = changes_take(h);
    bool wrong = h->has_table && h->wrong;
    if (wrong) {
        s = all_restore(h, msg);
    }
    (void)pthread_mutex_unlock(&h->lock);
    if (wrong && others.lost) {
        LOG_WARN("too many nftables changes to track: reinstalling the rules of cells' networks",
                 LOG_STR("table", h->table));
    } else if (wrong) {
        LOG_ERROR("another program changed the rules of cells' networks: restoring them",
                  LOG_STR("table", h->table), LOG_STR("program", others.program));
    }
    TRY(s);
    if (wrong) {
        connections_judge(h);
        *restored = !others.lost;
    }
    return status_ok();
}

struct status egress_host_watch(struct egress_host *h, uint64_t *refused, bool *restored,
                                struct errmsg *msg)
{
    *refused = 0;
    TRY(egress_host_look(h, restored, msg));
    if (!h->has_table) {
        return status_ok();
    }
    if (!status_is_ok(nft_counter(h->table, "refused", refused, nullptr))) {
        h->wrong = true;
        TRY(egress_host_look(h, restored, msg));
    }
    return forwarding_on(h, msg);
}

/* Is there a pair of any agent? */
static bool pairs_exist(void)
{
    bool found = false;
    struct if_nameindex *all = if_nameindex();
    for (const struct if_nameindex *i = all; i != nullptr && i->if_index != 0; i++) {
        found = found || strncmp(i->if_name, EGRESS_LINK_PREFIX, strlen(EGRESS_LINK_PREFIX)) == 0;
    }
    if_freenameindex(all);
    return found;
}

/* Forwarding first: without rules nothing may pass. */
static struct status table_remove(const struct egress_host *h, const char *table,
                                  struct errmsg *msg)
{
    char path[EGRESS_PATH_BYTES_MAX];
    TRY(pairs_exist() ? status_ok() : forwarding_links_off(msg));
    struct buffer text = {};
    struct status s = apply(&text, egress_table_remove_text(table, &text), msg);
    buffer_close(&text);
    TRY(s);
    egress_path_of(h, "table", "", path);
    (void)unlink(path);
    return status_ok();
}

void egress_host_end(struct egress_host *h)
{
    struct errmsg msg = {};
    char path[EGRESS_PATH_BYTES_MAX];
    if (networks_count(h) > 0) {
        return;
    }
    nameserver_forget(&h->asked, h->folder);
    egress_path_of(h, "table", "", path);
    if (access(path, F_OK) != 0) {
        return;
    }
    if (!status_is_ok(table_remove(h, h->table, &msg))) {
        LOG_WARN("cannot remove the rules of cells' networks", LOG_STR("why", msg.text));
        return;
    }
    h->has_table = false;
    h->wrong = true;
    h->forwards = false;
}

struct clearing {
    const struct egress_host *host;
    struct status status;
    struct errmsg *msg;
};

static void clear_one(void *arg, const char *id)
{
    struct clearing *c = arg;
    char path[EGRESS_PATH_BYTES_MAX];
    struct ip_range address;
    egress_path_of(c->host, id, "", path);
    struct status s = status_ok();
    if (status_is_ok(egress_address_find(path, &address))) {
        char link[EGRESS_LINK_BYTES];
        struct rtnl *r;
        egress_link_of(&address, link);
        s = rtnl_open(&r, c->msg);
        if (status_is_ok(s)) {
            s = rtnl_link_delete(r, link, c->msg);
            rtnl_close(r);
        }
        egress_connections_forget(&address);
    }
    if (status_is_ok(s) || s.code == STATUS_NOT_FOUND) {
        s = netns_remove(path, c->msg);
    }
    egress_path_of(c->host, id, ".nft", path);
    (void)unlink(path);
    c->status = status_is_ok(c->status) ? s : c->status;
}

struct status egress_host_clear(const char *data, struct errmsg *msg)
{
    struct egress_host h = {};
    char path[EGRESS_PATH_BYTES_MAX];
    char table[EGRESS_TABLE_BYTES] = "";
    (void)snprintf(h.folder, sizeof h.folder, "%s/netns", data);
    struct clearing c = {.host = &h, .status = status_ok(), .msg = msg};
    egress_host_each(&h, clear_one, &c);
    TRY(c.status);
    egress_path_of(&h, "table", "", path);
    if (file_read_path(AT_FDCWD, path, O_NOFOLLOW, table, sizeof table - 1) <= 0) {
        return status_ok(); /* there never was one */
    }
    return table_remove(&h, table, msg);
}

/* ---- The probe ---- */

static struct status probe_inside(void *arg, struct errmsg *msg)
{
    const struct egress_host *h = arg;
    struct egress_cell cell = {.count = 1};
    struct rtnl *r;
    TRY(egress_rule_parse("192.0.2.1/32:443/tcp", &cell.rules[0], msg));
    const struct egress_table t = table_of(h);
    struct buffer table = {};
    struct status s = apply(&table, egress_table_text(&t, &table), msg);
    buffer_close(&table);
    TRY(s);
    egress_place_of(h->network, 0, &cell.place);
    TRY(rtnl_open(&r, msg));
    AUTO_CLOSE int ns = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    s = rtnl_veth_add(r, cell.place.link, CELL_LINK, ns, msg);
    if (status_is_ok(s)) {
        s = link_guard_add(r, cell.place.link, msg);
    }
    rtnl_close(r);
    TRY(s);
    struct buffer text = {};
    s = apply(&text, egress_cell_text(&t, &cell, &text), msg);
    buffer_close(&text);
    return s;
}

struct status egress_host_probe(const struct egress_host *h, struct errmsg *msg)
{
    if (geteuid() != 0) {
        return status_fail(msg, STATUS_DENIED,
                           "the agent is not root; run it as root, or use skep dev --sudo");
    }
    return netns_run(-1, probe_inside, (void *)(uintptr_t)h, msg);
}
