#include "common/net/lane_internal.h"

#include "common/check.h"
#include "common/net/link_internal.h"

#include <fcntl.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

/* Added to the process's nice value: the loop, which may run Raft, gets three times a lane's share
 * of a busy CPU. Starving a lane would hold up starts. */
enum { SERVING_NICE = 5 };

void link_hub_serve_lanes(struct link_hub *hub, const struct lane_service *service)
{
    CHECK(service->admits != nullptr && service->serve != nullptr);
    hub->lane_service = *service;
}

bool lane_is_asked(const struct link *from)
{
    const char *name = SSL_get_servername(from->tls.ssl, TLSEXT_NAMETYPE_host_name);
    return !from->dialled && name != nullptr && strcmp(name, TLS_NAME_LANE) == 0;
}

static void *lane_serve(void *data)
{
    struct lane *l = data;
    struct link *link = l->link;
    struct link_hub *hub = link->hub;
    const id_t thread = (id_t)gettid();
    (void)setpriority(PRIO_PROCESS, thread, getpriority(PRIO_PROCESS, thread) + SERVING_NICE);
    (void)pthread_setname_np(pthread_self(), "lane");
    if (status_is_ok(lane_send(l, bytes_of(LANE_GREETING, LANE_GREETING_BYTES), nullptr))) {
        hub->lane_service.serve(hub->lane_service.data, l);
    }
    lane_close(l);
    mailbox_put(&hub->mailbox, &link->lane_letter.base);
    return nullptr;
}

struct status lane_accept(struct link *from, struct errmsg *msg)
{
    struct link_hub *hub = from->hub;
    const struct lane_service *service = &hub->lane_service;
    if (service->admits == nullptr || !service->admits(service->data, &from->peer)) {
        return status_fail(msg, STATUS_DENIED, "%s %s may not have a lane",
                           role_name(from->peer.role), from->peer.name.text);
    }
    if (!lanes_have_capacity(hub->lanes, &from->peer)) {
        return status_fail(msg, STATUS_LIMIT, "too many lanes are open");
    }
    const int fd = fcntl(watch_stream_fd(from->stream), F_DUPFD_CLOEXEC, 0);
    if (fd < 0) {
        return status_fail(msg, STATUS_LIMIT, "too many open files");
    }
    struct lane *l = lane_new(hub->lanes, fd, LANE_IDLE_MS);
    if (l == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    l->link = from;
    l->peer = from->peer;
    nng_aio_cancel(from->recv_aio); /* From here on, only the lane reads the socket. */
    tls_conn_move(&l->tls, &from->tls);
    struct status s = lanes_add(l, msg);
    if (status_is_ok(s)) {
        hub_lanes_review(hub); /* A fault applies before the greeting. */
        if (pthread_create(&from->lane_thread, nullptr, lane_serve, l) != 0) {
            s = status_fail(msg, STATUS_LIMIT, "cannot start a thread for a lane");
        }
    }
    if (!status_is_ok(s)) {
        lane_close(l);
    }
    return s;
}
