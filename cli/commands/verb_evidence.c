/* skep evidence export and verify. Each step of an export vouches for the steps before it:
 *
 *     files -> SHA256SUMS -> its checksum goes into the audit log -> audit/, with a signed head
 *
 * So SHA256SUMS cannot list audit/, which has its own list for sha256sum. */
#include "cli/commands/verb_audit.h"
#include "cli/evidence/bundle.h"
#include "cli/evidence/checksums.h"

#include "common/cleanup.h"
#include "common/clock.h"
#include "common/dates.h"
#include "common/folders.h"
#include "common/function/package.h"
#include "common/mem.h"

#include <errno.h>
#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

#define NOTE_ACTION "evidence.export"
#define PERIOD_DEFAULT "8760h"

enum { NUMBER_BYTES = 24 };

static struct status path_in(const char *directory, const char *name, char out[PATH_MAX],
                             struct errmsg *msg)
{
    return snprintf(out, PATH_MAX, "%s/%s", directory, name) < PATH_MAX
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "%.80s...: the path is too long", directory);
}

/* ---- verify ---- */

struct proof {
    struct checksums sums;
    char checksum[DIGEST_STRING_BYTES];
    struct audit_head head;
    char by[AUDIT_TEXT_BYTES_MAX + 1];
    uint64_t record, time_ms; /* of the audit record with the checksum */
};

static bool field_is(const json_t *record, const char *key, const char *value)
{
    const char *text = json_string_value(json_object_get(record, key));
    return text != nullptr && strcmp(text, value) == 0;
}

/* The records have been verified, so no line is longer than the buffer. */
static struct status note_find(const char *directory, struct proof *p, struct errmsg *msg)
{
    char path[PATH_MAX], line[AUDIT_LINE_BYTES_MAX + 2];
    TRY(path_in(directory, EVIDENCE_AUDIT_FILE, path, msg));
    AUTO_FILE FILE *records = fopen(path, "re");
    if (records == nullptr) {
        return status_fail(msg, STATUS_IO, "%s: %s", path, strerror(errno));
    }
    while (p->record == 0 && fgets(line, sizeof line, records) != nullptr) {
        json_t *record =
            strstr(line, p->checksum) == nullptr ? nullptr : json_loads(line, 0, nullptr);
        const char *who = json_string_value(json_object_get(record, "who"));
        if (who != nullptr && field_is(record, "action", NOTE_ACTION) &&
            field_is(record, "object", p->checksum) && field_is(record, "code", "OK")) {
            p->record = (uint64_t)json_integer_value(json_object_get(record, "number"));
            p->time_ms = (uint64_t)json_integer_value(json_object_get(record, "time_ms"));
            (void)snprintf(p->by, sizeof p->by, "%s", who);
        }
        json_decref(record);
    }
    return p->record != 0 ? status_ok()
                          : status_fail(msg, STATUS_CORRUPT,
                                        "%.200s/" CHECKSUMS_FILE
                                        ": the audit log has no record of its checksum %s",
                                        directory, p->checksum);
}

static struct status prove(struct cli *cli, const char *directory, struct proof *p,
                           struct errmsg *msg)
{
    char audit[PATH_MAX];
    struct checksums of_audit;
    struct audit_verdict verdict;
    TRY(path_in(directory, EVIDENCE_AUDIT_DIRECTORY, audit, msg));
    TRY(checksums_check(directory, EVIDENCE_AUDIT_DIRECTORY, &p->sums, msg));
    TRY(checksums_check(audit, nullptr, &of_audit, msg));
    TRY(audit_export_check(cli, audit, 0, &p->head, &verdict, msg));
    /* The signature covers the records and the head, but not a further file beside them. */
    if (of_audit.files != 2) {
        return status_fail(msg, STATUS_CORRUPT, "%.200s: files were added", audit);
    }
    digest_format(&p->sums.digest, p->checksum);
    return note_find(directory, p, msg);
}

