#include "agent/egress/nft_watch.h"

#include "common/mem.h"

#include <errno.h>
#include <libmnl/libmnl.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>

enum {
    ANSWER_BYTES = 32 << 10, /* more than the kernel puts into one */
    QUEUE_BYTES = 8 << 20,   /* the rules of thousands of cells, flushed at once */
    /* Every kind of message about tables has its table's name there. */
    ATTRIBUTE_TABLE = NFTA_TABLE_NAME,
};

struct nft_watch {
    struct mnl_socket *socket;
    char *table;
    bool touched; /* by the transaction that is being told */
    struct nft_changes changes;
    char own[NFT_WATCH_PROGRAM_BYTES]; /* of the thread that takes */
};

struct status nft_watch_open(struct nft_watch **out, const char *table, struct errmsg *msg)
{
    const int size = QUEUE_BYTES;
    struct nft_watch *w = mem_zalloc(1, sizeof *w);
    if (w == nullptr || (w->table = mem_strdup(table)) == nullptr) {
        mem_free(w);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    w->socket = mnl_socket_open2(NETLINK_NETFILTER, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (w->socket == nullptr ||
        mnl_socket_bind(w->socket, 1U << (NFNLGRP_NFTABLES - 1), MNL_SOCKET_AUTOPID) != 0) {
        struct status s =
            status_fail(msg, status_from_errno(errno), "watch nftables: %s", strerror(errno));
        nft_watch_close(w);
        return s;
    }
    /* A smaller one does, too: what is lost is told. */
    (void)setsockopt(mnl_socket_get_fd(w->socket), SOL_SOCKET, SO_RCVBUFFORCE, &size, sizeof size);
    *out = w;
    return status_ok();
}

void nft_watch_close(struct nft_watch *w)
{
    if (w == nullptr) {
        return;
    }
    if (w->socket != nullptr) {
        (void)mnl_socket_close(w->socket);
    }
    mem_free(w->table);
    mem_free(w);
}

int nft_watch_fd(const struct nft_watch *w)
{
    return mnl_socket_get_fd(w->socket);
}

struct wanted_nft_attribute {
    uint16_t type;
    const char *text;
};

static int on_attribute(const struct nlattr *a, void *arg)
{
    struct wanted_nft_attribute *w = arg;
    if (mnl_attr_get_type(a) == w->type && mnl_attr_validate(a, MNL_TYPE_NUL_STRING) >= 0) {
        w->text = mnl_attr_get_str(a);
    }
    return MNL_CB_OK;
}

/* The text of the attribute of this type; NULL when there is none. */
static const char *text_of(const struct nlmsghdr *m, uint16_t type)
{
    struct wanted_nft_attribute w = {.type = type};
    (void)mnl_attr_parse(m, sizeof(struct nfgenmsg), on_attribute, &w);
    return w.text;
}

/* The last message of a transaction tells who made it. */
static void transaction_end(struct nft_watch *w, const struct nlmsghdr *m)
{
    const char *program = text_of(m, NFTA_GEN_PROC_NAME);
    if (!w->touched) {
        return;
    }
    w->touched = false;
    w->changes.count++;
    if (program != nullptr && strcmp(program, w->own) != 0) {
        (void)snprintf(w->changes.program, sizeof w->changes.program, "%s", program);
    }
}

static void message_take(struct nft_watch *w, const struct nlmsghdr *m)
{
    const struct nfgenmsg *head = mnl_nlmsg_get_payload(m);
    if (m->nlmsg_type >> 8 != NFNL_SUBSYS_NFTABLES || mnl_nlmsg_get_payload_len(m) < sizeof *head) {
        return;
    }
    const bool is_our_family =
        head->nfgen_family == NFPROTO_INET || head->nfgen_family == NFPROTO_NETDEV;
    if ((m->nlmsg_type & 0xff) == NFT_MSG_NEWGEN) {
        transaction_end(w, m);
    } else if (is_our_family && !w->touched) {
        const char *table = text_of(m, ATTRIBUTE_TABLE);
        w->touched = table != nullptr && strcmp(table, w->table) == 0;
    }
}

struct nft_changes nft_watch_take(struct nft_watch *w)
{
    union {
        struct nlmsghdr head;
        char bytes[ANSWER_BYTES];
    } answer;
    w->changes = (struct nft_changes){};
    (void)prctl(PR_GET_NAME, w->own);
    for (;;) {
        ssize_t n = mnl_socket_recvfrom(w->socket, &answer, sizeof answer);
        if (n < 0 && (errno == ENOBUFS || errno == ENOSPC)) {
            w->changes.lost = true; /* the next one is behind the gap */
            w->touched = false;
            continue;
        }
        if (n <= 0) {
            return w->changes;
        }
        int left = (int)n;
        for (const struct nlmsghdr *m = &answer.head; mnl_nlmsg_ok(m, left);
             m = mnl_nlmsg_next(m, &left)) {
            message_take(w, m);
        }
    }
}
