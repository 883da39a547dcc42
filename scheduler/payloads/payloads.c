/* The way in: see payloads.h. A job is one payload of a SPAWN, PART_PUT or RESULT:
 *
 *     hashing -> storing: here and at the others -> enough of them have it -> the core
 *        |           | store full, no majority in time, leadership lost, client gone
 *        +-----------+-> refused -> gone (once its operation has come back), and its copies deleted
 */
#include "scheduler/payloads/payloads_internal.h"

#include "common/log.h"
#include "common/share.h"
#include "proto/codec.h"

#include <stdio.h>
#include <string.h>

enum { RETRY_REFUSED_MS = 500, POSTPONED_LOG_MS = 10 * 1000 };

enum copy_state { COPY_NONE, COPY_SENT, COPY_HELD, COPY_REFUSED };

/* What another scheduler has of a job. */
struct payload_copy {
    uint64_t member, peer; /* peer: the connection it was sent over */
    enum copy_state state;
    uint32_t code;     /* REFUSED: why */
    uint64_t retry_us; /* REFUSED: when it is asked again */
};

struct payload_job {
    struct payloads *p;
    struct payload_share *share;
    uint64_t id, peer;
    enum message_type type;
    struct id128 invocation; /* of a RESULT */
    uint32_t attempt;
    uint64_t attempt_term;
    struct buffer message; /* encoded, without the payload */
    struct payload_blob *data;
    struct payload_op op;
    bool working; /* op is with the io */
    bool over;    /* only op keeps it */
    bool hashed;
    bool held;     /* on disk here */
    bool accepted; /* by the core: a command will name the payload */
    uint64_t deadline_us;
    struct payload_copy copies[PAYLOADS_OTHERS_MAX];
    size_t copies_count;
    struct payload_job *prev, *next;
    UT_hash_handle hh;
};

struct payload_op *payload_op_new(enum payload_op_kind kind, const struct digest *digest,
                                  struct payload_blob *data, void (*done)(struct payload_op *op),
                                  void *owner)
{
    struct payload_op *op = mem_zalloc(1, sizeof *op);
    if (op != nullptr) {
        op->kind = kind;
        op->digest = *digest;
        op->data = data;
        op->done = done;
        op->owner = owner;
    }
    return op;
}

/* ---- Answers ---- */

static uint32_t retry_ms(enum status_code code)
{
    return code == STATUS_INVALID || code == STATUS_NOT_FOUND ? 0 : PAYLOAD_RETRY_MS;
}

/* Refuses a SPAWN or a PART_PUT. */
static void request_refuse(struct payloads *p, uint64_t peer, const struct message *request,
                           enum status_code code, uint32_t retry_after_ms, const char *text)
{
    p->stats.refused++;
    const char *leader = code == STATUS_NOT_LEADER ? p->env.leader_address(p->env.data) : "";
    struct message m = {.request = request->request};
    if (request->type == MESSAGE_SPAWN) {
        m.type = MESSAGE_SPAWN_REPLY;
        m.spawn_reply = (struct spawn_reply){
            .code = code, .message = text, .leader = leader, .retry_after_ms = retry_after_ms};
    } else {
        m.type = MESSAGE_REPLY;
        m.reply = (struct reply){
            .code = code, .message = text, .leader = leader, .retry_after_ms = retry_after_ms};
    }
    p->env.send(p->env.data, peer, &m);
}

/* Its agent keeps a result until it is acknowledged, and sends it again. */
static void result_postpone(struct payloads *p, uint64_t peer, const struct message *m,
                            const char *text)
{
    uint64_t now_us = p->env.now_us(p->env.data);
    p->stats.refused++;
    if (now_us >= p->postponed_us) {
        p->postponed_us = now_us + (uint64_t)POSTPONED_LOG_MS * 1000;
        LOG_WARN("an output is not stored yet; its agent sends it again", LOG_STR("why", text));
    }
    p->env.output_waits(p->env.data, peer, m, text);
}

