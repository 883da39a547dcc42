#include "agent/runners/exec/process.h"

#include "agent/runners/exec/output_mask.h"
#include "common/mem.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    READ_BYTES = 64 << 10,
    DRAIN_BYTES_MAX = 1 << 20, /* the most that a pipe holds */
    BATCH_BYTES = 1 << 20,     /* of output, for a caller that waits for the exit */
    END_OF_FILE = 4,           /* Ctrl-D */
    END_OF_FILE_EVERY_MS = 200,
    LAST_FIELDS_BYTES_MAX = 1024, /* of process_respond_last, before its data */
};

struct process *process_new(const struct exec_message *m, const struct launch *l, uint64_t now_ms)
{
    struct process *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return nullptr;
    }
    *p = (struct process){.pid = l->pid,
                          .terminal = l->terminal,
                          .in.fd = l->fds[0],
                          .out.fd = l->fds[1],
                          .err.fd = l->fds[2],
                          .deadline_ms = m->timeout_ms == 0 ? UINT64_MAX : now_ms + m->timeout_ms,
                          .output_bytes_max = PROCESS_OUTPUT_BYTES_MAX,
                          .drops = m->drop != 0,
                          .attached = m->attached != 0,
                          .is_entry = m->entry != 0};
    (void)snprintf(p->key, sizeof p->key, "%s", m->key);
    if (!status_is_ok(output_mask_fill(&p->out.mask, m->secret)) ||
        !status_is_ok(output_mask_fill(&p->err.mask, m->secret))) {
        process_free(p);
        return nullptr;
    }
    return p;
}

static void stream_shut(struct process_stream *s)
{
    if (s->fd >= 0) {
        (void)close(s->fd);
    }
    s->fd = -1;
}

static uint64_t stream_end(const struct process_stream *s)
{
    return s->offset + s->bytes.size;
}

/* Forgets the bytes before the offset. */
static void stream_advance(struct process_stream *s, uint64_t offset)
{
    if (offset > s->offset) {
        buffer_consume(&s->bytes, (size_t)(offset - s->offset));
        s->offset = offset;
    }
    if (s->bytes.size == 0) {
        buffer_close(&s->bytes);
    }
}

static void terminal_close(struct process *p)
{
    if (p->terminal >= 0) {
        (void)close(p->terminal);
        stream_shut(&p->out);
    }
    p->terminal = -1;
}

void process_free(struct process *p)
{
    terminal_close(p);
    struct process_stream *const streams[] = {&p->in, &p->out, &p->err};
    for (size_t i = 0; i < LAUNCH_FDS; i++) {
        stream_shut(streams[i]);
        buffer_close(&streams[i]->bytes);
        logmask_close(&streams[i]->mask);
    }
    mem_free(p);
}

/* ---- Input ---- */

static size_t input_pending(const struct process *p)
{
    return p->in.bytes.size - p->written;
}

static void input_write(struct process *p)
{
    const ssize_t n = p->in.fd < 0 || input_pending(p) == 0
                          ? 0
                          : write(p->in.fd, p->in.bytes.data + p->written, input_pending(p));
    p->written += n > 0 ? (size_t)n : 0;
    if (n < 0 && errno != EAGAIN && errno != EINTR) {
        stream_shut(&p->in);
    }
    if (p->in.fd >= 0 && input_pending(p) > 0) {
        return;
    }
    stream_advance(&p->in, stream_end(&p->in));
    p->written = 0;
    if (p->eof && p->terminal < 0) {
        stream_shut(&p->in);
    }
}

static void input_take(struct process *p, const struct exec_message *m)
{
    const uint64_t known = stream_end(&p->in) - m->in;
    if (known < m->data.size && !p->eof && p->in.fd >= 0) {
        stream_advance(&p->in, p->in.offset + p->written);
        p->written = 0;
        const size_t fresh = m->data.size - (size_t)known;
        const size_t fits = PROCESS_INPUT_BYTES_MAX - p->in.bytes.size;
        /* Without memory nothing is taken, and the caller sends the data again. */
        (void)!status_is_ok(
            buffer_append(&p->in.bytes, m->data.data + known, fresh < fits ? fresh : fits));
    }
    p->eof = p->eof || (m->eof != 0 && stream_end(&p->in) == m->in + m->data.size);
    input_write(p);
}

