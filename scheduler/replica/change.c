#include "scheduler/replica/change.h"

#include "common/check.h"
#include "common/mem.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

struct status status_from_raft(int code)
{
    static const enum status_code codes[] = {
        [0] = STATUS_OK,
        [RAFT_NOMEM] = STATUS_NOMEM,
        [RAFT_BADID] = STATUS_NOT_FOUND,
        [RAFT_DUPLICATEID] = STATUS_EXISTS,
        [RAFT_DUPLICATEADDRESS] = STATUS_EXISTS,
        [RAFT_BADROLE] = STATUS_INVALID,
        [RAFT_MALFORMED] = STATUS_CORRUPT,
        [RAFT_NOTLEADER] = STATUS_NOT_LEADER,
        [RAFT_LEADERSHIPLOST] = STATUS_UNKNOWN,
        [RAFT_SHUTDOWN] = STATUS_CANCELED,
        [RAFT_CANTBOOTSTRAP] = STATUS_EXISTS,
        [RAFT_CANTCHANGE] = STATUS_CONFLICT,
        [RAFT_CORRUPT] = STATUS_CORRUPT,
        [RAFT_CANCELED] = STATUS_CANCELED,
        [RAFT_NAMETOOLONG] = STATUS_LIMIT,
        [RAFT_TOOBIG] = STATUS_LIMIT,
        [RAFT_NOCONNECTION] = STATUS_UNAVAILABLE,
        [RAFT_BUSY] = STATUS_UNAVAILABLE,
        [RAFT_IOERR] = STATUS_IO,
        [RAFT_NOTFOUND] = STATUS_NOT_FOUND,
        [RAFT_INVALID] = STATUS_INVALID,
        [RAFT_UNAUTHORIZED] = STATUS_DENIED,
        [RAFT_NOSPACE] = STATUS_IO,
        [RAFT_TOOMANY] = STATUS_LIMIT,
    };
    if (code < 0 || (size_t)code >= countof(codes)) {
        return status_of(STATUS_INTERNAL);
    }
    return status_of(codes[code]);
}

struct change *changes_add(struct changes *c, enum change_kind kind,
                           const struct replica_member *member, replica_change_cb cb, void *data)
{
    struct change *ch = mem_must(mem_zalloc(1, sizeof *ch));
    ch->kind = kind;
    ch->member = *member;
    ch->cb = cb;
    ch->data = data;
    ch->refused = c->count >= REPLICA_CHANGES_MAX;
    if (c->last == nullptr) {
        c->first = ch;
    } else {
        c->last->next = ch;
    }
    c->last = ch;
    c->count++;
    return ch;
}

/* Takes the first change out and answers it. */
static void answer(struct changes *c, struct status s, const char *why)
{
    struct change *ch = c->first;
    CHECK(!ch->running || ch->stepped);
    c->first = ch->next;
    if (c->first == nullptr) {
        c->last = nullptr;
    }
    c->count--;
    mem_free(ch->transfer);
    ch->cb(ch->data, s, why);
    mem_free(ch);
}

static void change_done(struct raft_change *req, int status)
{
    struct change *ch = req->data;
    ch->stepped = true;
    ch->step_code = status;
}

static void transfer_done(struct raft_transfer *req)
{
    struct change *ch = req->data;
    ch->stepped = true;
    ch->step_code = 0;
}

static const struct raft_server *find_server(const struct raft *raft, uint64_t id)
{
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        if (raft->configuration.servers[i].id == id) {
            return &raft->configuration.servers[i];
        }
    }
    return nullptr;
}

static unsigned count_voters(const struct raft *raft)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        voters += raft->configuration.servers[i].role == RAFT_VOTER ? 1U : 0U;
    }
    return voters;
}

/* What one try to begin came to: libraft has it (0), a code of libraft's, or an answer of ours. */
struct change_attempt {
    int code;
    bool answered;
    struct status status;
    char why[96];
};

static struct change_attempt attempt_answer(enum status_code code, const char *why)
{
    struct change_attempt a = {.answered = true, .status = status_of(code)};
    (void)snprintf(a.why, sizeof a.why, "%s", why);
    return a;
}

static int role_of(enum replica_member_role role)
{
    return role == REPLICA_VOTER ? RAFT_VOTER : role == REPLICA_SPARE ? RAFT_SPARE : RAFT_STANDBY;
}

