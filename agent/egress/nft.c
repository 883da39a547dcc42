#include "agent/egress/nft.h"

#include "common/cleanup.h"

#include <dlfcn.h>
#include <errno.h>
#include <linux/netlink.h>
#include <nftables/libnftables.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#define NFT_SONAME "libnftables.so.1"
#define NFT_FUNCTIONS(X)                                                                           \
    X(ctx_new)                                                                                     \
    X(ctx_free)                                                                                    \
    X(ctx_buffer_output)                                                                           \
    X(ctx_buffer_error)                                                                            \
    X(ctx_get_output_buffer) X(ctx_get_error_buffer) X(ctx_output_set_flags) X(run_cmd_from_buffer)

/* The library's parser has state of its own beside the context. */
static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER;

/* Loaded at the first use, so that a host without the library only lacks egress. */
static struct {
    bool loaded;
#define X(name) __typeof__(nft_##name) *name;
    NFT_FUNCTIONS(X)
#undef X
} nft;

static struct status load(struct errmsg *msg)
{
    void *library = nft.loaded ? nullptr : dlopen(NFT_SONAME, RTLD_NOW | RTLD_LOCAL);
    if (library != nullptr) {
        nft.loaded = true;
#define X(name)                                                                                    \
    *(void **)&nft.name = dlsym(library, "nft_" #name);                                            \
    nft.loaded = nft.loaded && nft.name != nullptr;
        NFT_FUNCTIONS(X)
#undef X
    }
    return nft.loaded ? status_ok()
                      : status_fail(msg, STATUS_UNSUPPORTED,
                                    "cannot load " NFT_SONAME "; install nftables");
}

/* The library ends the process if it cannot open this socket. */
static struct status socket_check(struct errmsg *msg)
{
    AUTO_CLOSE int probe = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_NETFILTER);
    if (probe < 0 && errno == EPROTONOSUPPORT) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "the kernel lacks nfnetlink; load the modules nfnetlink and nf_tables");
    }
    return probe >= 0 ? status_ok() : status_fail(msg, STATUS_IO, "nfnetlink: %s", strerror(errno));
}

static struct status context_run(struct nft_ctx *context, const char *text, json_t **listing,
                                 struct errmsg *msg)
{
    if (nft.ctx_buffer_output(context) != 0 || nft.ctx_buffer_error(context) != 0) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    nft.ctx_output_set_flags(context,
                             listing != nullptr ? NFT_CTX_OUTPUT_JSON | NFT_CTX_OUTPUT_TERSE : 0);
    if (nft.run_cmd_from_buffer(context, text) != 0) {
        const char *error = nft.ctx_get_error_buffer(context);
        error = error != nullptr ? error : "";
        return status_fail(msg, STATUS_IO, "nft: %.*s", (int)strcspn(error, "\n"), error);
    }
    if (listing != nullptr) {
        const char *output = nft.ctx_get_output_buffer(context);
        json_t *root = json_loads(output != nullptr ? output : "", 0, nullptr);
        *listing = json_incref(json_object_get(root, "nftables"));
        json_decref(root);
    }
    return status_ok();
}

struct status nft_list(const char *text, json_t **out, struct errmsg *msg)
{
    (void)pthread_mutex_lock(&turn);
    struct status s = load(msg);
    s = status_is_ok(s) ? socket_check(msg) : s;
    struct nft_ctx *context = status_is_ok(s) ? nft.ctx_new(NFT_CTX_DEFAULT) : nullptr;
    if (context != nullptr) {
        s = context_run(context, text, out, msg);
        nft.ctx_free(context);
    } else if (status_is_ok(s)) {
        s = status_fail(msg, STATUS_NOMEM, "nft: no context");
    }
    (void)pthread_mutex_unlock(&turn);
    return s;
}

struct status nft_apply(const char *text, struct errmsg *msg)
{
    return nft_list(text, nullptr, msg);
}

struct status nft_counter(const char *table, const char *counter, uint64_t *packets,
                          struct errmsg *msg)
{
    char text[256];
    json_t *listing = nullptr;
    (void)snprintf(text, sizeof text, "list counter inet %s %s", table, counter);
    TRY(nft_list(text, &listing, msg));
    const json_t *found = nullptr;
    for (size_t i = 0; i < json_array_size(listing) && !json_is_integer(found); i++) {
        found = json_object_get(json_object_get(json_array_get(listing, i), "counter"), "packets");
    }
    const bool is_found = json_is_integer(found);
    *packets = is_found ? (uint64_t)json_integer_value(found) : *packets;
    json_decref(listing);
    return is_found ? status_ok() : status_fail(msg, STATUS_NOT_FOUND, "nft: no such counter");
}
