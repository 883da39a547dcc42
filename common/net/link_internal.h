/* What the files of the link share: hub.c (life and deadlines), link.c (connections), lobby.c (who
 * is not in yet), listener.c, dialer.c, link_fault.c.
 *
 * The story. nng's streams carry TCP; TLS is done here, on the loop (tls_conn.h). nng's threads put
 * letters into the hub's mailbox, one for each operation that ended; the loop takes them: a
 * dialer's new stream, or a listener's once there is a place for it, becomes a struct link
 * (half-open) that posts its one receive and begins the handshake. A receive that has ended brings
 * bytes, which are decrypted, cut into frames and handled before the next receive is posted: a peer
 * that sends more than is being handled waits in TCP. The first whole frame opens the link. Sends
 * of one loop turn collect in `pending` and leave together, encrypted, when the loop is about to
 * poll or has polled. They leave by the quick operation, which has no callback and is done when
 * nng_stream_send returns: no thread is woken. Once the kernel has not taken all of it, the slow
 * operation takes over, whose letter starts the next send.
 *
 * An open link posts no receive ahead. Its watch says when bytes wait, and a receive without a
 * callback takes them: no thread is woken for that either. Only where that receive finds nothing,
 * or the stream cannot be watched, one with a letter is posted.
 *
 * Handshakes cost the loop a fraction of a millisecond each, and anybody can ask for one: what
 * accepted links receive before they are secured waits in the lobby until the rest of the turn is
 * done.
 *
 * The end. Whatever goes wrong, link_end moves the link to CLOSING and closes nng's stream, the
 * only canceller of what has a letter. The owner is told from hub_settle, never from inside a call
 * of theirs. The link is freed when the receive, the sends and the watch have come back.
 *
 * Thread: the loop's, but for what is marked otherwise. */
#ifndef COMMON_NET_LINK_INTERNAL_H
#define COMMON_NET_LINK_INTERNAL_H

#include "common/clock.h"
#include "common/net/deadlines.h"
#include "common/net/frame.h"
#include "common/net/lane.h"
#include "common/net/link.h"
#include "common/net/mailbox.h"
#include "common/net/refusals.h"
#include "common/net/resolver.h"
#include "common/net/tls_conn.h"
#include "common/net/watch.h"

#include <nng/nng.h>
#include <uv.h>

enum {
    LINK_ADDRESS_BYTES = 272, /* a host name of 255, a colon and a port */
    LINK_REASON_BYTES = 256,
    LISTENER_SLOTS = 64, /* accepts in flight */
    LISTENERS_MAX = 64,
    DIALERS_MAX = 8192,
    HOST_MS_MAX = 1500,  /* for an address while others are left */
    UNWELCOME_TIMES = 8, /* of redial_ms_max, where there was no room */
    SLOT_REARM_MS = 100,
    LISTEN_RETRY_MS = 500,
    LINGER_MS = 250, /* a refused peer's time to read its alert */
    QUIET_MS = 500,  /* a peer that got no further for that long makes room for new ones */
    TICK_MS_MIN = 5,
    STALL_MS = 1,             /* until a quick send that was not done is looked at again */
    RECV_BYTES_MIN = 4 << 10, /* of a receive; more where a peer fills it */
    RECV_BYTES_MAX = 128 << 10,
    PLAIN_BYTES = 64 << 10,       /* decrypted at once */
    FLIGHT_BYTES_MAX = 240 << 10, /* encrypted at once; 256 KiB hold it with TLS's own */
    FLIGHTS_TURN_MAX = 4,
    BACKLOG_MS = 5,           /* for which link_backlog_bytes lasts */
    BACKLOG_REVIEW_MS = 20,   /* between two looks at the rate */
    HANDSHAKES_US_MIN = 4000, /* processor time of a turn for handshakes */
    HANDSHAKES_US_MAX = 50000,
    BUFFER_KEEP_BYTES = 256 << 10, /* send buffers larger than this are given back when empty */
};

#define NEVER_MS INT64_MAX

enum letter_kind {
    LETTER_ACCEPTED,
    LETTER_FOUND, /* addresses of a dialer's host */
    LETTER_DIALLED,
    LETTER_RECEIVED,
    LETTER_SENT,
    LETTER_SERVED, /* a lane's thread has ended */
};

