#include "cli/support/host_reports.h"

#include "cli/support/support_files.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdcountof.h>
#include <string.h>
#include <sys/stat.h>

enum { POLL_MS = 20, NUMBER_BYTES = 24, FILE_NAME_BYTES = NAME_BYTES_MAX + 32 };

/* The scripts get the start of the logs in Unix seconds, the limit of a log in bytes, and the
 * seconds for their slow command: half of the time left, so that the rest of the output still
 * arrives. Each has its own connection, so that a check that hangs does not cost the log. */
static const struct visit_kind {
    const char *suffix, *about, *script;
    bool is_log;
} kinds[] = {
    /* The journal may also have copies of functions' logs, which arrive by another transport.
     * It is read backwards, so that an access log does not count towards the limits. */
    {".log", "The log of the host's daemons",
     "timeout -k 2 \"$3\" journalctl -q --no-pager -o cat -r --since \"@$1\" -u 'skep-*' "
     "_TRANSPORT=stdout | grep -avF -e ' event=request ' -e '\"event\":\"request\"' | "
     "head -n 20000 | tac | tail -c \"$2\"",
     true},
    {"-check.txt", "The host's check, and what systemd did with its daemons",
     "exec 2>&1\n"
     "timeout -k 2 \"$3\" skep host check --quick\n"
     "case $? in 124 | 137) echo \"The check did not finish within $3 s.\" ;; esac\n"
     "echo; systemctl list-units --all --plain --no-pager --no-legend 'skep-*'\n"
     "echo; journalctl -q --no-pager -o short-iso -n 200 --since \"@$1\" -u 'skep-*' _PID=1\n"
     "exit 0",
     false},
};
enum { KINDS = countof(kinds), VISITS_AT_ONCE = KINDS * REMOTE_AT_ONCE };

struct host_report_visit {
    const struct remote_host *host; /* NULL: the slot is free */
    const struct visit_kind *kind;
    size_t source;
    struct child child;
};

static const int signals[] = {SIGINT, SIGTERM, SIGHUP};
enum { SIGNALS = countof(signals) };
static volatile sig_atomic_t interrupted;

static void on_signal(int)
{
    interrupted = 1;
}

/* A signal that is ignored, as under nohup, stays ignored. */
static void signals_catch(struct sigaction before[SIGNALS])
{
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    for (size_t i = 0; i < SIGNALS; i++) {
        if (sigaction(signals[i], nullptr, &before[i]) == 0 && before[i].sa_handler != SIG_IGN) {
            (void)sigaction(signals[i], &action, nullptr);
        }
    }
}

static size_t source_add(struct bundle *b, const char *prefix, const char *name,
                         const struct visit_kind *kind)
{
    char file[FILE_NAME_BYTES];
    (void)snprintf(file, sizeof file, "%s-%s%s", prefix, name, kind->suffix);
    return bundle_add(b, &(struct evidence_source){.file = file, .about = kind->about});
}

/* Leaves the slot free if the visit cannot begin. */
static void visit_start(struct bundle *b, struct host_report_visit *v, uint64_t until_ms)
{
    const uint64_t now_ms = rolling_now_ms();
    struct errmsg why = {.text = "the host was not asked, because --timeout had passed"};
    char since[NUMBER_BYTES], bytes[NUMBER_BYTES], seconds[NUMBER_BYTES];
    (void)snprintf(since, sizeof since, "%" PRIu64, b->since_ms / 1000);
    (void)snprintf(bytes, sizeof bytes, "%d", HOST_REPORTS_LOG_BYTES_MAX);
    (void)snprintf(seconds, sizeof seconds, "%" PRIu64, (until_ms - now_ms) / 2000 + 1);
    const char *const args[] = {since, bytes, seconds, nullptr};
    v->source = source_add(b, "host", v->host->name, v->kind);
    if (interrupted) {
        support_files_missing(b, v->source, "the command was interrupted before it asked the host");
        v->host = nullptr;
    } else if (now_ms >= until_ms || !status_is_ok(ssh_start(&v->child, v->host->destination,
                                                             v->kind->script, args, -1, &why))) {
        support_files_missing(b, v->source, why.text);
        v->host = nullptr;
    }
}

