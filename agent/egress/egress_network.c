/* Creates, finds and removes the network of one instance: its namespace and its veth pair. */
#include "agent/egress/egress_host_internal.h"

#include "agent/egress/forwarding.h"
#include "agent/egress/link_guard.h"
#include "agent/egress/netns.h"
#include "agent/egress/rtnl.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/log.h"

#include <errno.h>
#include <ifaddrs.h>
#include <netpacket/packet.h>
#include <string.h>
#include <unistd.h>

enum { RULES_BYTES_MAX = 64 << 10 }; /* of a cell */

/* Locally administered; the IPv4 address follows. */
static const uint8_t hardware_prefix[] = {0x02, 0x5B};

/* The IPv4 address of the cell's link. */
static struct status inside_look(void *arg, struct errmsg *msg)
{
    struct ip_range *out = arg;
    struct ifaddrs *all;
    if (getifaddrs(&all) != 0) {
        return status_fail(msg, status_from_errno(errno), "addresses: %s", strerror(errno));
    }
    struct status s = status_of(STATUS_NOT_FOUND);
    for (const struct ifaddrs *a = all; a != nullptr; a = a->ifa_next) {
        const struct sockaddr_ll *link = (const void *)a->ifa_addr;
        if (link != nullptr && link->sll_family == AF_PACKET &&
            strcmp(a->ifa_name, CELL_LINK) == 0 &&
            memcmp(link->sll_addr, hardware_prefix, sizeof hardware_prefix) == 0) {
            *out = (struct ip_range){.bits = IP_V4_BITS};
            memcpy(out->address, link->sll_addr + sizeof hardware_prefix, 4);
            s = status_ok();
        }
    }
    freeifaddrs(all);
    return s;
}

struct status egress_address_find(const char *path, struct ip_range *out)
{
    AUTO_CLOSE int ns = -1;
    TRY(netns_open(path, &ns, nullptr));
    return netns_run(ns, inside_look, out, nullptr);
}

bool egress_cell_find(const struct egress_host *h, const char *id, struct egress_cell *out)
{
    char path[EGRESS_PATH_BYTES_MAX];
    char text[RULES_BYTES_MAX];
    struct egress_cell cell = {.place = {.cell6 = {.v6 = true}}};
    struct errmsg msg = {};
    egress_path_of(h, id, "", path);
    if (!status_is_ok(egress_address_find(path, &cell.place.cell4))) {
        return false;
    }
    egress_link_of(&cell.place.cell4, cell.place.link);
    egress_path_of(h, id, ".nft", path);
    ssize_t n = file_read_path(AT_FDCWD, path, O_NOFOLLOW, text, sizeof text);
    struct status s = egress_cell_read(bytes_of(text, n > 0 ? (size_t)n : 0), out, &msg);
    if (!status_is_ok(s) || strcmp(out->place.link, cell.place.link) != 0) {
        LOG_ERROR("cannot read the rules of a cell's network: its egress is blocked",
                  LOG_STR("instance", id), LOG_STR("why", msg.text));
        *out = cell;
    }
    return true;
}

static struct status loopback_up(void *, struct errmsg *msg)
{
    struct rtnl *r;
    TRY(rtnl_open(&r, msg));
    struct status s = rtnl_link_up(r, "lo", msg);
    rtnl_close(r);
    return s;
}

/* Inside: the address, the way out. */
struct inside {
    const struct egress_place *place;
    bool v6;
};

static struct status inside_fill(struct rtnl *r, const struct inside *in, struct errmsg *msg)
{
    uint8_t hardware[RTNL_HARDWARE_BYTES];
    memcpy(hardware, hardware_prefix, sizeof hardware_prefix);
    memcpy(hardware + sizeof hardware_prefix, in->place->cell4.address, 4);
    TRY(rtnl_hardware_set(r, CELL_LINK, hardware, msg));
    TRY(rtnl_address_add(r, CELL_LINK, &in->place->cell4, msg));
    if (in->v6) {
        TRY(rtnl_address_add(r, CELL_LINK, &in->place->cell6, msg));
    }
    TRY(rtnl_link_up(r, CELL_LINK, msg));
    TRY(rtnl_route_add(r, &in->place->host4, msg));
    return in->v6 ? rtnl_route_add(r, &in->place->host6, msg) : status_ok();
}

static struct status inside_make(void *arg, struct errmsg *msg)
{
    struct rtnl *r;
    TRY(rtnl_open(&r, msg));
    struct status s = inside_fill(r, arg, msg);
    rtnl_close(r);
    return s;
}

/* The first free place of the address range: a link's name can be had once on a machine. */
static struct status pair_make(struct egress_host *h, struct rtnl *r, int ns,
                               struct egress_place *place, struct errmsg *msg)
{
    uint32_t slots = egress_slots(h->network);
    for (uint32_t i = 0; i < slots; i++) {
        egress_place_of(h->network, (h->next_slot + i) % slots, place);
        struct status s = rtnl_veth_add(r, place->link, CELL_LINK, ns, msg);
        if (s.code != STATUS_EXISTS) {
            h->next_slot = (h->next_slot + i + 1) % slots;
            return s;
        }
    }
    return status_fail(msg, STATUS_LIMIT, "network.range: all %u addresses are in use", slots);
}