/* HALF_OPEN -> OPEN -> LEAVING -> CLOSING; HALF_OPEN -> LEAVING: there is no room for this member;
 * LINGERING: refused in the handshake, the alert is on its way; HALF_OPEN -> LANE: a thread has
 * taken the connection (lane_internal.h); any but CLOSING -> CLOSING. */
enum link_state {
    LINK_HALF_OPEN,
    LINK_LINGERING,
    LINK_OPEN,
    LINK_LEAVING,
    LINK_LANE,
    LINK_CLOSING
};

struct dialer;
struct link_fault;
struct link_hold;

/* An accepted link's part of the lobby. */
struct place {
    struct link *prev, *next; /* by their last step forward, oldest first */
    int64_t step_ms;          /* when that was */
    struct link *later_prev, *later_next;
    int64_t later_ms;    /* since when its bytes wait for us */
    struct link **later; /* the list it is in; NULL: none */
    bool member;         /* counted in members */
};

/* A letter of a link: one of its operations has ended. */
struct link_letter {
    struct letter base;
    struct link *link;
};

struct link {
    struct link_hub *hub;
    struct link *prev, *next; /* all of the hub */
    struct link *work_next;   /* those that hub_settle must look at */
    struct link *stalled_next;
    bool in_work, in_stalled;
    struct deadline look; /* when link_tick is due */
    struct place place;   /* of an accepted one */
    enum link_state state;
    bool secured;  /* the handshake is done, peer is set */
    bool opened;   /* on_open was called */
    bool reported; /* on_close or on_dial_failed was called, or need not be */
    bool dialled;
    struct dialer *dialer; /* NULL once told about the end, or undialled */
    uint64_t tag;
    char address[LINK_ADDRESS_BYTES];
    struct identity peer;
    void *owner;

    int64_t born_ms, heard_ms, sent_ms;
    bool followed;       /* link_follow */
    int64_t deadline_ms; /* of LINGERING and LEAVING */
    struct status why;
    char reason[LINK_REASON_BYTES];

    struct frame_reader reader;
    uint64_t send_sequence;
    struct link_hold *hold; /* what a network fault holds back; NULL: nothing */

    nng_stream *stream;
    struct tls_conn tls;
    nng_aio *recv_aio, *send_aio;
    nng_aio *quick_aio, *ready_aio; /* a send and a receive without a callback */
    struct watch watch;             /* of an open link */
    struct link_letter recv_letter, send_letter;
    bool recv_busy, send_busy, quick_busy;
    bool congested; /* the kernel did not take all of the last send */
    bool send_over; /* a send failed: the receive's end tells why, after what still came */
    uint8_t *recv_data;
    size_t recv_capacity;
    size_t recv_taken, recv_filled; /* what lies between them waits for us */
    int recv_error;                 /* to be told after it */
    struct buffer pending;          /* collects, in plain */
    size_t pending_taken;           /* of it into flight */
    struct buffer flight;           /* leaves, encrypted */
    size_t flight_sent;
    size_t flight_plain; /* what of pending is in flight */
    size_t queued_bytes; /* in plain, not all sent */
    void (*on_sent)(void *data);
    void *sent_data;
    size_t backlog_bytes; /* 0: nobody has asked */
    int64_t backlog_ms;   /* when it was computed */

    bool lane_busy; /* lane_thread runs */
    pthread_t lane_thread;
    struct link_letter lane_letter;
};

struct slot {
    struct letter letter;
    struct listener *listener;
    nng_aio *aio;
    nng_stream *stream; /* accepted, and there is no place for it yet */
    struct slot *crowd_next;
    bool busy;        /* until the stream has a place */
    int64_t rearm_ms; /* NEVER_MS while busy */
};

/* LISTENING -> ENDING (all slots must come back) -> WAITING -> LISTENING; any -> STOPPED. */
enum listener_state { LISTENER_LISTENING, LISTENER_ENDING, LISTENER_WAITING, LISTENER_STOPPED };

struct listener {
    struct link_hub *hub;
    struct listener *next;
    enum listener_state state;
    nng_stream_listener *nng;         /* NULL while WAITING */
    char address[LINK_ADDRESS_BYTES]; /* with the port that was picked */
    int64_t retry_ms;
    struct slot slots[LISTENER_SLOTS];
};

/* WAITING -> ASKING (names only) -> DIALLING, one address after the other -> LINKED -> WAITING; any
 * -> STOPPED. */
enum dialer_state { DIALER_WAITING, DIALER_ASKING, DIALER_DIALLING, DIALER_LINKED, DIALER_STOPPED };