static struct change_attempt begin_add(struct change *ch, struct raft *raft)
{
    const struct raft_server *s = find_server(raft, ch->member.id);
    int wanted = role_of(ch->member.role);
    if (s == nullptr) {
        if (raft->configuration.n >= REPLICA_MEMBERS_MAX) {
            return attempt_answer(STATUS_LIMIT, "too many members");
        }
        return (struct change_attempt){
            .code = raft_add(raft, &ch->req, ch->member.id, ch->member.address, change_done)};
    }
    if (strcmp(s->address, ch->member.address) != 0) {
        return attempt_answer(STATUS_EXISTS, "that id is a member with another address");
    }
    if (s->role == wanted) {
        return attempt_answer(STATUS_OK, "");
    }
    if (ch->member.id == raft->id) {
        return attempt_answer(STATUS_INVALID,
                              "the leader's role cannot change: transfer leadership first");
    }
    int next = s->role == RAFT_SPARE && wanted == RAFT_VOTER ? RAFT_STANDBY : wanted;
    return (struct change_attempt){
        .code = raft_assign(raft, &ch->req, ch->member.id, next, change_done)};
}

static struct change_attempt begin_transfer(struct change *ch, struct raft *raft, uint64_t id)
{
    if (id == raft->id) {
        return attempt_answer(STATUS_OK, "");
    }
    ch->transfer = mem_zalloc(1, sizeof *ch->transfer);
    if (ch->transfer == nullptr) {
        return attempt_answer(STATUS_NOMEM, "out of memory");
    }
    ch->transfer->data = ch;
    struct change_attempt a = {.code = raft_transfer(raft, ch->transfer, id, transfer_done)};
    if (a.code != 0) {
        mem_free(ch->transfer);
        ch->transfer = nullptr;
    } else {
        ch->target = ch->transfer->id;
    }
    return a;
}

/* Only here is it known who the members are: others may have changed since this was asked for. Who
 * is there answers the next heartbeat. */
static struct change_attempt check_majority(const struct change *ch, const struct raft *raft,
                                            const struct contacts *contacts, uint64_t now_ms)
{
    uint64_t since_ms = ch->deadline_ms - CHANGE_TIMEOUT_MS;
    unsigned voters, answering;
    char why[96];
    if (contacts_suffice(contacts, raft, ch->member.id, since_ms, &voters, &answering)) {
        return (struct change_attempt){.code = 0};
    }
    if (now_ms - since_ms < CONTACTS_SILENT_MS + 2 * raft->heartbeat_timeout) {
        return (struct change_attempt){.code = RAFT_CANTCHANGE};
    }
    (void)snprintf(why, sizeof why, "of the %u voters that would remain %u answer%s, %u are needed",
                   voters, answering, answering == 1 ? "s" : "", voters / 2 + 1);
    return attempt_answer(STATUS_FAILED, why);
}

static struct change_attempt begin_remove(struct change *ch, struct raft *raft,
                                          const struct contacts *contacts, uint64_t now_ms)
{
    const struct raft_server *s = find_server(raft, ch->member.id);
    if (s == nullptr) {
        return attempt_answer(STATUS_NOT_FOUND, "no such member");
    }
    if (s->role == RAFT_VOTER && count_voters(raft) == 1) {
        return attempt_answer(STATUS_INVALID, "the last voter cannot be removed");
    }
    if (ch->careful && s->role == RAFT_VOTER) {
        struct change_attempt a = check_majority(ch, raft, contacts, now_ms);
        if (a.answered || a.code != 0) {
            return a;
        }
    }
    if (ch->member.id == raft->id) {
        return begin_transfer(ch, raft, 0);
    }
    return (struct change_attempt){.code = raft_remove(raft, &ch->req, ch->member.id, change_done)};
}

static struct change_attempt begin(struct change *ch, struct raft *raft,
                                   const struct contacts *contacts, uint64_t now_ms)
{
    ch->req.data = ch;
    switch (ch->kind) {
    case CHANGE_ADD:
        return begin_add(ch, raft);
    case CHANGE_REMOVE:
        return begin_remove(ch, raft, contacts, now_ms);
    case CHANGE_TRANSFER:
        return begin_transfer(ch, raft, ch->member.id);
    }
    CHECK(!"a kind of change");
    return attempt_answer(STATUS_INTERNAL, "");
}

static void answer_transfer(struct changes *c, struct raft *raft)
{
    struct change *ch = c->first;
    raft_id leader = 0;
    const char *address = nullptr;
    raft_leader(raft, &leader, &address);
    if (leader != ch->target) {
        bool still = raft->state == RAFT_LEADER;
        answer(c, status_of(still ? STATUS_TIMEOUT : STATUS_UNKNOWN),
               still ? "the member did not take over in time" : "the new leader is not known yet");
        return;
    }
    if (ch->kind == CHANGE_TRANSFER) {
        answer(c, status_ok(), "");
        return;
    }
    char why[REPLICA_ADDRESS_BYTES_MAX + 96];
    (void)snprintf(why, sizeof why,
                   "leadership was transferred to member %" PRIu64 " (%s): repeat it there",
                   ch->target, address == nullptr ? "" : address);
    answer(c, status_of(STATUS_NOT_LEADER), why);
}