/* Refuses a request or postpones a RESULT whose payload the stores cannot take. */
static void refuse_for_space(struct payloads *p, uint64_t peer, const struct message *m,
                             enum status_code code, const char *text)
{
    if (p->env.no_space != nullptr) {
        p->env.no_space(p->env.data, peer, m, text);
    }
    if (m->type != MESSAGE_RESULT) {
        request_refuse(p, peer, m, code, PAYLOAD_RETRY_MS, text);
    } else {
        result_postpone(p, peer, m, text);
    }
}

/* ---- Jobs ---- */

/* A scheduler that misses this HAVE deletes its copy as an orphan. */
static void job_withdraw(struct payload_job *job)
{
    for (size_t i = 0; i < job->copies_count; i++) {
        const struct payload_copy *c = &job->copies[i];
        if (c->state == COPY_SENT || c->state == COPY_HELD) {
            have_send(job->p, c->peer, 0, &job->op.digest, STATUS_CANCELED);
        }
    }
    keep_withdrawn(job->p, &job->op.digest);
}

static void job_drop(struct payload_job *job)
{
    struct payloads *p = job->p;
    if (!job->over) {
        job->over = true;
        DL_DELETE(p->jobs, job);
        HASH_DEL(p->jobs_by_id, job);
        p->jobs_count--;
        p->job_bytes -= job->data->buffer.size;
        job->share->jobs--;
        job->share->spawns -= job->type == MESSAGE_SPAWN;
        job->share->job_bytes -= job->data->buffer.size;
        share_release(p, job->share);
    }
    if (!job->working) {
        if (job->hashed && !job->accepted && !p->closing) {
            job_withdraw(job);
        }
        payload_blob_unref(job->data);
        buffer_close(&job->message);
        mem_free(job);
    }
}

static struct digest *ref_of(struct message *m)
{
    return m->type == MESSAGE_SPAWN      ? &m->spawn.payload_ref
           : m->type == MESSAGE_PART_PUT ? &m->part_put.ref
                                         : &m->result.output_ref;
}

/* Ends the job: OK hands it to the core, with the payload's name in place of its bytes. */
static void job_end(struct payload_job *job, enum status_code code, const char *text)
{
    struct payloads *p = job->p;
    struct arena arena = {};
    struct message m;
    struct errmsg msg = {.text = ""};
    uint64_t peer = job->peer;
    /* While it is hashed, the digest belongs to the thread. */
    struct digest digest = job->hashed ? job->op.digest : (struct digest){};
    char why[ERRMSG_BYTES_MAX]; /* text may be the job's */
    (void)snprintf(why, sizeof why, "%s", text);
    struct status decoded =
        message_decode(bytes_of(job->message.data, job->message.size), &arena, &m, &msg);
    CHECK(decoded.code != STATUS_INVALID && decoded.code != STATUS_UNSUPPORTED);
    bool no_space = code == STATUS_LIMIT || code == STATUS_IO;
    if (status_is_ok(decoded) && code == STATUS_OK && m.type != MESSAGE_RESULT) {
        /* What the core would refuse by now must not stay on disk. */
        code = p->env.check(p->env.data, peer, &m, &(struct payloads_storing){}, &msg).code;
        (void)snprintf(why, sizeof why, "%s", msg.text);
    }
    job->accepted = status_is_ok(decoded) && code == STATUS_OK;
    job_drop(job);
    if (!status_is_ok(decoded)) {
        LOG_ERROR("out of memory; a payload's message is lost");
    } else if (code == STATUS_OK) {
        p->stats.stored++;
        *ref_of(&m) = digest;
        p->env.core(p->env.data, peer, &m);
    } else if (no_space) {
        refuse_for_space(p, peer, &m, code, why);
    } else if (m.type != MESSAGE_RESULT) {
        request_refuse(p, peer, &m, code, retry_ms(code), why);
    } else {
        result_postpone(p, peer, &m, why);
    }
    arena_close(&arena);
}