struct dialer {
    struct link_hub *hub;
    struct dialer *next;
    enum dialer_state state;
    char address[LINK_ADDRESS_BYTES];
    const char *port; /* of it */
    bool named;       /* the host is no IP address */
    uint64_t tag;
    struct identity expect;
    struct lookup *lookup; /* NULL: none in flight; one outlives the attempt that began it */
    struct letter found_letter;
    struct host_addresses hosts; /* found last */
    size_t host;                 /* to be tried next, or in use; modulo their count */
    size_t tried;                /* in this attempt */
    nng_stream_dialer *nng;      /* of the address that is being tried */
    nng_aio *aio;
    struct letter letter;
    bool busy;      /* nng tries an address */
    bool timed_out; /* and was told to stop */
    struct link *link;
    int64_t redial_ms;
    int64_t deadline_ms, host_deadline_ms; /* of the attempt, of the address */
    uint32_t backoff_ms;
};

/* Who is not in yet. */
struct lobby {
    struct link *first, *last;       /* half-open, by their last step forward */
    size_t count;                    /* of them */
    struct link *urgent, *later;     /* whose bytes wait for us, newest first */
    struct slot *crowd, **crowd_end; /* accepted streams without a place, oldest first */
    size_t members;                  /* accepted links whose peer is known */
    size_t guests;                   /* those of them without a certificate */
    const struct clock *work;        /* this thread's processor time */
    uint64_t left_us;                /* when handshakes were left undone; 0: none were */
};

struct link_hub {
    uv_loop_t *loop;
    struct link_limits limits; /* no zeros */
    struct link_events events;
    struct identity own;
    SSL_CTX *tls;
    struct mailbox mailbox;
    uv_async_t wake;
    uv_prepare_t before_poll;
    uv_check_t after_poll;
    uv_timer_t timer;
    unsigned handles_open;
    int64_t timer_due_ms;
    uint64_t random;

    struct link *links;
    struct link *work;    /* newest first */
    struct link *stalled; /* with a quick send that was not done */
    struct lobby lobby;
    struct deadlines deadlines; /* of links */
    host_source hosts;
    uv_timer_t stall_timer;
    uv_idle_t hurry; /* active while there is work: the loop does not sleep on it */
    struct listener *listeners;
    struct dialer *dialers;
    size_t listeners_count, dialers_count;
    bool settling;

    uint8_t *plain;          /* PLAIN_BYTES, of the link that is being read */
    struct link_stats stats; /* counters; the gauges are made when asked */
    struct refusal_log refusals;
    struct id128 recall_run; /* of the latest link_fault_recall */
    int64_t recall_ms;       /* 0: there was none */

    struct lanes *lanes;
    struct lane_service lane_service; /* zeros: the hub serves no lanes */
    int64_t lanes_review_ms;          /* when the next review is due */

    bool closing, ending;
    void (*close_cb)(void *data);
    void *close_data;
};

/* hub.c */
int64_t hub_now(const struct link_hub *hub);
/* How long the link's peer may be silent. */
uint32_t hub_dead_ms(const struct link *l);
void hub_retransmit_soon(int fd);
/* Sees to it that the deadlines are looked at by then. */
void hub_timer_by(struct link_hub *hub, int64_t when_ms);
/* The same for the link's own. */
void hub_look_by(struct link *l, int64_t when_ms);
/* The coming poll does not sleep. */
void hub_hurry(struct link_hub *hub);
/* Reviews the lanes now, and goes on doing so while there are any. */
void hub_lanes_review(struct link_hub *hub);
uint64_t hub_random(struct link_hub *hub);
/* Queues the link for hub_settle. */
void hub_work(struct link_hub *hub, struct link *l);
/* Looks at the link again soon. */
void hub_stall(struct link_hub *hub, struct link *l);
/* Counts and logs. */
void hub_refuse(struct link_hub *hub, enum refusal kind, const char *address, const char *reason);
/* The status and the words for an error number of nng. */
struct status hub_nng_status(int rv);
const char *hub_nng_text(int rv);

/* link.c */

/* Takes the stream in any case. dialer is NULL for an accepted one. NULL: refused or out of memory;
 * *why and reason say so. */
struct link *link_new(struct link_hub *hub, nng_stream *stream, struct dialer *dialer,
                      struct status *why, char reason[LINK_REASON_BYTES]);
