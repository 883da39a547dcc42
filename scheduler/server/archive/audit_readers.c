/* Users and members that want a segment of the audit log: from the state at once, or from a file in
 * their turn. */
#include "scheduler/server/archive/audit_internal.h"

#include <string.h>

enum { GAP_WAIT_US = 20000000 };

static void send_data(struct server *s, const struct audit_reader *r, struct audit_data data)
{
    struct session *to = session_find(s, r->session);
    const struct message m = {
        .type = MESSAGE_AUDIT_DATA, .request = r->request, .audit_data = data};
    if (to != nullptr) {
        session_send(s, to, &m);
    }
}

static void fail(struct server *s, const struct audit_reader *r, enum status_code code,
                 const char *text)
{
    struct session *to = session_find(s, r->session);
    if (r->of_namespaces) {
        if (to != nullptr) {
            session_records_fail(s, to, r->request, code, text);
        }
        return;
    }
    const char *leader = code == STATUS_NOT_LEADER ? members_leader_address(s) : "";
    send_data(s, r, (struct audit_data){.code = code, .message = text, .leader = leader});
}

static void enqueue(struct audit_files *a, const struct audit_reader *r)
{
    if (a->readers_count == AUDIT_READERS_MAX) {
        fail(a->server, r, STATUS_LIMIT, "too many concurrent readers of the audit log; try again");
    } else {
        a->readers[a->readers_count++] = *r;
    }
}

/* A user's reading ends with the newest record, and the head that names it. */
static void answer(struct audit_files *a, const struct audit_reader *r, const struct buffer *lines,
                   uint64_t last)
{
    if (r->of_namespaces) {
        struct audit_reader next = *r;
        if (!audit_owners_answer(a, &next, lines, last)) {
            enqueue(a, &next);
        }
        return;
    }
    struct buffer head = {};
    struct errmsg msg = {.text = ""};
    bool ends = !r->member && last == audit_files_chain(a)->number;
    struct status s = ends ? audit_leader_sign(a, true, &head, &msg) : status_ok();
    if (status_is_ok(s)) {
        send_data(a->server, r,
                  (struct audit_data){.lines = bytes_of(lines->data, lines->size),
                                      .head = (const char *)head.data});
    } else {
        fail(a->server, r, s.code, msg.text);
    }
    buffer_close(&head);
}

void audit_readers_put(struct audit_files *a, struct audit_reader r)
{
    struct server *s = a->server;
    r.until_us = server_now(s).mono_us + GAP_WAIT_US;
    if (!r.member && !core_is_leader(s->core)) {
        fail(s, &r, STATUS_NOT_LEADER, "this scheduler is not the leader");
    } else if (audit_files_chain(a)->number == 0) {
        fail(s, &r, STATUS_UNAVAILABLE, "this scheduler has no audit records yet");
    } else {
        enqueue(a, &r);
    }
}

void audit_readers_add(struct audit_files *a, struct session *from, const struct message *m)
{
    bool member = m->type == MESSAGE_AUDIT_FETCH;
    audit_readers_put(
        a, (struct audit_reader){.session = from->handle,
                                 .request = m->request,
                                 .member = member,
                                 .number = member ? m->audit_fetch.last : m->audit_get.from,
                                 .since_ms = member ? 0 : m->audit_get.since_ms});
}

/* What a reader gets. Neither file nor segment: nothing. */
struct audit_reader_piece {
    const struct audit_file *file;
    const struct audit_segment *segment;
    bool behind_gap;
};

static struct audit_reader_piece member_piece(const struct audit_files *a,
                                              const struct audit_reader *r)
{
    const struct audit_segment *s = audit_files_chain(a)->segments;
    for (; s != nullptr && s->closed; s = s->next) {
        if (s->span.last == r->number) {
            return (struct audit_reader_piece){.segment = s};
        }
    }
    for (size_t i = a->shelf.count; i > 0; i--) {
        const struct audit_file *f = &a->shelf.files[i - 1];
        if (f->used && f->last <= r->number) {
            return (struct audit_reader_piece){.file = f};
        }
    }
    return (struct audit_reader_piece){.file = nullptr};
}