static struct payload_copy *copy_of(struct payload_job *job, uint64_t member)
{
    for (size_t i = 0; i < job->copies_count; i++) {
        if (job->copies[i].member == member) {
            return &job->copies[i];
        }
    }
    if (job->copies_count == PAYLOADS_OTHERS_MAX) {
        return nullptr; /* The members changed a lot in one job's life. */
    }
    struct payload_copy *c = &job->copies[job->copies_count++];
    *c = (struct payload_copy){.member = member};
    return c;
}

/* Bytes that each of the others has not answered. */
static void unanswered(const struct payloads *p, const struct payloads_other *others, size_t count,
                       uint64_t bytes[PAYLOADS_OTHERS_MAX])
{
    memset(bytes, 0, PAYLOADS_OTHERS_MAX * sizeof bytes[0]);
    for (const struct payload_job *job = p->jobs; job != nullptr; job = job->next) {
        for (size_t i = 0; i < job->copies_count; i++) {
            for (size_t k = 0; k < count && job->copies[i].state == COPY_SENT; k++) {
                bytes[k] += job->copies[i].peer == others[k].peer ? job->data->buffer.size : 0;
            }
        }
    }
}

/* open: unanswered bytes of the other. */
static void job_put(struct payload_job *job, const struct payloads_other *other, uint64_t *open,
                    uint64_t now_us)
{
    struct payloads *p = job->p;
    struct payload_copy *c = copy_of(job, other->member);
    if (c == nullptr || other->peer == 0 || c->state == COPY_HELD ||
        (c->state == COPY_SENT && c->peer == other->peer) ||
        (c->state == COPY_REFUSED && now_us < c->retry_us)) {
        return;
    }
    uint64_t bytes = job->data->buffer.size;
    if ((*open > 0 && *open + bytes > p->config.room_bytes) || !peer_room(p, other->peer, bytes)) {
        return;
    }
    *open += bytes;
    c->peer = other->peer;
    c->state = COPY_SENT;
    const struct message put = {
        .type = MESSAGE_PAYLOAD_PUT,
        .request = job->id,
        .payload_put = {.digest = job->op.digest, .data = payload_blob_bytes(job->data)}};
    p->env.send(p->env.data, other->peer, &put);
}

/* Counts voters: those that have it, and those that say that they cannot take it. */
static size_t job_voters(struct payload_job *job, const struct payloads_other *others, size_t count,
                         enum copy_state state)
{
    size_t voters = 0;
    for (size_t i = 0; i < count; i++) {
        const struct payload_copy *c = copy_of(job, others[i].member);
        voters += others[i].voter && c != nullptr && c->state == state &&
                  (state == COPY_HELD || c->code == STATUS_LIMIT);
    }
    return voters;
}

/* True when the job has ended. */
static bool job_step(struct payload_job *job, const struct payloads_other *others, size_t count,
                     uint64_t now_us)
{
    struct payloads *p = job->p;
    size_t majority = p->env.majority(p->env.data), voters = 1;
    char text[ERRMSG_BYTES_MAX];
    for (size_t i = 0; i < count; i++) {
        voters += others[i].voter;
    }
    if (!p->env.peer_open(p->env.data, job->peer)) {
        job_drop(job); /* Nobody waits; an agent gives the result again. */
        return true;
    }
    if (!p->env.leader(p->env.data)) {
        if (job->type != MESSAGE_RESULT) {
            job_end(job, STATUS_NOT_LEADER, "this scheduler is no longer the leader");
        } else {
            job_drop(job);
        }
        return true;
    }
    if (job->held && 1 + job_voters(job, others, count, COPY_HELD) >= majority) {
        /* Once the core has the message, the copies cannot be withdrawn. If no command followed,
         * their pledges would delay the deletion of the payload that the sender stores again. */
        if (p->env.transferring != nullptr && p->env.transferring(p->env.data)) {
            return false;
        }
        job_end(job, STATUS_OK, "");
        return true;
    }
    if (voters - job_voters(job, others, count, COPY_REFUSED) < majority) {
        job_end(job, STATUS_LIMIT, "the payload stores of too many schedulers are full");
        return true;
    }
    if (now_us >= job->deadline_us) {
        (void)snprintf(text, sizeof text,
                       "the payload is on disk on %zu of the %zu schedulers that must have it; "
                       "see skep cluster status",
                       job->held + job_voters(job, others, count, COPY_HELD), majority);
        job_end(job, STATUS_UNAVAILABLE, text);
        return true;
    }
    return false;
}