/* ---- Output ---- */

static void output_keep(void *stream, struct bytes more)
{
    struct process_stream *s = stream;
    if (!status_is_ok(buffer_append(&s->bytes, more.data, more.size))) {
        stream_advance(s, stream_end(s)); /* The caller sees the gap in the offsets. */
        s->offset += more.size;
    }
}

/* Returns the number of bytes read. */
static size_t output_read(struct process *p, struct process_stream *s)
{
    static uint8_t bytes[READ_BYTES];
    const ssize_t n = s->fd < 0 ? 0 : read(s->fd, bytes, sizeof bytes);
    if (n <= 0) {
        if (n == 0 || (errno != EAGAIN && errno != EINTR)) { /* A terminal ends with EIO. */
            stream_shut(s);
        }
        return 0;
    }
    if (p->exited) {
        return (size_t)n;
    }
    if (p->drops && s->bytes.size >= p->output_bytes_max) {
        stream_advance(s, s->offset + s->bytes.size / 4);
    }
    logmask_write(&s->mask, bytes_of(bytes, (size_t)n), output_keep, s);
    return (size_t)n;
}

static bool output_is_wanted(const struct process *p, const struct process_stream *s)
{
    return p->exited || p->drops || s->bytes.size < p->output_bytes_max;
}

static size_t process_output_bytes(const struct process *p)
{
    return p->out.bytes.size + p->err.bytes.size;
}

size_t process_memory_bytes(const struct process *p)
{
    return p->out.bytes.capacity + p->err.bytes.capacity;
}

void process_drop_output(struct process *p)
{
    stream_advance(&p->out, stream_end(&p->out));
    stream_advance(&p->err, stream_end(&p->err));
}

/* ---- Requests ---- */

bool process_apply(struct process *p, const struct exec_message *m)
{
    if (m->in > stream_end(&p->in) || m->out > stream_end(&p->out) ||
        m->err > stream_end(&p->err)) {
        return false;
    }
    stream_advance(&p->out, m->out);
    stream_advance(&p->err, m->err);
    if (p->terminal >= 0) {
        launch_resize(p->terminal, m);
    }
    p->drops = p->drops || m->drop != 0;
    input_take(p, m);
    if (m->signals > p->signals && !p->exited && m->signal < NSIG) {
        p->signals = m->signals;
        p->killed = p->killed || m->signal == SIGKILL;
        (void)kill(-p->pid, (int)m->signal);
    }
    return true;
}

static size_t at_most(size_t size, size_t max)
{
    return size < max ? size : max;
}

bool process_has_news(const struct process *p, const struct exec_message *m)
{
    const bool is_taken = stream_end(&p->in) >= m->in + m->data.size;
    const bool has_more = m->data.size > 0 && m->eof == 0 && m->until_output == 0;
    const bool wants_input = is_taken ? has_more : input_pending(p) <= PROCESS_INPUT_BYTES_MAX / 2;
    const bool has_output = process_output_bytes(p) >=
                            (m->until_exit != 0 ? at_most(BATCH_BYTES, p->output_bytes_max) : 1);
    return p->exited || wants_input || (m->output != 0 && has_output);
}

struct status process_respond(struct process *p, const struct exec_message *m, struct buffer *out)
{
    const size_t err_size =
        m->output != 0 ? at_most(p->err.bytes.size, EXEC_DATA_BYTES_MAX / 2) : 0;
    const size_t out_size =
        m->output != 0 ? at_most(p->out.bytes.size, EXEC_DATA_BYTES_MAX - err_size) : 0;
    const bool is_all = out_size + err_size == process_output_bytes(p);
    const struct exec_message response = {.in = stream_end(&p->in),
                                          .closed = p->in.fd < 0 || p->eof,
                                          .out = p->out.offset,
                                          .err = p->err.offset,
                                          .out_size = out_size,
                                          .exited = p->exited && (is_all || m->output == 0),
                                          .code = p->code,
                                          .signal = p->signal,
                                          .timed_out = p->timed_out,
                                          .out_of_memory = p->out_of_memory,
                                          .data = bytes_of(p->out.bytes.data, out_size)};
    TRY(exec_message_encode(&response, out));
    TRY(buffer_append(out, p->err.bytes.data, err_size));
    p->delivered = p->delivered || (p->exited && is_all);
    return status_ok();
}

