#include "agent/egress/rtnl.h"

#include "common/check.h"
#include "common/mem.h"

#include <arpa/inet.h>
#include <errno.h>
#include <libmnl/libmnl.h>
#include <linux/if_ether.h>
#include <linux/if_link.h>
#include <linux/pkt_cls.h>
#include <linux/pkt_sched.h>
#include <linux/rtnetlink.h>
#include <linux/veth.h>
#include <net/if.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { REQUEST_BYTES = 1024 };

struct rtnl {
    struct mnl_socket *socket;
    unsigned sequence;
};

struct rtnl_request {
    union {
        struct nlmsghdr head;
        char bytes[REQUEST_BYTES];
    };
};

struct status rtnl_open(struct rtnl **out, struct errmsg *msg)
{
    struct rtnl *r = mem_zalloc(1, sizeof *r);
    if (r == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    r->socket = mnl_socket_open2(NETLINK_ROUTE, SOCK_CLOEXEC);
    if (r->socket == nullptr || mnl_socket_bind(r->socket, 0, MNL_SOCKET_AUTOPID) != 0) {
        struct status s =
            status_fail(msg, status_from_errno(errno), "rtnetlink: %s", strerror(errno));
        rtnl_close(r);
        return s;
    }
    *out = r;
    return status_ok();
}

void rtnl_close(struct rtnl *r)
{
    if (r == nullptr) {
        return;
    }
    if (r->socket != nullptr) {
        (void)mnl_socket_close(r->socket);
    }
    mem_free(r);
}

static void *begin(struct rtnl *r, struct rtnl_request *q, uint16_t type, uint16_t flags,
                   size_t extra)
{
    memset(q, 0, sizeof *q);
    struct nlmsghdr *head = mnl_nlmsg_put_header(q->bytes);
    head->nlmsg_type = type;
    head->nlmsg_flags = (uint16_t)(NLM_F_REQUEST | NLM_F_ACK | flags);
    head->nlmsg_seq = ++r->sequence;
    return mnl_nlmsg_put_extra_header(head, extra);
}

/* Sends and waits for the kernel's verdict. */
static struct status ask(struct rtnl *r, struct rtnl_request *q, struct errmsg *msg,
                         const char *what)
{
    char answer[REQUEST_BYTES * 4];
    CHECK(q->head.nlmsg_len <= sizeof q->bytes);
    ssize_t n = mnl_socket_sendto(r->socket, &q->head, q->head.nlmsg_len);
    if (n >= 0) {
        n = mnl_socket_recvfrom(r->socket, answer, sizeof answer);
    }
    if (n > 0) {
        n = mnl_cb_run(answer, (size_t)n, r->sequence, mnl_socket_get_portid(r->socket), nullptr,
                       nullptr);
    }
    if (n < 0) {
        enum status_code code = errno == EEXIST   ? STATUS_EXISTS
                                : errno == ENODEV ? STATUS_NOT_FOUND
                                                  : status_from_errno(errno);
        return status_fail(msg, code, "%s: %s", what, strerror(errno));
    }
    return status_ok();
}

struct status rtnl_veth_add(struct rtnl *r, const char *name, const char *peer, int peer_ns,
                            struct errmsg *msg)
{
    struct rtnl_request q;
    (void)begin(r, &q, RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, sizeof(struct ifinfomsg));
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, name);
    struct nlattr *info = mnl_attr_nest_start(&q.head, IFLA_LINKINFO);
    mnl_attr_put_strz(&q.head, IFLA_INFO_KIND, "veth");
    struct nlattr *data = mnl_attr_nest_start(&q.head, IFLA_INFO_DATA);
    struct nlattr *other = mnl_attr_nest_start(&q.head, VETH_INFO_PEER);
    (void)mnl_nlmsg_put_extra_header(&q.head, sizeof(struct ifinfomsg));
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, peer);
    mnl_attr_put_u32(&q.head, IFLA_NET_NS_FD, (uint32_t)peer_ns);
    mnl_attr_nest_end(&q.head, other);
    mnl_attr_nest_end(&q.head, data);
    mnl_attr_nest_end(&q.head, info);
    return ask(r, &q, msg, "create a veth pair");
}

struct status rtnl_link_delete(struct rtnl *r, const char *name, struct errmsg *msg)
{
    struct rtnl_request q;
    (void)begin(r, &q, RTM_DELLINK, 0, sizeof(struct ifinfomsg));
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, name);
    return ask(r, &q, msg, "delete a veth pair");
}

/* Without IPv6 there is nothing to say. */
static struct status no_link_local(struct rtnl *r, const char *name, struct errmsg *msg)
{
    struct rtnl_request q;
    if (access("/proc/sys/net/ipv6", F_OK) != 0) {
        return status_ok();
    }
    (void)begin(r, &q, RTM_NEWLINK, 0, sizeof(struct ifinfomsg));
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, name);
    struct nlattr *families = mnl_attr_nest_start(&q.head, IFLA_AF_SPEC);
    struct nlattr *six = mnl_attr_nest_start(&q.head, AF_INET6);
    mnl_attr_put_u8(&q.head, IFLA_INET6_ADDR_GEN_MODE, IN6_ADDR_GEN_MODE_NONE);
    mnl_attr_nest_end(&q.head, six);
    mnl_attr_nest_end(&q.head, families);
    return ask(r, &q, msg, "disable link-local addresses on a link");
}