static void jobs_pump(struct payloads *p)
{
    struct payloads_other others[PAYLOADS_OTHERS_MAX];
    size_t count = p->env.others(p->env.data, others);
    uint64_t now_us = p->env.now_us(p->env.data), open[PAYLOADS_OTHERS_MAX];
    unanswered(p, others, count, open);
    struct payload_job *job, *next;
    DL_FOREACH_SAFE(p->jobs, job, next) {
        /* The core may send while it is told, never end another job. */
        for (size_t i = 0; i < count && job->hashed; i++) {
            job_put(job, &others[i], &open[i], now_us);
        }
        (void)job_step(job, others, count, now_us);
    }
}

static void on_job_stored(struct payload_op *op)
{
    struct payload_job *job = op->owner;
    struct payloads *p = job->p;
    job->working = false;
    keep_put_ended(p, op);
    if (job->over || p->closing) {
        job_drop(job);
        return;
    }
    if (!status_is_ok(op->status)) {
        job_end(job, op->status.code, op->message.text);
        return;
    }
    job->held = true;
    cache_put(p, &op->digest, job->data);
    jobs_pump(p);
}

static void on_job_hashed(struct payload_op *op)
{
    struct payload_job *job = op->owner;
    struct payloads *p = job->p;
    job->working = false;
    if (job->over || p->closing) {
        job_drop(job);
        return;
    }
    if (!status_is_ok(op->status)) {
        job_end(job, op->status.code, "out of memory");
        return;
    }
    job->hashed = true;
    job->working = true;
    op->kind = PAYLOAD_OP_PUT;
    op->done = on_job_stored;
    keep_pledge(p, &op->digest);
    payload_io_do(p->io, op);
    jobs_pump(p);
}