/* libraft has answered the running step. */
static void step_ended(struct changes *c, struct raft *raft)
{
    struct change *ch = c->first;
    if (ch->target != 0) {
        answer_transfer(c, raft);
        return;
    }
    if (ch->step_code != 0) {
        bool slow = ch->kind == CHANGE_ADD && ch->step_code == RAFT_NOCONNECTION;
        answer(c, status_from_raft(ch->step_code),
               slow ? "the member does not catch up" : raft_strerror(ch->step_code));
        return;
    }
    if (ch->kind == CHANGE_REMOVE) {
        answer(c, status_ok(), "");
        return;
    }
    ch->running = false;
    ch->stepped = false;
    ch->tried_tick = 0;
}

/* With these libraft has done nothing, and the request is ours again. With any other (it is out of
 * memory) raft_assign keeps the request, raft_add and raft_remove may have freed the configuration
 * that they put into use, and the log may hold half of the change. */
static bool nothing_happened(int code)
{
    return code == RAFT_NOTLEADER || code == RAFT_CANTCHANGE || code == RAFT_BADROLE ||
           code == RAFT_BADID || code == RAFT_NOTFOUND || code == RAFT_DUPLICATEID ||
           code == RAFT_DUPLICATEADDRESS;
}

/* begin, where libraft either does what it is asked or nothing: otherwise the guard has failed, and
 * the change stays with libraft until that is closed. */
static struct change_attempt begin_or_fail(struct changes *c, struct raft *raft,
                                           struct guard *guard)
{
    struct change *ch = c->first;
    const struct raft_server *servers = raft->configuration.servers;
    guard_enter(guard);
    struct change_attempt a = begin(ch, raft, c->contacts, guard->io.time(&guard->io));
    guard_leave(guard);
    if (a.answered || a.code == 0 || nothing_happened(a.code)) {
        return a;
    }
    if (raft->configuration.servers != servers) {
        raft_configuration_init(&raft->configuration);
    }
    ch->running = true;
    guard_fail(guard, "change of members", a.code);
    return a;
}

/* Tries to begin the next step of the first change; false when that has to wait. */
static bool step_begin(struct changes *c, struct raft *raft, struct guard *guard)
{
    struct change *ch = c->first;
    uint64_t now_ms = guard->io.time(&guard->io);
    if (ch->deadline_ms == 0) {
        ch->deadline_ms = now_ms + CHANGE_TIMEOUT_MS;
    }
    if (ch->tried_tick == guard->ticks + 1) {
        return false;
    }
    ch->tried_tick = guard->ticks + 1;
    struct change_attempt a = begin_or_fail(c, raft, guard);
    if (guard->failed) {
        return false;
    }
    if (a.answered) {
        answer(c, a.status, a.why);
        return true;
    }
    if (a.code == 0) {
        ch->running = true;
        return true;
    }
    if (a.code == RAFT_CANTCHANGE && now_ms < ch->deadline_ms) {
        return false;
    }
    answer(c, status_from_raft(a.code), raft_strerror(a.code));
    return true;
}

bool changes_transfer_is_next(const struct changes *c, const struct raft *raft)
{
    const struct change *ch = c->first;
    return ch != nullptr && (ch->kind == CHANGE_TRANSFER ||
                             (ch->kind == CHANGE_REMOVE && ch->member.id == raft->id));
}

bool changes_transfer_waits(struct changes *c, const struct raft *raft, struct guard *guard)
{
    struct change *ch = c->first;
    if (!changes_transfer_is_next(c, raft) || ch->running) {
        return false;
    }
    const uint64_t now_ms = guard->io.time(&guard->io);
    if (ch->waits_until_ms == 0) {
        ch->waits_until_ms = now_ms + raft->election_timeout;
    }
    return now_ms < ch->waits_until_ms;
}

bool changes_step(struct changes *c, struct raft *raft, struct guard *guard, bool ready)
{
    struct change *ch = c->first;
    if (ch == nullptr) {
        return false;
    }
    if (ch->refused) {
        answer(c, status_of(STATUS_LIMIT), "too many changes are waiting");
        return true;
    }
    if (ch->running) {
        if (!ch->stepped) {
            return false;
        }
        step_ended(c, raft);
        return true;
    }
    if (raft->state != RAFT_LEADER) {
        answer(c, status_of(STATUS_NOT_LEADER), "not the leader");
        return true;
    }
    return ready && step_begin(c, raft, guard);
}

void changes_refuse(struct changes *c, struct status s, const char *why)
{
    while (c->first != nullptr) {
        c->first->running = false;
        answer(c, s, why);
    }
}

void changes_drop(struct changes *c)
{
    while (c->first != nullptr) {
        struct change *ch = c->first;
        c->first = ch->next;
        mem_free(ch->transfer);
        mem_free(ch);
    }
    *c = (struct changes){.contacts = c->contacts};
}
