#include "tests/component/egress/machine.h"

#include "agent/egress/netns.h"
#include "agent/egress/nft.h"
#include "tests/lib/network_defaults.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <fcntl.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

char folder[64];
int world_ns = -1;
int listeners[LISTENERS_MAX];
static size_t listeners_count;
struct config_network network;
struct egress_host *host;
struct pollfd changes = {.events = POLLIN};

/* ---- Sockets in other namespaces ---- */

socklen_t address_make(const struct dial *d, struct sockaddr_storage *out)
{
    memset(out, 0, sizeof *out);
    struct sockaddr_in *four = (void *)out;
    struct sockaddr_in6 *six = (void *)out;
    if (strchr(d->address, ':') != nullptr) {
        *six = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = htons(d->port)};
        assert_int_equal(inet_pton(AF_INET6, d->address, &six->sin6_addr), 1);
        return sizeof *six;
    }
    *four = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(d->port)};
    assert_int_equal(inet_pton(AF_INET, d->address, &four->sin_addr), 1);
    return sizeof *four;
}

struct status dial_run(void *arg, struct errmsg *)
{
    struct dial *d = arg;
    struct sockaddr_storage address;
    socklen_t size = address_make(d, &address);
    d->error = 0;
    d->fd = socket(address.ss_family, d->type | SOCK_CLOEXEC, 0);
    int rc =
        d->listens ? bind(d->fd, (void *)&address, size) : connect(d->fd, (void *)&address, size);
    if (rc == 0 && d->listens && d->type == SOCK_STREAM) {
        rc = listen(d->fd, 64);
    }
    if (rc == 0 && !d->listens && d->type == SOCK_DGRAM) {
        rc = send(d->fd, "?", 1, 0) == 1 ? 0 : -1;
    }
    if (rc != 0) {
        d->error = errno;
        (void)close(d->fd);
        d->fd = -1;
    }
    return status_ok();
}

int cell_ns(const char *id)
{
    char path[256];
    int fd = -1;
    (void)snprintf(path, sizeof path, "%s/netns/%s", folder, id);
    OK(netns_open(path, &fd, msg));
    return fd;
}

struct dial dial_from(const char *id, int type, const char *address, uint16_t port)
{
    struct dial d = {.type = type, .address = address, .port = port};
    int ns = cell_ns(id);
    OK(netns_run(ns, dial_run, &d, msg));
    (void)close(ns);
    return d;
}

int connects(const char *id, const char *address, uint16_t port)
{
    struct dial d = dial_from(id, SOCK_STREAM, address, port);
    if (d.fd >= 0) {
        (void)close(d.fd);
    }
    return d.error;
}

int listen_in(int ns, int type, const char *address, uint16_t port)
{
    struct dial d = {.type = type, .address = address, .port = port, .listens = true};
    if (ns >= 0) {
        OK(netns_run(ns, dial_run, &d, msg));
    } else {
        OK(dial_run(&d, msg));
    }
    assert_int_equal(d.error, 0);
    assert_true(listeners_count < LISTENERS_MAX);
    listeners[listeners_count++] = d.fd;
    return d.fd;
}

void await(int fd)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    assert_int_equal(poll(&p, 1, DEADLINE_MS), 1);
}

/* ---- The machine and the world ---- */

struct ip_range range(const char *text)
{
    struct ip_range r;
    OK(ip_range_parse(text, &r, msg));
    return r;
}

void address_add(struct rtnl *r, const char *link, const char *address, uint8_t bits)
{
    struct ip_range a = range(address);
    a.bits = bits;
    OK(rtnl_address_add(r, link, &a, msg));
}

static struct status world_make(void *, struct errmsg *msg)
{
    struct rtnl *r;
    TRY(rtnl_open(&r, msg));
    address_add(r, "eth0", WORLD, 24);
    address_add(r, "eth0", "169.254.169.254", 32);
    address_add(r, "eth0", "203.0.113.5", 32);
    address_add(r, "eth0", "[" WORLD6 "]", 64);
    struct status s = rtnl_link_up(r, "lo", msg);
    if (status_is_ok(s)) {
        s = rtnl_link_up(r, "eth0", msg);
    }
    rtnl_close(r);
    return s;
}

void setting(const char *path, const char *value)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, value, 1), 1);
    (void)close(fd);
}

char setting_of(const char *path)
{
    char c = '?';
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    assert_int_equal(read(fd, &c, 1), 1);
    (void)close(fd);
    return c;
}

char forwarding(void)
{
    return setting_of("/proc/sys/net/ipv4/conf/wire/forwarding");
}

void host_open(void)
{
    int fd;
    OK(egress_host_open(&host, folder, "n1", &network, msg));
    OK(egress_host_listen(host, &fd, msg));
    changes.fd = fd;
}

