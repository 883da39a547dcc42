/* Who is not in yet. Anybody can connect, so nothing here costs more for many than for few.
 *
 * An accepted stream waits in its slot until there is a place; while it does, the slot accepts
 * nothing else, and further connections wait in the kernel's queue. A place is given back when the
 * link opens or ends. When all are taken, the peer goes that has not moved on for the longest time,
 * unless its bytes wait for us.
 *
 * Of the handshakes that wait, the newest is first: a crowd that is larger than we can serve in the
 * time that peers wait would otherwise get what was asked by those who have just given up. Before
 * them come those that are half done, and those of users and schedulers (TLS_NAME_URGENT). */
#include "common/net/link_internal.h"

#include "common/check.h"

#include <stdio.h>
#include <time.h>

enum {
    QUIET_LOOKS_MAX = 16,
    RESERVE_PART = 8, /* of connections_max */
    RESERVE_MIN = 2,
};

static uint64_t work_us(const struct clock *)
{
    struct timespec t;
    CHECK(clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t) == 0);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

static const struct clock work_clock = {.monotonic_us = work_us};

void lobby_init(struct lobby *lobby)
{
    *lobby = (struct lobby){.work = &work_clock};
    lobby->crowd_end = &lobby->crowd;
}

/* ---- Places ---- */

static void place_append(struct lobby *lobby, struct link *l)
{
    l->place.prev = lobby->last;
    l->place.next = nullptr;
    l->place.step_ms = hub_now(l->hub);
    *(lobby->last != nullptr ? &lobby->last->place.next : &lobby->first) = l;
    lobby->last = l;
}

static void place_remove(struct lobby *lobby, struct link *l)
{
    struct place *p = &l->place;
    *(p->prev != nullptr ? &p->prev->place.next : &lobby->first) = p->next;
    *(p->next != nullptr ? &p->next->place.prev : &lobby->last) = p->prev;
}

void lobby_wait(struct link *l)
{
    struct lobby *lobby = &l->hub->lobby;
    struct place *p = &l->place;
    if (p->later == nullptr) {
        p->later = link_urgent(l) ? &lobby->urgent : &lobby->later;
        p->later_ms = hub_now(l->hub);
        p->later_prev = nullptr;
        p->later_next = *p->later;
        if (p->later_next != nullptr) {
            p->later_next->place.later_prev = l;
        }
        *p->later = l;
    }
}

static void later_remove(struct link *l)
{
    struct place *p = &l->place;
    *(p->later_prev != nullptr ? &p->later_prev->place.later_next : p->later) = p->later_next;
    if (p->later_next != nullptr) {
        p->later_next->place.later_prev = p->later_prev;
    }
    p->later = nullptr;
}

static struct link *later_first(const struct lobby *lobby)
{
    return lobby->urgent != nullptr ? lobby->urgent : lobby->later;
}

void lobby_enter(struct link *l)
{
    place_append(&l->hub->lobby, l);
    l->hub->lobby.count++;
}

void lobby_step(struct link *l)
{
    place_remove(&l->hub->lobby, l);
    place_append(&l->hub->lobby, l);
}

void lobby_leave(struct link *l)
{
    struct lobby *lobby = &l->hub->lobby;
    place_remove(lobby, l);
    lobby->count--;
    if (l->place.later != nullptr) {
        later_remove(l);
    }
    if (lobby->crowd != nullptr) {
        hub_hurry(l->hub);
    }
}

/* Makes room. The oldest few are looked at: when the bytes of all of them wait for us, we are what
 * is slow. */
static bool place_free(struct link_hub *hub)
{
    struct link *l = hub->lobby.first;
    for (unsigned i = 0; i < QUIET_LOOKS_MAX && l != nullptr; i++) {
        if (l->place.later == nullptr) {
            int64_t due_ms = l->place.step_ms + QUIET_MS;
            if (hub_now(hub) < due_ms) {
                hub_timer_by(hub, due_ms);
                return false;
            }
            hub_refuse(hub, REFUSAL_LIMIT, l->address, "evicted by a newer connection");
            link_end(l, status_of(STATUS_LIMIT), "evicted by a newer connection");
            return true;
        }
        l = l->place.next;
    }
    return false;
}

