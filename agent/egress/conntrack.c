#include "agent/egress/conntrack.h"

#include <arpa/inet.h>
#include <errno.h>
#include <libmnl/libmnl.h>
#include <linux/netfilter/nf_conntrack_common.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <netinet/in.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/socket.h>

enum {
    REQUEST_BYTES = 1024,
    ANSWER_BYTES = 32 << 10, /* more than the kernel puts into one */
    FILTER_SOURCE = 1,       /* of CTA_FILTER_ORIG_FLAGS; the kernel's headers do not name it */
};

struct conntrack_request {
    union {
        struct nlmsghdr head;
        char bytes[REQUEST_BYTES];
    };
};

struct forgetting {
    bool v6;
    const struct ip_range *from; /* NULL: `judge` decides */
    conntrack_judge judge;
    void *arg;
    struct mnl_socket *asking;   /* the table comes here */
    struct mnl_socket *deleting; /* no answer is read, so that none is taken for a part of it */
};

static void begin(struct conntrack_request *q, uint16_t type, uint16_t flags, bool v6)
{
    memset(q, 0, sizeof *q);
    struct nlmsghdr *head = mnl_nlmsg_put_header(q->bytes);
    head->nlmsg_type = (uint16_t)(NFNL_SUBSYS_CTNETLINK << 8 | type);
    head->nlmsg_flags = (uint16_t)(NLM_F_REQUEST | flags);
    struct nfgenmsg *family = mnl_nlmsg_put_extra_header(head, sizeof *family);
    family->nfgen_family = v6 ? AF_INET6 : AF_INET;
    family->version = NFNETLINK_V0;
}

static uint16_t source_type(bool v6)
{
    return v6 ? CTA_IP_V6_SRC : CTA_IP_V4_SRC;
}

static size_t source_size(bool v6)
{
    return v6 ? 16 : 4;
}

/* Attributes by their type; NULL when there is none. */
struct attributes {
    const struct nlattr *of[CTA_MAX + 1];
};

static int on_attribute(const struct nlattr *a, void *arg)
{
    struct attributes *all = arg;
    if (mnl_attr_get_type(a) <= CTA_MAX) {
        all->of[mnl_attr_get_type(a)] = a;
    }
    return MNL_CB_OK;
}

/* nest may be NULL. */
static struct attributes all_in(const struct nlattr *nest)
{
    struct attributes all = {};
    if (nest != nullptr) {
        (void)mnl_attr_parse_nested(nest, on_attribute, &all);
    }
    return all;
}

static const struct nlattr *find_in(const struct nlattr *nest, uint16_t type)
{
    return all_in(nest).of[type];
}

static struct ip_range address_of(const struct nlattr *a, bool v6)
{
    struct ip_range r = {.v6 = v6, .bits = v6 ? IP_V6_BITS : IP_V4_BITS};
    size_t size = v6 ? 16 : 4;
    if (a != nullptr && mnl_attr_get_payload_len(a) == size) {
        memcpy(r.address, mnl_attr_get_payload(a), size);
    }
    return r;
}

/* Where the connection leads. False: it is neither TCP nor UDP. */
static bool target_read(const struct attributes *all, bool v6, struct egress_target *out)
{
    const struct nlattr *status = all->of[CTA_STATUS];
    const struct nlattr *tuple = all->of[CTA_TUPLE_ORIG];
    const struct attributes proto = all_in(find_in(tuple, CTA_TUPLE_PROTO));
    const struct nlattr *number = proto.of[CTA_PROTO_NUM];
    const struct nlattr *port = proto.of[CTA_PROTO_DST_PORT];
    if (number == nullptr || port == nullptr) {
        return false;
    }
    *out = (struct egress_target){
        .to = address_of(find_in(find_in(tuple, CTA_TUPLE_IP), v6 ? CTA_IP_V6_DST : CTA_IP_V4_DST),
                         v6),
        .port = ntohs(mnl_attr_get_u16(port)),
        .udp = mnl_attr_get_u8(number) == IPPROTO_UDP,
        .redirected = status != nullptr && (ntohl(mnl_attr_get_u32(status)) & IPS_DST_NAT) != 0,
    };
    return out->udp || mnl_attr_get_u8(number) == IPPROTO_TCP;
}

/* Of one address the entry is compared again: kernels before 5.8 know no filter. */
static bool goes(const struct forgetting *f, const struct attributes *all)
{
    const struct nlattr *source =
        find_in(find_in(all->of[CTA_TUPLE_ORIG], CTA_TUPLE_IP), source_type(f->v6));
    const struct ip_range from = address_of(source, f->v6);
    struct egress_target target;
    if (source == nullptr) {
        return false;
    }
    if (f->from != nullptr) {
        return memcmp(from.address, f->from->address, source_size(f->v6)) == 0;
    }
    return f->judge(f->arg, &from, target_read(all, f->v6, &target) ? &target : nullptr);
}

