/* skep support bundle: fills a temporary directory, and packs it into one file. What cannot be
 * collected is a gap in the index, and no failure. */
#include "cli/cluster_file/file_hosts.h"
#include "cli/dev/dev_context.h"
#include "cli/image/work_folder.h"
#include "cli/remote/this_machine.h"
#include "cli/support/cluster_report.h"
#include "cli/support/host_reports.h"
#include "cli/support/support_files.h"
#include "common/build_version.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/dates.h"
#include "common/file.h"

#include <errno.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define FOLDER "skep-support" /* in the archive */

enum { SINCE_MS_DEFAULT = 24 * 3600 * 1000, TIMEOUT_MS_DEFAULT = 2 * 60 * 1000 };

static const char heading[] =
    "# Skep support bundle\n\n"
    "The bundle leaves out secrets, tokens, keys, payloads, and the logs, error texts, environment "
    "and commands of functions. It does contain names and addresses. Read it before you send it.\n";

struct support_request {
    char path[PATH_MAX];
    uint64_t now_ms, since_ms, timeout_ms;
    struct remote_hosts hosts; /* those that the options name */
};

/* ---- Options ---- */

static struct status file_hosts_add(struct support_request *q, const struct options *o,
                                    struct errmsg *msg)
{
    struct cluster_file file = {.doc = nullptr};
    struct file_hosts listed = {.present = false};
    struct status s = cluster_file_open(&file, o->file, msg);
    s = status_is_ok(s) ? file_hosts_read(&listed, &file, msg) : s;
    if (status_is_ok(s) && !listed.present) {
        s = status_fail(msg, STATUS_INVALID, "%.200s lists no hosts", o->file);
    }
    for (size_t role = 0; role < HOST_ROLES && status_is_ok(s); role++) {
        s = remote_hosts_parse(&q->hosts, listed.lists[role], 0,
                               o->user != nullptr ? o->user : listed.user, msg);
    }
    cluster_file_close(&file);
    return s;
}

/* Creates an empty file that only its owner can read. */
static struct status target_create(const char *path, struct errmsg *msg)
{
    AUTO_CLOSE int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd >= 0 ? status_ok() : file_error(msg, "create", path);
}

static struct status request_read(struct support_request *q, const struct options *o,
                                  struct errmsg *msg)
{
    q->now_ms = clock_unix_ms(clock_real());
    q->since_ms = q->now_ms - SINCE_MS_DEFAULT;
    TRY(when_parse("--since", o->since, &q->since_ms, msg));
    TRY(duration_of("--timeout", o->timeout, TIMEOUT_MS_DEFAULT, &q->timeout_ms, msg));
    if (o->no_hosts != 0 && (o->ssh != nullptr || o->file != nullptr)) {
        return status_fail(msg, STATUS_INVALID, "--no-hosts excludes --hosts and --file");
    }
    TRY(o->file != nullptr ? file_hosts_add(q, o, msg) : status_ok());
    TRY(remote_hosts_parse(&q->hosts, o->ssh, 0, o->user, msg));
    struct date d;
    date_of_unix(q->now_ms / 1000, &d);
    const int size = o->to != nullptr ? snprintf(q->path, sizeof q->path, "%s", o->to)
                                      : snprintf(q->path, sizeof q->path,
                                                 FOLDER "-%04u%02u%02u-%02u%02u%02u.tar.gz", d.year,
                                                 d.month, d.day, d.hour, d.minute, d.second);
    if (size >= PATH_MAX || strcmp(q->path, "-") == 0) { /* tar would take - for its output. */
        return status_fail(msg, STATUS_INVALID, "--to needs the path of a file");
    }
    TRY(target_create(q->path, msg)); /* This fails now, and not after minutes of collecting. */
    (void)unlink(q->path);
    return status_ok();
}

/* ---- Collecting ---- */

static bool dev_of_cli(const struct cli *cli, struct dev *d)
{
    const struct context *k = nullptr;
    return cli->contexts != nullptr &&
           status_is_ok(context_find(cli->contexts, cli->options.context, &k, nullptr)) &&
           dev_context_read(k, d);
}

static struct status hosts_write(const struct cli *cli, struct support_request *q,
                                 const struct cluster_report *r, struct bundle *b,
                                 struct errmsg *msg)
{
    struct dev dev = {.count = 0};
    if (q->hosts.count > 0) {
        return host_reports_write(b, &q->hosts, q->timeout_ms, msg);
    }
    if (dev_of_cli(cli, &dev)) {
        return host_reports_write_dev(b, &dev, msg);
    }
    const bool by_ssh = r->hosts.count > 0 && !r->is_local;
    const bool here = !by_ssh && access("/etc/skep", F_OK) == 0;
    const bool lacks_nodes = !r->lists_nodes && !r->is_local;
    if (lacks_nodes || (!by_ssh && !here)) {
        const struct evidence_source others = {.file = "host-*",
                                               .about = "Hosts that no scheduler named"};
        support_files_missing(
            b, bundle_add(b, &others),
            lacks_nodes ? "the list of nodes is missing; name the hosts with --file or --hosts"
                        : "the cluster names no host to visit, and this machine has no /etc/skep; "
                          "name the hosts with --file or --hosts");
    }
    if (by_ssh) {
        return host_reports_write(b, &r->hosts, q->timeout_ms, msg);
    }
    if (!here) {
        return status_ok();
    }
    this_machine_claim();
    TRY(remote_hosts_add(&q->hosts, THIS_MACHINE, THIS_MACHINE, nullptr, msg));
    return host_reports_write(b, &q->hosts, q->timeout_ms, msg);
}