/* Ends a visit that has finished, is late or is interrupted. */
static struct status visit_look(struct bundle *b, struct host_report_visit *v, uint64_t until_ms,
                                struct errmsg *msg)
{
    const bool ended = child_has_ended(&v->child);
    if (!ended && !interrupted && rolling_now_ms() < until_ms) {
        return status_ok();
    }
    struct errmsg why = {.text = "the host did not answer within --timeout"};
    if (interrupted) {
        why = (struct errmsg){.text = "the command was interrupted before the host answered"};
    }
    struct status s = status_ok();
    const char *output = ssh_output(&v->child);
    const bool ran = ended && status_is_ok(ssh_outcome(&v->child, v->host->destination, &why));
    if (ran && output[0] == '\0') {
        const char *said = v->child.said.text;
        (void)snprintf(why.text, sizeof why.text, "the journal has no lines of Skep%s%.200s",
                       said[0] != '\0' ? ": " : "", said);
    }
    if (ran && output[0] != '\0') {
        s = (v->kind->is_log ? support_files_log : support_files_text)(
            b, v->source, bytes_of(output, strlen(output)), msg);
    } else {
        support_files_missing(b, v->source, why.text);
    }
    child_close(&v->child);
    v->host = nullptr;
    return s;
}

struct status host_reports_write(struct bundle *b, const struct remote_hosts *hosts,
                                 uint64_t timeout_ms, struct errmsg *msg)
{
    const uint64_t until_ms = rolling_now_ms() + timeout_ms;
    struct host_report_visit *visits = mem_must(mem_zalloc(VISITS_AT_ONCE, sizeof *visits));
    struct status s = status_ok();
    size_t next = 0;
    struct sigaction before[SIGNALS];
    signals_catch(before);
    for (bool busy = true; busy && status_is_ok(s); (void)poll(nullptr, 0, POLL_MS)) {
        busy = false;
        for (struct host_report_visit *v = visits; v < visits + VISITS_AT_ONCE && status_is_ok(s);
             v++) {
            s = v->host != nullptr ? visit_look(b, v, until_ms, msg) : s;
            for (; v->host == nullptr && next < KINDS * hosts->count; next++) {
                v->host = remote_host_of(hosts->items[next / KINDS]);
                v->kind = &kinds[next % KINDS];
                visit_start(b, v, until_ms);
            }
            busy = busy || v->host != nullptr;
        }
    }
    for (size_t i = 0; i < VISITS_AT_ONCE; i++) {
        child_close(&visits[i].child);
    }
    for (size_t i = 0; i < SIGNALS; i++) {
        (void)sigaction(signals[i], &before[i], nullptr);
    }
    mem_free(visits);
    return s;
}

static struct status tail_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    struct stat st;
    AUTO_CLOSE int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &st) != 0) {
        return file_error(msg, "read", path);
    }
    const uint64_t all = (uint64_t)st.st_size;
    const size_t size = all < HOST_REPORTS_LOG_BYTES_MAX ? (size_t)all : HOST_REPORTS_LOG_BYTES_MAX;
    return file_range_read(fd, all - size, size, out, path, msg);
}

struct status host_reports_write_dev(struct bundle *b, const struct dev *d, struct errmsg *msg)
{
    static const struct visit_kind kind = {.suffix = ".log", .about = "The daemon's log"};
    struct status s = status_ok();
    for (size_t i = 0; i < d->count && status_is_ok(s); i++) {
        const size_t source = source_add(b, "daemon", d->daemons[i].name, &kind);
        char path[CONFIG_PATH_BYTES_MAX + 1];
        struct buffer lines = {};
        struct errmsg why = {.text = ""};
        dev_path(d, d->daemons[i].name, "log", path);
        if (status_is_ok(tail_read(path, &lines, &why))) {
            s = support_files_log(b, source, bytes_of(lines.data, lines.size), msg);
        } else {
            support_files_missing(b, source, why.text);
        }
        buffer_close(&lines);
    }
    return s;
}