static int on_entry(const struct nlmsghdr *entry, void *arg)
{
    static const uint16_t types[] = {CTA_TUPLE_ORIG, CTA_ID, CTA_ZONE};
    const struct forgetting *f = arg;
    struct attributes all = {};
    struct conntrack_request q;
    (void)mnl_attr_parse(entry, sizeof(struct nfgenmsg), on_attribute, &all);
    if (!goes(f, &all)) {
        return MNL_CB_OK;
    }
    begin(&q, IPCTNL_MSG_CT_DELETE, 0, f->v6);
    for (size_t i = 0; i < countof(types); i++) {
        const struct nlattr *a = all.of[types[i]];
        /* Without its tuple a request would delete all entries. */
        if (a != nullptr &&
            !mnl_attr_put_check(&q.head, sizeof q.bytes, a->nla_type, mnl_attr_get_payload_len(a),
                                mnl_attr_get_payload(a))) {
            return MNL_CB_OK;
        }
    }
    return mnl_socket_sendto(f->deleting, &q.head, q.head.nlmsg_len) < 0 ? MNL_CB_ERROR : MNL_CB_OK;
}

static void put_filter(struct conntrack_request *q, const struct ip_range *from)
{
    struct nlattr *tuple = mnl_attr_nest_start(&q->head, CTA_TUPLE_ORIG);
    struct nlattr *ip = mnl_attr_nest_start(&q->head, CTA_TUPLE_IP);
    mnl_attr_put(&q->head, source_type(from->v6), source_size(from->v6), from->address);
    mnl_attr_nest_end(&q->head, ip);
    mnl_attr_nest_end(&q->head, tuple);
    struct nlattr *filter = mnl_attr_nest_start(&q->head, CTA_FILTER);
    mnl_attr_put_u32(&q->head, CTA_FILTER_ORIG_FLAGS, FILTER_SOURCE);
    mnl_attr_nest_end(&q->head, filter);
}

static struct status forget(struct forgetting *f, struct errmsg *msg)
{
    struct conntrack_request q;
    char answer[ANSWER_BYTES];
    begin(&q, IPCTNL_MSG_CT_GET, NLM_F_DUMP, f->v6);
    if (f->from != nullptr && !f->v6) {
        put_filter(&q, f->from); /* of IPv6 addresses Linux 6.18 tells all but the one asked for */
    }
    ssize_t n = mnl_socket_sendto(f->asking, &q.head, q.head.nlmsg_len);
    int more = n < 0 ? MNL_CB_ERROR : MNL_CB_OK;
    while (more == MNL_CB_OK) {
        n = mnl_socket_recvfrom(f->asking, answer, sizeof answer);
        more = n < 0 ? MNL_CB_ERROR : mnl_cb_run(answer, (size_t)n, 0, 0, on_entry, f);
    }
    return more == MNL_CB_STOP ? status_ok()
                               : status_fail(msg, status_from_errno(errno),
                                             "delete conntrack entries: %s", strerror(errno));
}

static struct mnl_socket *socket_open(void)
{
    struct mnl_socket *s = mnl_socket_open2(NETLINK_NETFILTER, SOCK_CLOEXEC);
    if (s != nullptr && mnl_socket_bind(s, 0, MNL_SOCKET_AUTOPID) != 0) {
        (void)mnl_socket_close(s);
        return nullptr;
    }
    return s;
}

static struct status run(struct forgetting *f, struct errmsg *msg)
{
    f->asking = socket_open();
    f->deleting = socket_open();
    struct status s =
        f->asking != nullptr && f->deleting != nullptr
            ? forget(f, msg)
            : status_fail(msg, status_from_errno(errno), "nfnetlink: %s", strerror(errno));
    if (f->asking != nullptr) {
        (void)mnl_socket_close(f->asking);
    }
    if (f->deleting != nullptr) {
        (void)mnl_socket_close(f->deleting);
    }
    return s;
}

struct status conntrack_forget(const struct ip_range *from, struct errmsg *msg)
{
    return run(&(struct forgetting){.v6 = from->v6, .from = from}, msg);
}

struct status conntrack_forget_some(bool v6, conntrack_judge judge, void *arg, struct errmsg *msg)
{
    return run(&(struct forgetting){.v6 = v6, .judge = judge, .arg = arg}, msg);
}