static struct status summary_write(const struct support_request *q, const struct cluster_report *r,
                                   struct bundle *b, struct errmsg *msg)
{
    const struct evidence_source summary = {
        .file = "summary.txt", .about = "The time, the build of skep, and the cluster's health"};
    char date[DATE_STRING_BYTES], text[2 * ERRMSG_BYTES_MAX];
    date_format(q->now_ms, date);
    (void)snprintf(text, sizeof text, "time: %s\nskep: %s\ncluster: %s\n", date, build_version,
                   r->health.text);
    return support_files_text(b, bundle_add(b, &summary), bytes_of(text, strlen(text)), msg);
}

static struct status collect(struct cli *cli, struct support_request *q, struct bundle *b,
                             struct errmsg *msg)
{
    struct cluster_report r = {.is_local = false};
    int ignored = CLI_DONE;
    struct client *c = cli_connect(cli, &ignored);
    struct status s = cluster_report_write(&r, b, c, cli->options.user, msg);
    client_close(c);
    s = status_is_ok(s) ? summary_write(q, &r, b, msg) : s;
    s = status_is_ok(s) && cli->options.no_hosts == 0 ? hosts_write(cli, q, &r, b, msg) : s;
    remote_hosts_close(&r.hosts);
    return status_is_ok(s) ? bundle_index_write_plain(b, heading, msg) : s;
}

/* ---- The file ---- */

static struct status pack(const char *temporary, const char *path, struct errmsg *msg)
{
    const char *const argv[] = {"tar",         "--create",  "--gzip", "--force-local",
                                "--owner=0",   "--group=0", "--file", path,
                                "--directory", temporary,   FOLDER,   nullptr};
    struct child tar = {.pid = 0};
    TRY(target_create(path, msg));
    const struct status s = child_run(&tar, argv, -1, msg);
    child_close(&tar);
    if (!status_is_ok(s)) {
        (void)unlink(path);
    }
    return s;
}

static int result_print(const struct cli *cli, const char *path, const struct bundle *b)
{
    char files[24], gaps[24];
    const size_t missing = bundle_gaps(b);
    (void)snprintf(files, sizeof files, "%zu", b->count - missing);
    (void)snprintf(gaps, sizeof gaps, "%zu", missing);
    struct pair fields[] = {{.key = "file", .value = path},
                            {.key = "files", .value = files, .value_kind = 1},
                            {.key = "gaps", .value = gaps, .value_kind = 1}};
    return output_done(cli, fields, countof(fields),
                       "wrote %s: %s files, %s missing; begin with its index.md", path, files,
                       gaps);
}

static int bundle_make(struct cli *cli, struct support_request *q)
{
    const char *parent = getenv("TMPDIR");
    char temporary[PATH_MAX], directory[PATH_MAX + sizeof FOLDER];
    struct errmsg msg = {.text = ""};
    (void)snprintf(temporary, sizeof temporary, "%s/" FOLDER "-XXXXXX",
                   parent != nullptr && parent[0] == '/' ? parent : "/tmp");
    if (!work_folder_make(temporary)) {
        const struct status s = file_error(&msg, "create", temporary);
        return cli_fail(s, msg.text);
    }
    (void)snprintf(directory, sizeof directory, "%s/" FOLDER, temporary);
    struct bundle b = {.directory = directory, .since_ms = q->since_ms};
    struct status s = mkdir(directory, 0700) == 0 ? collect(cli, q, &b, &msg)
                                                  : file_error(&msg, "create", directory);
    s = status_is_ok(s) ? pack(temporary, q->path, &msg) : s;
    const int code = status_is_ok(s) ? result_print(cli, q->path, &b) : cli_fail(s, msg.text);
    bundle_close(&b);
    (void)work_folder_remove();
    return code;
}

int verb_support_bundle(struct cli *cli)
{
    struct support_request q = {.path = ""};
    struct errmsg msg = {.text = ""};
    const struct status s = request_read(&q, &cli->options, &msg);
    const int code = status_is_ok(s) ? bundle_make(cli, &q) : cli_fail(s, msg.text);
    remote_hosts_close(&q.hosts);
    return code;
}