/* Where the stream's peer is, "unknown:0" when nng cannot tell any more. */
void link_address_read(nng_stream *stream, char out[LINK_ADDRESS_BYTES]);
void link_letter_take(struct link_letter *letter);
/* Handles what an accepted link has received in its handshake. */
void link_greet(struct link *l);
/* Goes that before the handshakes of others? */
bool link_urgent(const struct link *l);
/* In its handshake, or refused there. */
bool link_half_open(const struct link *l);
void link_end(struct link *l, struct status why, const char *reason);
/* Sends what waits, tells the owner what happened; frees the link when nothing refers to it. */
void link_settle(struct link *l);
/* Looks at the deadlines; the next one. */
int64_t link_tick(struct link *l, int64_t now_ms);

/* What link_fault.c releases goes through these, which hold nothing back. */
struct status link_frame_append(struct link *l, enum frame_kind kind, const struct bytes *parts,
                                size_t count, size_t payload_bytes);
void link_frame(struct link *l, const struct frame *f);
void link_stream_ended(struct link *l, int rv);
void link_read_on(struct link *l);

/* link_fault.c */
extern thread_local struct link_fault *link_fault_active;
/* Gives the link a hold if the active fault affects it. */
bool hold_attach(struct link *l);
void hold_free(struct link *l);

/* Whether the link's frames must go through its hold. */
static inline bool hold_applies(struct link *l)
{
    return l->hold != nullptr || (link_fault_active != nullptr && hold_attach(l));
}

/* These need a hold. They keep a frame, or the end of the stream with nng's error, for later. */
struct status hold_outgoing(struct link *l, enum frame_kind kind, const struct bytes *parts,
                            size_t count, size_t payload_bytes);
void hold_incoming(struct link *l, const struct frame *f);
void hold_end(struct link *l, int error);
/* Releases what is due, and may free the hold; hold_due_ms says when to call it next. */
void hold_tick(struct link *l, int64_t now_ms);
int64_t hold_due_ms(const struct link *l);

/* True: the link must not read on, and hold_tick calls link_read_on later. */
bool hold_stalls(struct link *l);
/* For a link that ends. True: its stream must stay open, and hold_tick closes it later. */
bool hold_parks(struct link *l);
bool hold_is_parked(const struct link *l);
/* Takes FRAME_FAULT_POLL and FRAME_FAULT_STOP. */
void hold_signal_take(struct link *l, const struct frame *f);

/* lobby.c */
void lobby_init(struct lobby *lobby);
/* An accepted link takes a place, moves on, and gives the place back. */
void lobby_enter(struct link *l);
void lobby_step(struct link *l);
void lobby_leave(struct link *l);
/* What the link has received of its handshake waits for us from now on. */
void lobby_wait(struct link *l);
/* Handles handshakes for as long as a turn may take. */
void lobby_handshakes(struct link_hub *hub);
/* An accepted stream waits for a place. */
void lobby_crowd(struct slot *slot);
/* Gives places to those that wait for one; closes them when the hub closes. */
void lobby_admit(struct link_hub *hub);
/* Is there something to do without another event? */
bool lobby_busy(const struct link_hub *hub);
/* The link's peer is known: is there room for it? Then it counts as a member. Else text says what
 * is full. */
bool lobby_member(struct link *l, char text[LINK_REASON_BYTES]);
/* The link is freed. */
void lobby_forget(struct link *l);

/* listener.c */
void listener_letter_take(struct slot *slot);
/* Makes a link of the slot's stream, and accepts the next one. */
void listener_slot_serve(struct slot *slot);
int64_t listener_tick(struct listener *li, int64_t now_ms);
/* STOPPED and all came back: freed by the caller of this. */
bool listener_idle(const struct listener *li);
void listener_free(struct listener *li);

/* dialer.c */
void dialer_letter_take(struct dialer *d);
void dialer_found_take(struct dialer *d);
int64_t dialer_tick(struct dialer *d, int64_t now_ms);
void dialer_stop(struct dialer *d);
bool dialer_idle(const struct dialer *d);
void dialer_free(struct dialer *d);
/* The link of this dialer ended after lived_ms of being open (0: it never opened). */
void dialer_unlinked(struct dialer *d, int64_t lived_ms);
/* The peer has no room: the next attempt, which costs it a handshake, comes later than others. */
void dialer_unwelcome(struct dialer *d);

#endif