static struct audit_reader_piece user_piece(const struct audit_files *a,
                                            const struct audit_reader *r)
{
    const struct audit_chain *chain = audit_files_chain(a);
    uint64_t wanted = r->number > chain->first ? r->number : chain->first;
    uint64_t since_ms = r->number == 0 ? r->since_ms : 0;
    for (size_t i = 0; i < a->shelf.count; i++) {
        const struct audit_file *f = &a->shelf.files[i];
        if (f->used && f->last >= wanted) {
            if (f->last_ms >= since_ms) {
                return (struct audit_reader_piece){.file = f, .behind_gap = f->first > wanted};
            }
            wanted = f->last + 1;
        }
    }
    for (const struct audit_segment *s = chain->segments; s != nullptr; s = s->next) {
        if (s->span.last >= wanted) {
            if (s->span.last_ms >= since_ms) {
                return (struct audit_reader_piece){.segment = s,
                                                   .behind_gap = s->span.first > wanted};
            }
            wanted = s->span.last + 1;
        }
    }
    return (struct audit_reader_piece){.behind_gap = wanted <= chain->number};
}

/* The piece with the newest record that is not above the reader's number. */
static struct audit_reader_piece newest_piece(const struct audit_files *a,
                                              const struct audit_reader *r)
{
    const struct audit_chain *chain = audit_files_chain(a);
    const uint64_t wanted = r->number < chain->number ? r->number : chain->number;
    struct audit_reader_piece p = {.behind_gap = wanted > 0 && wanted >= chain->first};
    if (!p.behind_gap) {
        return p;
    }
    for (const struct audit_segment *s = chain->segments; s != nullptr; s = s->next) {
        p = s->span.first <= wanted ? (struct audit_reader_piece){.segment = s} : p;
    }
    for (size_t i = a->shelf.count; i > 0 && p.segment == nullptr; i--) {
        const struct audit_file *f = &a->shelf.files[i - 1];
        if (f->used && f->first <= wanted) {
            return (struct audit_reader_piece){.file = f, .behind_gap = f->last < wanted};
        }
    }
    return p;
}

static void answer_at_once(struct audit_files *a, const struct audit_reader *r,
                           struct audit_reader_piece p)
{
    static const struct buffer none = {};
    if (p.segment != nullptr) {
        answer(a, r, &p.segment->lines, p.segment->span.last);
    } else if (r->member) {
        fail(a->server, r, STATUS_NOT_FOUND, "this scheduler has no such records");
    } else {
        answer(a, r, &none, audit_files_chain(a)->number);
    }
}

const struct audit_file *audit_readers_serve(struct audit_files *a)
{
    for (size_t i = 0; a->looked && i < a->readers_count;) {
        const struct audit_reader r = a->readers[i];
        struct audit_reader_piece p = r.member   ? member_piece(a, &r)
                                      : r.newest ? newest_piece(a, &r)
                                                 : user_piece(a, &r);
        bool waits = p.behind_gap && audit_files_fetching(a->server);
        if (waits && server_now(a->server).mono_us < r.until_us) {
            i++;
            continue;
        }
        a->readers_count--;
        memmove(&a->readers[i], &a->readers[i + 1], (a->readers_count - i) * sizeof r);
        if (waits) {
            fail(a->server, &r, STATUS_UNAVAILABLE,
                 "the leader still fetches old records of the audit log; try again when its "
                 "skep_audit_records_missing is 0");
        } else if (p.file == nullptr) {
            answer_at_once(a, &r, p);
        } else if (session_find(a->server, r.session) != nullptr) {
            a->reading = r;
            return p.file;
        }
    }
    return nullptr;
}

void audit_readers_read(struct audit_files *a, bool again)
{
    const struct audit_task *t = &a->task;
    if (again) {
        enqueue(a, &a->reading);
    } else if (status_is_ok(t->status)) {
        answer(a, &a->reading, &t->lines, t->file.last);
    } else {
        fail(a->server, &a->reading, STATUS_IO, t->msg.text);
    }
}