/* gaps: their number, for an export; NULL for a verification. */
static int verify(struct cli *cli, const char *directory, const char *gaps)
{
    struct proof p = {.record = 0};
    struct errmsg msg = {.text = ""};
    struct status s = prove(cli, directory, &p, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    char files[NUMBER_BYTES], record[NUMBER_BYTES], time[NUMBER_BYTES], date[DATE_STRING_BYTES];
    (void)snprintf(files, sizeof files, "%zu", p.sums.files);
    (void)snprintf(record, sizeof record, "%" PRIu64, p.record);
    (void)snprintf(time, sizeof time, "%" PRIu64, p.time_ms);
    date_format(p.time_ms, date);
    struct pair fields[] = {{.key = "directory", .value = directory},
                            {.key = "cluster", .value = p.head.cluster.text},
                            {.key = "files", .value = files, .value_kind = 1},
                            {.key = "sha256", .value = p.checksum},
                            {.key = "by", .value = p.by},
                            {.key = "exported_ms", .value = time, .value_kind = 1},
                            {.key = "record", .value = record, .value_kind = 1},
                            {.key = "gaps", .value = gaps, .value_kind = 1}};
    const size_t count = countof(fields);
    return gaps != nullptr
               ? output_done(cli, fields, count,
                             "exported %s files and the audit log, with checksum %s; %s/index.md "
                             "lists %s %s",
                             files, p.checksum, directory, gaps,
                             strcmp(gaps, "1") == 0 ? "gap" : "gaps")
               : output_done(cli, fields, count - 1,
                             "%s: %s files and the audit log of cluster %s are intact; %s exported "
                             "them at %s, with checksum %s",
                             directory, files, p.head.cluster.text, p.by, date, p.checksum);
}

int verb_evidence_verify(struct cli *cli)
{
    return verify(cli, cli->args[0], nullptr);
}

/* ---- export ---- */

struct gathering {
    struct bundle bundle;
    char *ca;
    struct audit_head head;
};

static struct status period_parse(const struct options *o, struct bundle *b, struct errmsg *msg)
{
    uint64_t now_ms = clock_unix_ms(clock_real()), year_ms;
    b->until_ms = UINT64_MAX;
    TRY(when_parse("--until", o->until, &b->until_ms, msg));
    TRY(duration_of("the period", PERIOD_DEFAULT, 0, &year_ms, msg));
    uint64_t end_ms = b->until_ms < now_ms ? b->until_ms : now_ms;
    b->since_ms = end_ms > year_ms ? end_ms - year_ms : 0;
    TRY(when_parse("--since", o->since, &b->since_ms, msg));
    return b->since_ms < end_ms ? status_ok()
                                : status_fail(msg, STATUS_INVALID,
                                              "--since must be in the past, and before --until");
}

/* *exists: the directory is there, and empty. */
static struct status target_check(const char *directory, bool *exists, struct errmsg *msg)
{
    DIR *dir = opendir(directory);
    *exists = dir != nullptr;
    if (dir == nullptr) {
        return errno == ENOENT
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "%.200s: %s", directory, strerror(errno));
    }
    bool empty = true;
    for (const struct dirent *e; empty && (e = readdir(dir)) != nullptr;) {
        empty = strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0;
    }
    (void)closedir(dir);
    return empty ? status_ok()
                 : status_fail(msg, STATUS_EXISTS, "%.200s is not empty: choose another directory",
                               directory);
}

/* Removes only what an export writes. */
static void target_clear(const char *directory, bool existed)
{
    static const char *const others[] = {"index.md", "index.json", CHECKSUMS_FILE};
    const size_t count = evidence_sources_count + countof(others);
    char path[PATH_MAX];
    for (size_t i = 0; i < count; i++) {
        const char *name = i < evidence_sources_count ? evidence_sources[i].file
                                                      : others[i - evidence_sources_count];
        if (status_is_ok(path_in(directory, name, path, nullptr))) {
            (void)unlink(path);
        }
    }
    if (status_is_ok(path_in(directory, EVIDENCE_AUDIT_DIRECTORY, path, nullptr))) {
        (void)!status_is_ok(package_remove(path, nullptr));
    }
    if (!existed) {
        (void)rmdir(directory);
    }
}