static struct status pair_fill(struct rtnl *r, int ns, const struct inside *in, struct errmsg *msg)
{
    TRY(link_guard_add(r, in->place->link, msg));
    TRY(rtnl_address_add(r, in->place->link, &in->place->host4, msg));
    if (in->v6) {
        TRY(rtnl_address_add(r, in->place->link, &in->place->host6, msg));
    }
    return netns_run(ns, inside_make, (void *)(uintptr_t)in, msg);
}

/* An instance's parsed rules. */
struct wish {
    struct egress_cell cell; /* without a place yet */
    bool v6;
};

static struct status wish_read(const struct egress_host *h, const struct egress_request *request,
                               struct wish *out, struct errmsg *msg)
{
    if (request->count > MANIFEST_EGRESS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "network.egress: more than %d rules",
                           MANIFEST_EGRESS_MAX);
    }
    *out = (struct wish){.cell = {.space = request->space, .count = request->count},
                         .v6 = h->network->has_resolver && h->network->resolver.v6};
    for (size_t i = 0; i < request->count; i++) {
        TRY(egress_rule_parse(request->rules[i], &out->cell.rules[i], msg));
        out->v6 = out->v6 || out->cell.rules[i].to.v6;
    }
    if (out->v6 && !forwarding_has_v6()) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "an IPv6 rule needs net.ipv6.conf.all.forwarding=1 on the node");
    }
    return status_ok();
}

/* In this order a crash at any place leaves what egress_host_remove removes, and nothing passes
 * before the rules are there. */
static struct status network_make(struct egress_host *h, struct rtnl *r, int ns, const char *id,
                                  const struct wish *wish, struct errmsg *msg)
{
    struct egress_place place;
    TRY(netns_run(ns, loopback_up, nullptr, msg));
    TRY(pair_make(h, r, ns, &place, msg));
    const struct inside in = {.place = &place, .v6 = wish->v6};
    struct status s = pair_fill(r, ns, &in, msg);
    if (status_is_ok(s)) {
        struct egress_cell cell = wish->cell;
        cell.place = place;
        s = egress_rules_make(h, id, &cell, msg);
    }
    if (status_is_ok(s)) {
        s = rtnl_link_up(r, place.link, msg);
    }
    if (!status_is_ok(s)) {
        (void)!status_is_ok(rtnl_link_delete(r, place.link, nullptr)); /* s says more */
    }
    return s;
}

struct status egress_host_add(struct egress_host *h, const char *id,
                              const struct egress_request *request, struct errmsg *msg)
{
    struct wish wish;
    char path[EGRESS_PATH_BYTES_MAX];
    AUTO_CLOSE int ns = -1;
    struct rtnl *r = nullptr;
    TRY(wish_read(h, request, &wish, msg));
    TRY(egress_table_make(h, msg));
    egress_path_of(h, id, "", path);
    TRY(request->netns_fd >= 0 ? netns_bind(request->netns_fd, path, msg) : netns_make(path, msg));
    struct status s = netns_open(path, &ns, msg);
    if (status_is_ok(s)) {
        s = rtnl_open(&r, msg);
    }
    if (status_is_ok(s)) {
        s = network_make(h, r, ns, id, &wish, msg);
    }
    rtnl_close(r);
    if (!status_is_ok(s)) {
        (void)!status_is_ok(egress_host_remove(h, id, nullptr)); /* s says more */
    }
    return s;
}

/* Down first: without rules nothing may pass. The pair goes last: as long as its name is there,
 * nobody who adds takes the place, whose rules have that name. The kernel takes many times as long
 * over it as over all else. */
static struct status pair_remove(struct egress_host *h, struct rtnl *r,
                                 const struct egress_place *place, struct errmsg *msg)
{
    struct status s = rtnl_link_down(r, place->link, msg);
    if (status_is_ok(s)) {
        s = egress_pair_rules_remove(h, place, msg);
    }
    if (status_is_ok(s)) {
        egress_connections_forget(&place->cell4);
        if (forwarding_has_v6()) { /* no cell has IPv6 otherwise */
            egress_connections_forget(&place->cell6);
        }
        s = rtnl_link_delete(r, place->link, msg);
    }
    return s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

static struct status network_remove(struct egress_host *h, const char *id, struct errmsg *msg)
{
    char path[EGRESS_PATH_BYTES_MAX];
    struct egress_cell cell;
    if (egress_cell_find(h, id, &cell)) {
        struct rtnl *r;
        TRY(rtnl_open(&r, msg));
        struct status s = pair_remove(h, r, &cell.place, msg);
        rtnl_close(r);
        TRY(s);
    }
    egress_path_of(h, id, "", path);
    TRY(netns_remove(path, msg));
    egress_path_of(h, id, ".nft", path);
    (void)unlink(path);
    return status_ok();
}

struct status egress_host_remove(struct egress_host *h, const char *id, struct errmsg *msg)
{
    egress_leaving_set(h, id); /* nobody makes its rules again */
    struct status s = network_remove(h, id, msg);
    egress_leaving_set(h, nullptr);
    return s;
}