/* ---- Streams without a place ---- */

void lobby_crowd(struct slot *slot)
{
    struct lobby *lobby = &slot->listener->hub->lobby;
    slot->crowd_next = nullptr;
    *lobby->crowd_end = slot;
    lobby->crowd_end = &slot->crowd_next;
}

void lobby_admit(struct link_hub *hub)
{
    struct lobby *lobby = &hub->lobby;
    while (lobby->crowd != nullptr &&
           (hub->closing || lobby->count < hub->limits.half_open_max || place_free(hub))) {
        struct slot *slot = lobby->crowd;
        lobby->crowd = slot->crowd_next;
        if (lobby->crowd == nullptr) {
            lobby->crowd_end = &lobby->crowd;
        }
        listener_slot_serve(slot);
    }
}

/* ---- Handshakes ---- */

static void later_serve(struct link_hub *hub, struct link *l)
{
    later_remove(l);
    /* The time that it waited for us is not the peer's. */
    l->born_ms += hub_now(hub) - l->place.later_ms;
    link_greet(l);
}

/* Handshakes may take half as long as everything else took since they were left undone: a third of
 * a busy loop's time, and as much as there is of an idle one's. */
void lobby_handshakes(struct link_hub *hub)
{
    struct lobby *lobby = &hub->lobby;
    struct link *l = later_first(lobby);
    if (l == nullptr) {
        return;
    }
    uint64_t begun_us = clock_now_us(lobby->work);
    uint64_t budget_us = lobby->left_us == 0 ? 0 : (begun_us - lobby->left_us) / 2;
    budget_us = budget_us < HANDSHAKES_US_MIN   ? HANDSHAKES_US_MIN
                : budget_us > HANDSHAKES_US_MAX ? HANDSHAKES_US_MAX
                                                : budget_us;
    uint64_t now_us;
    do {
        later_serve(hub, l);
        l = later_first(lobby);
        now_us = clock_now_us(lobby->work);
    } while (l != nullptr && now_us - begun_us < budget_us);
    lobby->left_us = l != nullptr ? now_us : 0;
    if (l != nullptr) {
        hub_hurry(hub);
    }
}

bool lobby_busy(const struct link_hub *hub)
{
    const struct lobby *lobby = &hub->lobby;
    return later_first(lobby) != nullptr ||
           (lobby->crowd != nullptr && lobby->count < hub->limits.half_open_max);
}

/* ---- Members ---- */

/* However many agents there are, people can ask, and schedulers reach each other. */
bool lobby_member(struct link *l, char text[LINK_REASON_BYTES])
{
    size_t max = l->hub->limits.connections_max;
    size_t reserve = max / RESERVE_PART < RESERVE_MIN ? RESERVE_MIN : max / RESERVE_PART;
    bool reserved =
        l->peer.role == ROLE_USER || l->peer.role == ROLE_WEB || l->peer.role == ROLE_SCHEDULER;
    const bool guest = l->peer.role == ROLE_NONE;
    if (guest && l->hub->lobby.guests > max / RESERVE_PART) {
        (void)snprintf(text, LINK_REASON_BYTES, "too many logins are in progress");
        return false;
    }
    if (l->hub->lobby.members < max + (reserved ? reserve : 0)) {
        l->hub->lobby.guests += guest;
        l->hub->lobby.members++;
        l->place.member = true;
        return true;
    }
    if (reserved) {
        (void)snprintf(text, LINK_REASON_BYTES,
                       "all %zu connections are in use, and the %zu reserved for users and "
                       "schedulers (limits.connections)",
                       max, reserve);
    } else {
        (void)snprintf(text, LINK_REASON_BYTES,
                       "all %zu connections are in use (limits.connections)", max);
    }
    return false;
}

void lobby_forget(struct link *l)
{
    l->hub->lobby.members -= l->place.member;
    l->hub->lobby.guests -= l->place.member && l->peer.role == ROLE_NONE;
}