static struct status answers_gather(struct client *c, struct bundle *b, struct errmsg *msg)
{
    for (size_t i = 0; i < evidence_sources_count; i++) {
        const struct evidence_source *source = &evidence_sources[i];
        if (source->query == nullptr) {
            continue;
        }
        struct arena a = {};
        struct records answer;
        struct errmsg why = {.text = ""};
        struct status asked = cli_records_ask(
            c, source->query, source->name == nullptr ? "" : source->name, &a, &answer, &why);
        struct status s = status_is_ok(asked) ? bundle_put_answer(b, i, &answer, msg) : status_ok();
        arena_close(&a);
        TRY(s);
        if (!status_is_ok(asked)) {
            bundle_put_failure(b, i, asked, why.text);
        }
        if (b->files[i].state == BUNDLE_UNREADABLE) {
            (void)fprintf(stderr, "skep: warning: %s is left out: ", source->file);
            output_text(stderr, why.text);
            (void)fputc('\n', stderr);
        }
    }
    return status_ok();
}

static struct status piece_take(void *data, const struct audit_data *piece, struct errmsg *msg)
{
    struct gathering *g = data;
    TRY(bundle_put_records(&g->bundle, piece->lines, msg));
    return piece->head[0] == '\0'
               ? status_ok()
               : audit_head_check(bytes_of(piece->head, strlen(piece->head)), g->ca, &g->head, msg);
}

static struct status piece_skip(void *, const struct audit_data *, struct errmsg *)
{
    return status_ok();
}

static int files_write(struct cli *cli, struct gathering *g)
{
    struct bundle *b = &g->bundle;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    struct client *c = cli_connect(cli, &code);
    if (c == nullptr) {
        return code;
    }
    struct status s = signer_ca_read(cli, &g->ca, &msg);
    s = status_is_ok(s) ? folders_make(b->directory, &msg) : s;
    s = status_is_ok(s) ? bundle_open(b, &msg) : s;
    if (status_is_ok(s) && cli_leader_find(c, CLIENT_REQUEST_MS, &code)) {
        s = answers_gather(c, b, &msg);
    }
    client_close(c);
    if (status_is_ok(s) && code == CLI_DONE) {
        code = audit_pull(cli, b->since_ms, piece_take, g);
    }
    if (status_is_ok(s) && code == CLI_DONE) {
        b->cluster = g->head.cluster.text;
        b->until_ms = b->until_ms < g->head.time_ms ? b->until_ms : g->head.time_ms;
        s = bundle_finish(b, g->head.first, &msg);
        s = status_is_ok(s) ? bundle_index_write(b, &msg) : s;
    }
    return status_is_ok(s) ? code : cli_fail(s, msg.text);
}

static int checksum_record(struct cli *cli, const char *directory)
{
    char audit[PATH_MAX], checksum[DIGEST_STRING_BYTES];
    struct checksums sums;
    struct errmsg msg = {.text = ""};
    struct status s = path_in(directory, EVIDENCE_AUDIT_DIRECTORY, audit, &msg);
    s = status_is_ok(s) ? checksums_write(directory, nullptr, &sums, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    digest_format(&sums.digest, checksum);
    int code = cli_admin(cli, NOTE_ACTION, checksum, nullptr, 0, nullptr);
    /* A frequently repeated note becomes a count, which only the second read after it returns. */
    code = code == CLI_DONE ? audit_pull(cli, UINT64_MAX, piece_skip, nullptr) : code;
    code = code == CLI_DONE ? audit_export_write(cli, audit) : code;
    s = code == CLI_DONE ? checksums_write(audit, nullptr, &sums, &msg) : s;
    return status_is_ok(s) ? code : cli_fail(s, msg.text);
}

int verb_evidence_export(struct cli *cli)
{
    const char *directory = cli->options.to;
    if (directory == nullptr || directory[0] == '\0') {
        return cli_usage("evidence export needs --to DIR");
    }
    struct gathering g = {.bundle.directory = directory};
    struct errmsg msg = {.text = ""};
    bool existed = false;
    struct status s = period_parse(&cli->options, &g.bundle, &msg);
    s = status_is_ok(s) ? target_check(directory, &existed, &msg) : s;
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    char gaps[NUMBER_BYTES];
    int code = cli_admin(cli, "evidence.begin", "", nullptr, 0, nullptr);
    code = code == CLI_DONE ? files_write(cli, &g) : code;
    code = code == CLI_DONE ? checksum_record(cli, directory) : code;
    (void)snprintf(gaps, sizeof gaps, "%zu", code == CLI_DONE ? bundle_gaps(&g.bundle) : 0);
    bundle_close(&g.bundle);
    mem_free(g.ca);
    if (code != CLI_DONE) {
        target_clear(directory, existed);
        return code;
    }
    return verify(cli, directory, gaps);
}
