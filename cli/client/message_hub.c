#include "cli/client/message_hub.h"

#include "cli/client/oldest_release.h"
#include "common/build_version.h"
#include "common/check.h"
#include "proto/codec.h"
#include "proto/version.h"

#include <stdio.h>
#include <string.h>
#include <uv.h>

struct status message_hub_send(struct message_hub *h, size_t peer, const struct message *m)
{
    h->encoded.size = 0;
    TRY(message_encode(m, &h->encoded));
    const struct bytes part = bytes_of(h->encoded.data, h->encoded.size);
    return link_send(h->peers[peer].link, &part, 1);
}

void message_hub_drop(struct message_hub *h, size_t peer, const char *reason)
{
    link_close(h->peers[peer].link, false, reason);
}

static void on_open(void *data, struct link *l)
{
    struct message_hub *h = data;
    const struct message hello = {.type = MESSAGE_HELLO,
                                  .hello = {.version_min = version_own.min,
                                            .version_max = version_own.max,
                                            .build = build_version}};
    h->peers[link_tag(l)].link = l;
    if (!h->omits_hello && !status_is_ok(message_hub_send(h, link_tag(l), &hello))) {
        link_close(l, false, "cannot send");
    }
}

static void hello_check(struct message_hub *h, size_t peer, const struct hello *hello)
{
    char name[sizeof "scheduler " + CONFIG_ADDRESS_BYTES_MAX];
    struct errmsg msg = {.text = ""};
    (void)snprintf(name, sizeof name, "scheduler %s", h->peers[peer].address);
    const struct status s = version_check("this skep", name, hello, &msg);
    if (status_is_ok(s)) {
        h->on_hello(h->data, peer, hello);
        return;
    }
    link_close(h->peers[peer].link, true, msg.text);
    h->peers[peer].link = nullptr;
    if (hello->version_max < VERSION_OLDEST) {
        char build[BUILD_VERSION_BYTES];
        build_version_copy(build, hello->build);
        status_ignore(status_fail(&msg, s.code,
                                  "%.80s (Skep %s) is older than " OLDEST_RELEASE
                                  ": " OLDEST_RELEASE_THROUGH "; " OLDEST_RELEASE_DIRECTLY,
                                  name, build));
    }
    h->on_down(h->data, peer, HUB_INCOMPATIBLE, s, msg.text);
}

static void on_message(void *data, struct link *l, struct bytes payload)
{
    struct message_hub *h = data;
    struct message m;
    struct errmsg msg = {.text = ""};
    if (!h->keeps_messages) {
        arena_reset(h->decoded);
    }
    if (!status_is_ok(message_decode(payload, h->decoded, &m, &msg))) {
        link_close(l, false, msg.text);
    } else if (m.type == MESSAGE_HELLO) {
        hello_check(h, link_tag(l), &m.hello);
    } else if (h->on_message != nullptr) {
        h->on_message(h->data, link_tag(l), &m);
    }
}

static void on_close(void *data, struct link *l, struct status why, const char *reason)
{
    struct message_hub *h = data;
    if (h->peers[link_tag(l)].link == l) {
        h->peers[link_tag(l)].link = nullptr;
        h->on_down(h->data, link_tag(l), HUB_CLOSED, why, reason);
    }
}

static void on_dial_failed(void *data, const char *address, struct status why, const char *reason)
{
    struct message_hub *h = data;
    for (size_t i = 0; i < CLIENT_ADDRESSES_MAX; i++) {
        if (h->peers[i].address != nullptr && strcmp(h->peers[i].address, address) == 0) {
            h->on_down(h->data, i, HUB_DIAL_FAILED, why, reason);
        }
    }
}

struct status message_hub_dial(struct message_hub *h, size_t peer, const char *address,
                               struct errmsg *msg)
{
    CHECK(peer < CLIENT_ADDRESSES_MAX);
    const struct identity expect = {.cluster = link_hub_own(h->links)->cluster,
                                    .role = ROLE_SCHEDULER};
    if (h->peers[peer].address != nullptr) {
        link_hub_undial(h->links, h->peers[peer].address, peer);
    }
    h->peers[peer].address = address;
    return link_hub_dial(h->links, address, &expect, peer, msg);
}

struct status message_hub_open(struct message_hub *h, const struct tls_identity *own,
                               const struct link_limits *limits, struct errmsg *msg)
{
    const struct link_events events = {.data = h,
                                       .on_open = on_open,
                                       .on_message = on_message,
                                       .on_close = on_close,
                                       .on_dial_failed = on_dial_failed};
    return link_hub_open(&h->links, h->loop, own, limits, &events, msg);
}

static void on_links_closed(void *data)
{
    struct message_hub *h = data;
    h->links = nullptr;
}

void message_hub_close(struct message_hub *h)
{
    memset(h->peers, 0, sizeof h->peers); /* The remaining events then match no peer. */
    if (h->links != nullptr) {
        link_hub_close(h->links, on_links_closed, h);
    }
    while (h->links != nullptr) {
        (void)uv_run(h->loop, UV_RUN_ONCE);
    }
    buffer_close(&h->encoded);
}