struct status rtnl_link_up(struct rtnl *r, const char *name, struct errmsg *msg)
{
    struct rtnl_request q;
    TRY(no_link_local(r, name, msg)); /* IPv6 makes one of its own otherwise */
    struct ifinfomsg *link = begin(r, &q, RTM_NEWLINK, 0, sizeof *link);
    link->ifi_flags = IFF_UP;
    link->ifi_change = IFF_UP;
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, name);
    return ask(r, &q, msg, "bring a link up");
}

struct status rtnl_link_down(struct rtnl *r, const char *name, struct errmsg *msg)
{
    struct rtnl_request q;
    struct ifinfomsg *link = begin(r, &q, RTM_NEWLINK, 0, sizeof *link);
    link->ifi_change = IFF_UP;
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, name);
    return ask(r, &q, msg, "take a link down");
}

struct status rtnl_hardware_set(struct rtnl *r, const char *name,
                                const uint8_t address[RTNL_HARDWARE_BYTES], struct errmsg *msg)
{
    struct rtnl_request q;
    (void)begin(r, &q, RTM_NEWLINK, 0, sizeof(struct ifinfomsg));
    mnl_attr_put_strz(&q.head, IFLA_IFNAME, name);
    mnl_attr_put(&q.head, IFLA_ADDRESS, RTNL_HARDWARE_BYTES, address);
    return ask(r, &q, msg, "set a link's hardware address");
}

static size_t address_size(const struct ip_range *a)
{
    return a->v6 ? 16 : 4;
}

struct status rtnl_address_add(struct rtnl *r, const char *name, const struct ip_range *address,
                               struct errmsg *msg)
{
    struct rtnl_request q;
    struct ifaddrmsg *a = begin(r, &q, RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, sizeof *a);
    a->ifa_family = address->v6 ? AF_INET6 : AF_INET;
    a->ifa_prefixlen = address->bits;
    a->ifa_flags = IFA_F_NODAD;
    a->ifa_index = if_nametoindex(name);
    mnl_attr_put(&q.head, IFA_LOCAL, address_size(address), address->address);
    mnl_attr_put(&q.head, IFA_ADDRESS, address_size(address), address->address);
    return ask(r, &q, msg, "set a link's address");
}

struct status rtnl_route_add(struct rtnl *r, const struct ip_range *gateway, struct errmsg *msg)
{
    struct rtnl_request q;
    struct rtmsg *route = begin(r, &q, RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, sizeof *route);
    route->rtm_family = gateway->v6 ? AF_INET6 : AF_INET;
    route->rtm_table = RT_TABLE_MAIN;
    route->rtm_protocol = RTPROT_STATIC;
    route->rtm_scope = RT_SCOPE_UNIVERSE;
    route->rtm_type = RTN_UNICAST;
    mnl_attr_put(&q.head, RTA_GATEWAY, address_size(gateway), gateway->address);
    return ask(r, &q, msg, "add a default route");
}

static struct status ask_unless_present(struct rtnl *r, struct rtnl_request *q, struct errmsg *msg,
                                        const char *what)
{
    const struct status s = ask(r, q, msg, what);
    return s.code == STATUS_EXISTS ? status_ok() : s;
}

struct status rtnl_ingress_filter_add(struct rtnl *r, const char *name, int program_fd,
                                      struct errmsg *msg)
{
    constexpr uint32_t QUEUE = TC_H_MAKE(TC_H_INGRESS, 0U);
    constexpr uint32_t PRIORITY = 1U << 16;
    const int index = (int)if_nametoindex(name);
    struct rtnl_request q;
    struct tcmsg *tc = begin(r, &q, RTM_NEWQDISC, NLM_F_CREATE | NLM_F_EXCL, sizeof *tc);
    *tc = (struct tcmsg){.tcm_ifindex = index, .tcm_handle = QUEUE, .tcm_parent = TC_H_INGRESS};
    mnl_attr_put_strz(&q.head, TCA_KIND, "ingress");
    TRY(ask_unless_present(r, &q, msg, "add a link's ingress queue (kernel module sch_ingress)"));

    tc = begin(r, &q, RTM_NEWTFILTER, NLM_F_CREATE | NLM_F_EXCL, sizeof *tc);
    *tc = (struct tcmsg){.tcm_ifindex = index,
                         .tcm_handle = 1,
                         .tcm_parent = QUEUE,
                         .tcm_info = PRIORITY | htons(ETH_P_ALL)};
    mnl_attr_put_strz(&q.head, TCA_KIND, "bpf");
    struct nlattr *options = mnl_attr_nest_start(&q.head, TCA_OPTIONS);
    mnl_attr_put_u32(&q.head, TCA_BPF_FD, (uint32_t)program_fd);
    mnl_attr_put_u32(&q.head, TCA_BPF_FLAGS, TCA_BPF_FLAG_ACT_DIRECT);
    mnl_attr_nest_end(&q.head, options);
    return ask_unless_present(r, &q, msg, "add a link's filter (kernel module cls_bpf)");
}