static struct bytes stream_tail(const struct process_stream *s, size_t size)
{
    return bytes_of(size == 0 ? nullptr : s->bytes.data + (s->bytes.size - size), size);
}

struct status process_respond_last(const struct process *p, size_t bytes_max, struct buffer *out)
{
    const size_t data_max = bytes_max - LAST_FIELDS_BYTES_MAX;
    const size_t out_size =
        at_most(p->out.bytes.size, data_max - at_most(p->err.bytes.size, data_max / 2));
    const struct bytes err = stream_tail(&p->err, at_most(p->err.bytes.size, data_max - out_size));
    const struct exec_message response = {.out = stream_end(&p->out) - out_size,
                                          .err = stream_end(&p->err) - err.size,
                                          .out_size = out_size,
                                          .exited = true,
                                          .code = p->code,
                                          .signal = p->signal,
                                          .timed_out = p->timed_out,
                                          .out_of_memory = p->out_of_memory,
                                          .data = stream_tail(&p->out, out_size)};
    TRY(exec_message_encode(&response, out));
    return buffer_append(out, err.data, err.size);
}

/* ---- Events ---- */

void process_poll(const struct process *p, struct pollfd fds[LAUNCH_FDS])
{
    fds[0] = (struct pollfd){input_pending(p) > 0 ? p->in.fd : -1, POLLOUT, 0};
    fds[1] = (struct pollfd){output_is_wanted(p, &p->out) ? p->out.fd : -1, POLLIN, 0};
    fds[2] = (struct pollfd){output_is_wanted(p, &p->err) ? p->err.fd : -1, POLLIN, 0};
}

void process_serve(struct process *p, const struct pollfd fds[LAUNCH_FDS])
{
    if ((fds[0].revents & POLLHUP) != 0) { /* Nobody has the terminal open. */
        stream_shut(&p->in);
    }
    if (fds[0].revents != 0) {
        input_write(p);
    }
    if (fds[1].revents != 0) {
        (void)output_read(p, &p->out);
    }
    if (fds[2].revents != 0) {
        (void)output_read(p, &p->err);
    }
}

uint64_t process_tick(struct process *p, uint64_t now_ms)
{
    if (now_ms >= p->deadline_ms) {
        p->deadline_ms = UINT64_MAX;
        p->timed_out = p->killed = true;
        (void)kill(-p->pid, SIGKILL);
    }
    if (!p->eof || p->in.fd < 0 || input_pending(p) > 0) {
        return p->deadline_ms;
    }
    /* A terminal's input has no end. One Ctrl-D may only flush a line, or end one reader. */
    if (now_ms >= p->eof_due_ms) {
        p->eof_due_ms = now_ms + END_OF_FILE_EVERY_MS;
        (void)!write(p->in.fd, &(char){END_OF_FILE}, 1);
    }
    return p->eof_due_ms < p->deadline_ms ? p->eof_due_ms : p->deadline_ms;
}

static void output_drain(struct process *p, struct process_stream *s)
{
    size_t total = 0, n = 1;
    while (n > 0 && total < DRAIN_BYTES_MAX) {
        n = output_read(p, s);
        total += n;
    }
    logmask_end(&s->mask, output_keep, s);
    logmask_close(&s->mask);
}

void process_exited(struct process *p, int wait_status)
{
    output_drain(p, &p->out);
    output_drain(p, &p->err);
    p->exited = true;
    p->deadline_ms = UINT64_MAX;
    p->signal = WIFSIGNALED(wait_status) ? (uint32_t)WTERMSIG(wait_status) : 0;
    p->code = p->signal != 0 ? 128 + p->signal : (uint32_t)WEXITSTATUS(wait_status);
    stream_shut(&p->in);
    input_write(p);
    terminal_close(p); /* That hangs up on the jobs of a shell. */
}

bool process_is_open(const struct process *p)
{
    return !p->exited || p->out.fd >= 0 || p->err.fd >= 0;
}