/* m without the payload's bytes, which stand in payload. */
static struct status job_new(struct payloads *p, uint64_t peer, const struct message *m,
                             struct bytes payload, struct payload_share *share)
{
    struct payload_job *job = mem_zalloc(1, sizeof *job);
    if (job == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    job->data = payload_blob_copy(payload);
    if (job->data == nullptr || !status_is_ok(message_encode(m, &job->message))) {
        payload_blob_unref(job->data);
        buffer_close(&job->message);
        mem_free(job);
        return status_of(STATUS_NOMEM);
    }
    job->p = p;
    job->id = ++p->request_last;
    job->peer = peer;
    job->type = m->type;
    job->deadline_us = payloads_after(p, m->type != MESSAGE_RESULT ? p->config.spawn_ms
                                                                   : (uint32_t)PAYLOAD_RESULT_MS);
    if (m->type == MESSAGE_RESULT) {
        job->invocation = m->result.invocation;
        job->attempt = m->result.attempt;
        job->attempt_term = m->result.attempt_term;
    }
    job->working = true;
    job->op = (struct payload_op){
        .kind = PAYLOAD_OP_HASH, .data = job->data, .done = on_job_hashed, .owner = job};
    DL_APPEND(p->jobs, job);
    HASH_ADD(hh, p->jobs_by_id, id, sizeof job->id, job);
    p->jobs_count++;
    p->job_bytes += payload.size;
    job->share = share;
    share->holders++;
    share->jobs++;
    share->spawns += m->type == MESSAGE_SPAWN;
    share->job_bytes += payload.size;
    payload_io_do(p->io, &job->op);
    return status_ok();
}

/* ---- SPAWN and RESULT ---- */

static bool jobs_fit(const struct payloads *p, const struct payload_share *own, uint64_t bytes,
                     uint64_t bytes_max)
{
    return share_fits((struct share_use){own->jobs + 1, p->jobs_count + 1}, PAYLOAD_JOBS_MAX) &&
           share_fits((struct share_use){own->job_bytes + bytes, p->job_bytes + bytes}, bytes_max);
}

const char *payloads_function(const struct payloads *p, const struct message *m)
{
    if (m->type == MESSAGE_SPAWN) {
        return m->spawn.function;
    }
    if (m->type == MESSAGE_RESULT) {
        return p->env.invocation_function(p->env.data, m->result.invocation);
    }
    const struct part_put *put = &m->part_put;
    return put->function[0] != '\0' || put->caller_count != 1
               ? put->function
               : p->env.invocation_function(p->env.data, put->caller->invocation);
}

/* Starts to store the payload of m. Errors: those of env.check; NOMEM; LIMIT for a request, and
 * UNAVAILABLE for a RESULT, when too many payloads are on their way. */
static struct status job_start(struct payloads *p, uint64_t peer, const struct message *m,
                               struct bytes payload, struct errmsg *msg)
{
    bool spawn = m->type != MESSAGE_RESULT;
    struct payload_share *own = share_hold(p, payloads_function(p, m));
    const struct payloads_storing storing = {p->job_bytes, own->job_bytes, own->spawns};
    struct status s = p->env.check(p->env.data, peer, m, &storing, msg);
    if (status_is_ok(s) && !jobs_fit(p, own, payload.size,
                                     spawn ? PAYLOAD_JOB_BYTES_MAX / 2 : PAYLOAD_JOB_BYTES_MAX)) {
        /* For a result, LIMIT would mean that there is no space. */
        s = status_fail(msg, spawn ? STATUS_LIMIT : STATUS_UNAVAILABLE,
                        "namespace %s has reached its limit of payloads being stored (%llu, with "
                        "%llu MiB); try again",
                        own->space.text, (unsigned long long)own->jobs,
                        (unsigned long long)(own->job_bytes >> 20));
    }
    if (status_is_ok(s) && !status_is_ok(job_new(p, peer, m, payload, own))) {
        s = status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    share_release(p, own);
    return s;
}

static void spawn_receive(struct payloads *p, uint64_t peer, const struct message *m)
{
    struct message clean = *m;
    clean.spawn.payload_ref = (struct digest){};
    clean.spawn.payload_bytes = 0;
    struct bytes payload = m->spawn.payload;
    enum payloads_class class = p->env.function_class(p->env.data, m->spawn.function);
    bool outside =
        payload.size > SPAWN_INLINE_BYTES_MAX || (payload.size > 0 && class == PAYLOADS_SENSITIVE);
    if (!outside || !p->env.leader(p->env.data)) {
        p->env.core(p->env.data, peer, &clean);
        return;
    }
    clean.spawn.payload = bytes_of(nullptr, 0);
    char text[ERRMSG_BYTES_MAX];
    if (payload.size > PAYLOAD_BYTES_MAX) {
        (void)snprintf(text, sizeof text,
                       "the payload has %zu bytes; at most %d (4 MiB) can be spawned", payload.size,
                       PAYLOAD_BYTES_MAX);
        request_refuse(p, peer, m, STATUS_LIMIT, 0, text);
        return;
    }
    struct errmsg msg = {.text = ""};
    clean.spawn.payload_bytes = payload.size;
    struct status s = job_start(p, peer, &clean, payload, &msg);
    if (!status_is_ok(s)) {
        request_refuse(p, peer, m, s.code, retry_ms(s.code), msg.text);
    }
}

static void part_receive(struct payloads *p, uint64_t peer, const struct message *m)
{
    struct message clean = *m;
    const struct bytes data = m->part_put.data;
    clean.part_put.data = bytes_of(nullptr, 0);
    clean.part_put.ref = (struct digest){};
    clean.part_put.bytes = (uint32_t)data.size;
    if (m->part_put.drop) {
        p->env.core(p->env.data, peer, &clean);
        return;
    }
    struct errmsg msg = {.text = ""};
    struct status s = job_start(p, peer, &clean, data, &msg);
    if (!status_is_ok(s)) {
        request_refuse(p, peer, m, s.code, retry_ms(s.code), msg.text);
    }
}

/* Is this result, sent again, on its way already? */
static bool result_known(const struct payloads *p, uint64_t peer, const struct result *r)
{
    for (const struct payload_job *job = p->jobs; job != nullptr; job = job->next) {
        if (job->type == MESSAGE_RESULT && job->peer == peer && job->attempt == r->attempt &&
            job->attempt_term == r->attempt_term &&
            id_compare(job->invocation, r->invocation) == 0) {
            return true;
        }
    }
    return false;
}

/* m is without its output. */
static void output_store(struct payloads *p, uint64_t peer, const struct message *m,
                         struct bytes output)
{
    struct errmsg msg = {.text = ""};
    struct message sized = *m;
    sized.result.output_bytes = output.size;
    struct status s = job_start(p, peer, &sized, output, &msg);
    /* It is over: what becomes of its instance meanwhile does not concern it. */
    if (status_is_ok(s)) {
        p->env.output_waits(p->env.data, peer, m, "");
    } else if (s.code == STATUS_CONFLICT) {
        p->env.core(p->env.data, peer, m); /* The core only acknowledges a late result. */
    } else if (s.code == STATUS_LIMIT) {
        refuse_for_space(p, peer, m, s.code, msg.text);
    } else {
        result_postpone(p, peer, m, msg.text);
    }
}

static void result_receive(struct payloads *p, uint64_t peer, const struct message *m)
{
    struct message clean = *m;
    clean.result.output_ref = (struct digest){};
    clean.result.output_bytes = 0;
    clean.result.upload_bytes = m->result.output.size == 0 ? m->result.upload_bytes : 0;
    struct bytes output = m->result.output;
    bool outside = m->result.durable && output.size > 0 &&
                   (output.size > SPAWN_INLINE_BYTES_MAX ||
                    p->env.invocation_sensitive(p->env.data, m->result.invocation));
    if (!outside || !p->env.leader(p->env.data)) {
        p->env.core(p->env.data, peer, &clean);
        return;
    }
    clean.result.output = bytes_of(nullptr, 0);
    if (output.size > PAYLOAD_BYTES_MAX) {
        clean.result.code = STATUS_FAILED;
        clean.result.message = "the output is longer than 4 MiB";
        p->env.core(p->env.data, peer, &clean);
    } else if (result_known(p, peer, &m->result)) {
        p->env.output_waits(p->env.data, peer, &clean, "the schedulers are slow to write it");
    } else {
        output_store(p, peer, &clean, output);
    }
}

/* ---- Among schedulers ---- */

static void have_receive(struct payloads *p, uint64_t peer, const struct message *m)
{
    if (m->request == 0 && m->payload_have.code == STATUS_CANCELED) {
        keep_withdrawn(p, &m->payload_have.digest); /* job_withdraw of the leader */
        return;
    }
    struct payload_job *job;
    HASH_FIND(hh, p->jobs_by_id, &m->request, sizeof m->request, job);
    if (job == nullptr || !job->hashed ||
        digest_compare(&job->op.digest, &m->payload_have.digest) != 0) {
        return;
    }
    for (size_t i = 0; i < job->copies_count; i++) {
        struct payload_copy *c = &job->copies[i];
        if (c->peer != peer || c->state != COPY_SENT) {
            continue;
        }
        c->code = m->payload_have.code;
        c->state = c->code == STATUS_OK ? COPY_HELD : COPY_REFUSED;
        c->retry_us = payloads_after(p, RETRY_REFUSED_MS);
    }
    jobs_pump(p);
}

void payloads_receive(struct payloads *p, uint64_t peer, const struct message *m)
{
    if (p->closing) {
        return;
    }
    switch (m->type) {
    case MESSAGE_SPAWN:
        spawn_receive(p, peer, m);
        break;
    case MESSAGE_PART_PUT:
        part_receive(p, peer, m);
        break;
    case MESSAGE_RESULT:
        result_receive(p, peer, m);
        break;
    case MESSAGE_PAYLOAD_PUT:
        serve_put(p, peer, m);
        break;
    case MESSAGE_PAYLOAD_HAVE:
        have_receive(p, peer, m);
        break;
    case MESSAGE_PAYLOAD_GET:
        serve_get(p, peer, m);
        break;
    case MESSAGE_PAYLOAD_DATA:
        fetch_data(p, peer, m);
        break;
    default:
        CHECK(!"a message for payloads");
    }
}

/* ---- Opening, ticking, closing ---- */

void payloads_tick(struct payloads *p)
{
    if (p->closing) {
        return;
    }
    if (p->jobs != nullptr) {
        jobs_pump(p);
    }
    loads_pump(p);
    fetches_tick(p);
    keep_maintain(p);
}

static void on_kick(uv_async_t *kick)
{
    struct payloads *p = kick->data;
    if (!p->closing) {
        loads_pump(p);
        fetches_tick(p);
    }
}

static void or_default(uint32_t *value, uint32_t otherwise)
{
    *value = *value == 0 ? otherwise : *value;
}

struct payloads *payloads_new(uv_loop_t *loop, struct payload_store *store,
                              const struct payloads_env *env, const struct payloads_config *config)
{
    struct payloads *p = mem_zalloc(1, sizeof *p);
    struct payload_io *io = p == nullptr ? nullptr : payload_io_new(loop, store);
    if (io == nullptr) {
        mem_free(p);
        return nullptr;
    }
    p->env = *env;
    p->config = *config;
    p->store = store;
    p->io = io;
    p->config.room_bytes = config->room_bytes == 0 ? PAYLOAD_ROOM_BYTES : config->room_bytes;
    or_default(&p->config.spawn_ms, PAYLOAD_SPAWN_MS);
    or_default(&p->config.load_ms, PAYLOAD_LOAD_MS);
    or_default(&p->config.drop_ms, 1000);
    or_default(&p->config.settle_ms, 5000);
    or_default(&p->config.orphan_ms, 600 * 1000);
    or_default(&p->config.check_ms, 2000);
    or_default(&p->config.reconcile_ms, 600 * 1000);
    p->unsettled_us = p->env.now_us(p->env.data);
    p->reconcile_due = true;
    CHECK(uv_async_init(loop, &p->kick, on_kick) == 0);
    p->kick.data = p;
    return p;
}

static void closed_one(struct payloads *p)
{
    if (++p->closed < 2) {
        return;
    }
    void (*cb)(void *) = p->on_closed;
    void *data = p->on_closed_data;
    CHECK(p->jobs == nullptr && p->put_bytes == 0);
    mem_free(p);
    cb(data);
}

static void on_io_closed(void *data)
{
    struct payloads *p = data;
    loads_close(p);
    fetches_close(p);
    keep_close(p);
    closed_one(p);
}

static void on_kick_closed(uv_handle_t *handle)
{
    closed_one(handle->data);
}

void payloads_close(struct payloads *p, void (*cb)(void *data), void *data)
{
    CHECK(!p->closing);
    p->closing = true;
    p->on_closed = cb;
    p->on_closed_data = data;
    while (p->jobs != nullptr) {
        job_drop(p->jobs);
    }
    uv_close((uv_handle_t *)&p->kick, on_kick_closed);
    payload_io_close(p->io, on_io_closed, p);
}

struct payloads_stats payloads_stats(const struct payloads *p)
{
    struct payload_store_stats store = payload_store_stats(p->store);
    struct payloads_stats stats = p->stats;
    stats.count = store.count;
    stats.bytes = store.bytes;
    stats.corrupt = store.corrupt;
    stats.missing = p->missing_count;
    stats.storing = p->jobs_count;
    stats.storing_bytes = p->job_bytes;
    stats.loading = p->loads_count;
    return stats;
}