int machine_open(void **)
{
    char path[128];
    struct rtnl *r;
    struct ip_range gateway = range(WORLD);
    (void)snprintf(folder, sizeof folder, "/tmp/skep-egress.XXXXXX");
    assert_non_null(mkdtemp(folder));
    assert_int_equal(unshare(CLONE_NEWNET | CLONE_NEWNS), 0);
    assert_int_equal(mount("none", "/", nullptr, MS_REC | MS_PRIVATE, nullptr), 0);
    setting("/proc/sys/net/ipv4/conf/all/forwarding", "0"); /* They are inherited from the host. */
    setting("/proc/sys/net/ipv4/conf/default/forwarding", "0");
    (void)snprintf(path, sizeof path, "%s/world", folder);
    OK(netns_make(path, msg));
    OK(netns_open(path, &world_ns, msg));
    OK(rtnl_open(&r, msg));
    OK(rtnl_veth_add(r, "wire", "eth0", world_ns, msg));
    address_add(r, "wire", OWN, 24);
    address_add(r, "wire", "[fd00:77::1]", 64);
    OK(rtnl_link_up(r, "lo", msg));
    OK(rtnl_link_up(r, "wire", msg));
    OK(netns_run(world_ns, world_make, nullptr, msg));
    OK(rtnl_route_add(r, &gateway, msg));
    rtnl_close(r);
    listeners_count = 0;
    (void)listen_in(world_ns, SOCK_STREAM, "0.0.0.0", PORT);
    (void)listen_in(world_ns, SOCK_STREAM, "0.0.0.0", PORT_OTHER);
    (void)listen_in(world_ns, SOCK_STREAM, WORLD6, PORT);
    network_defaults(&network);
    host_open();
    return 0;
}

static size_t count_in(const char *path, const char *prefix)
{
    size_t count = 0;
    DIR *dir = opendir(path);
    assert_non_null(dir);
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        count += e->d_name[0] != '.' && strncmp(e->d_name, prefix, strlen(prefix)) == 0;
    }
    (void)closedir(dir);
    return count;
}

size_t links(void)
{
    size_t count = 0;
    struct if_nameindex *all = if_nameindex();
    for (struct if_nameindex *i = all; i->if_index != 0; i++) {
        count += strncmp(i->if_name, EGRESS_LINK_PREFIX, 4) == 0;
    }
    if_freenameindex(all);
    return count;
}

bool table_is_there(void)
{
    char name[EGRESS_TABLE_BYTES];
    uint64_t packets;
    egress_table_name("n1", folder, name);
    return status_is_ok(nft_counter(name, "refused", &packets, nullptr));
}

void assert_nothing_left(void)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s/netns", folder);
    assert_int_equal(links(), 0);
    assert_false(table_is_there());
    assert_int_equal(count_in(path, ""), 0);
    assert_int_equal(forwarding(), '0');
    assert_int_equal(setting_of("/proc/sys/net/ipv4/conf/default/forwarding"), '0');
    assert_int_equal(setting_of(FORWARD), '0');
}

int machine_close(void **)
{
    char path[128];
    OK(egress_host_remove(host, ID_A, msg));
    OK(egress_host_remove(host, ID_B, msg));
    egress_host_end(host);
    egress_host_close(host);
    (void)snprintf(path, sizeof path, "%s/netns/resolv.conf", folder);
    (void)unlink(path);
    assert_nothing_left();
    for (size_t i = 0; i < listeners_count; i++) {
        (void)close(listeners[i]);
    }
    (void)close(world_ns);
    (void)snprintf(path, sizeof path, "%s/world", folder);
    OK(netns_remove(path, msg));
    (void)snprintf(path, sizeof path, "%s/netns", folder);
    assert_int_equal(rmdir(path), 0);
    assert_int_equal(rmdir(folder), 0);
    return 0;
}

void cell_add(const char *id, const char *rule)
{
    char text[EGRESS_RULE_BYTES];
    (void)snprintf(text, sizeof text, "%s", rule);
    char *rules[] = {text};
    OK(egress_host_add(host, id,
                       &(struct egress_request){.netns_fd = -1, .rules = rules, .count = 1}, msg));
}

unsigned long connections(void)
{
    char text[32] = "";
    int fd = open("/proc/sys/net/netfilter/nf_conntrack_count", O_RDONLY | O_CLOEXEC);
    assert_true(read(fd, text, sizeof text - 1) > 0);
    (void)close(fd);
    return strtoul(text, nullptr, 10);
}

void resolver_set(const char *address)
{
    egress_host_close(host);
    OK(network_resolver_parse(address, &network.resolver, msg));
    network.has_resolver = true;
    host_open();
}

void asks(const char *id, const char *nameserver, int asked)
{
    char c;
    struct dial d = dial_from(id, SOCK_DGRAM, nameserver, DNS);
    await(asked);
    assert_int_equal(recv(asked, &c, 1, MSG_DONTWAIT), 1);
    (void)close(d.fd);
    REACHES(id, nameserver, DNS);
    REFUSED(id, "203.0.113.5", DNS);
    REFUSED(id, nameserver, PORT);
    char path[128];
    char text[64] = "";
    char expected[64];
    (void)snprintf(path, sizeof path, "%s/netns/resolv.conf", folder);
    (void)snprintf(expected, sizeof expected, "nameserver %s\n", nameserver);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    assert_true(read(fd, text, sizeof text - 1) > 0);
    (void)close(fd);
    assert_string_equal(text, expected);
}
