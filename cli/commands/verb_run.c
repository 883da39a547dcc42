/* skep run: deploys a folder into a private cluster (cli/dev/run_cluster.h) and calls its function
 * once, or serves it on a port.
 *
 * Only the code of the directory may answer. So a function has a single revision in this cluster,
 * and a run with other code deletes the function first: no older instance takes the call, and there
 * is nothing to roll back to. That run waits for the calls of the runs before it. */
#include "cli/build/function_build.h"
#include "cli/common/cli.h"
#include "cli/deploy/deploy_plan.h"
#include "cli/deploy/deployment_set.h"
#include "cli/deploy/printed.h"
#include "cli/deploy/project_path.h"
#include "cli/deploy/source_stamp.h"
#include "cli/deploy/start_wait.h"
#include "cli/dev/run_cluster.h"
#include "cli/dev/run_preview.h"
#include "cli/packages/packages.h"

#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "common/hash.h"
#include "common/manifest/load.h"
#include "common/manifest/release.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdcountof.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/pidfd.h>
#include <unistd.h>

enum {
    LOOK_MS = 250,   /* at the folder, and at the log */
    LOOK_SHARE = 20, /* of the time at most one part is spent looking at the folder */
};

/* What --port keeps between deploys. */
struct serving {
    struct run_preview preview;
    int locks; /* -1: no function is served */
    struct printed printed;
};

struct run_command {
    struct run_cluster cluster;
    struct cli *cli;
    const char *folder;
    struct serving *serving; /* NULL without --port */
};

static uint64_t now_ms(void)
{
    return clock_now_ms(clock_real());
}

/* ---- One revision at a time ---- */

enum function_lock {
    DEPLOYING, /* held by one run, from its look at the function until its deploy is committed */
    CALLING,   /* shared by the runs that use the deployed revision */
    FUNCTION_LOCKS,
};

/* type: F_RDLCK, F_WRLCK or F_UNLCK. Closing the descriptor releases the locks, too. */
static bool function_lock(int locks, const char *function, enum function_lock which, short type,
                          int *code)
{
    uint64_t place = (uint32_t)hash_fnv1a(HASH_FNV1A, function, strlen(function));
    struct flock range = {.l_type = type,
                          .l_whence = SEEK_SET,
                          .l_start = (off_t)(place * FUNCTION_LOCKS + which),
                          .l_len = 1};
    if (fcntl(locks, F_OFD_SETLK, &range) == 0) {
        return true;
    }
    if (which == CALLING) {
        (void)fprintf(stderr,
                      "skep: waiting for another skep run, which calls other code named %s\n",
                      function);
    }
    if (fcntl(locks, F_OFD_SETLKW, &range) != 0) {
        struct errmsg msg;
        *code = cli_fail(
            status_fail(&msg, STATUS_IO, "cannot lock function %s: %s", function, strerror(errno)),
            msg.text);
        return false;
    }
    return true;
}

/* Has the function a revision besides this one? A function that does not exist has none. */
static struct status others_find(const struct deployment *d, const char *revision, bool *found,
                                 struct errmsg *msg)
{
    struct arena a = {};
    struct records r = {.rows_count = 0};
    const struct query q = {.what = "history", .name = d->spec.name};
    const struct status s = cli_records_within(d->client, q, CLIENT_REQUEST_MS, &a, &r, msg);
    *found = false;
    for (size_t i = 0; i < r.rows_count; i++) {
        *found = *found || !record_is(&r.rows[i], "revision", revision);
    }
    arena_close(&a);
    return s.code == STATUS_NOT_FOUND ? status_ok() : s;
}

static bool others_delete(const struct deployment *d, int locks, int *code)
{
    char revision[DIGEST_STRING_BYTES];
    struct errmsg msg = {.text = "out of memory"};
    bool found = false;
    struct status s = deploy_plan_revision(d, revision);
    s = status_is_ok(s) ? others_find(d, revision, &found, &msg) : s;
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
        return false;
    }
    struct arena a = {};
    struct message answer;
    const struct message m = {.type = MESSAGE_ADMIN,
                              .admin = {.action = "function.delete", .name = d->spec.name}};
    bool gone = !found || (function_lock(locks, d->spec.name, CALLING, F_WRLCK, code) &&
                           cli_ask(d->cli, d->client, &m, CLIENT_REQUEST_MS, &a, &answer, code));
    arena_close(&a);
    return gone;
}

static bool locks_open(const struct run_command *r, int *locks, int *code)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    run_cluster_path(&r->cluster, "functions", path);
    *locks = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (*locks < 0) {
        struct errmsg msg;
        *code = cli_fail(status_fail(&msg, STATUS_IO, "%s: %s", path, strerror(errno)), msg.text);
    }
    return *locks >= 0;
}

/* On success the revision stays the function's only one until `locks` is closed. */
static bool deploy_alone(struct deployment *d, int locks, int *code)
{
    return function_lock(locks, d->spec.name, DEPLOYING, F_WRLCK, code) &&
           others_delete(d, locks, code) && deployment_send(d, 0, code) &&
           function_lock(locks, d->spec.name, CALLING, F_RDLCK, code) &&
           function_lock(locks, d->spec.name, DEPLOYING, F_UNLCK, code);
}

/* Deploys the function and its callees, and selects the function. All runs take their locks in the
 * order of the names, so no two wait for each other. */
static int deploy_all(struct deployment *d, int locks)
{
    int code = CLI_DONE;
    size_t named = 0;
    deployment_sort(d);
    for (size_t i = 0; i < d->functions_count && code == CLI_DONE; i++) {
        deployment_select(d, i);
        (void)deploy_alone(d, locks, &code);
    }
    for (size_t i = 0; i < d->functions_count && code == CLI_DONE; i++) {
        deployment_select(d, i);
        named = d->functions[i].place == d->named ? i : named;
        code = start_wait(d->client, d->spec.name, d->revision);
    }
    deployment_select(d, named);
    return code;
}

/* skep deploy, given the contexts of this cluster, does not take the locks. */
static int still_alone(const struct deployment *d)
{
    struct errmsg msg = {.text = ""};
    bool found = false;
    struct status s = others_find(d, d->revision, &found, &msg);
    if (status_is_ok(s) && found) {
        s = status_fail(&msg, STATUS_FAILED,
                        "another revision of %s was deployed during the call and may have "
                        "answered; run it again",
                        d->spec.name);
    }
    return status_is_ok(s) ? CLI_DONE : cli_fail(s, msg.text);
}

/* ---- A run ---- */

/* Shows what the functions print until the process has ended. */
static void show_meanwhile(struct printed *p, pid_t pid)
{
    AUTO_CLOSE int fd = pidfd_open(pid, 0);
    struct pollfd end = {.fd = fd, .events = POLLIN};
    while (fd >= 0 && poll(&end, 1, LOOK_MS) == 0) {
        (void)printed_show(p);
    }
}

/* What cannot be written is for standard_output_close to judge. False: from cannot be read. */
static bool copy_out(int from, FILE *to, bool terminal)
{
    char piece[4096], last = '\n';
    ssize_t size;
    for (off_t at = 0; (size = pread(from, piece, sizeof piece, at)) > 0; at += size) {
        (void)fwrite(piece, 1, (size_t)size, to);
        last = piece[size - 1];
    }
    if (terminal && last != '\n') {
        (void)fputc('\n', to);
    }
    (void)fflush(to);
    return size == 0;
}

/* The standard streams of skep call. The payload is read before the function is locked, and the
 * result is written afterwards: the other end of a pipe may be a run that needs the lock. The
 * result then also stands behind all that the function printed. */
struct call_files {
    int input, output, errors;
};

static bool payload_is_streamed(const struct cli *cli)
{
    return cli->options.file != nullptr || cli->argc > 1;
}

static struct status payload_keep(const struct cli *cli, int input, struct errmsg *msg)
{
    struct buffer payload = {};
    struct status s = payload_read(cli, PAYLOAD_BYTES_MAX, &payload, msg);
    if (status_is_ok(s) && !file_write_at(input, bytes_of(payload.data, payload.size), 0)) {
        s = status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    buffer_close(&payload);
    return s;
}

static int call(const struct run_command *r, const char *function, const struct call_files *files,
                struct printed *p)
{
    const struct options *o = &r->cli->options;
    const char *args[RUN_CLUSTER_ARGS_MAX + 1] = {"call", function};
    size_t count = 2;
    const struct {
        const char *name, *value;
    } passed[] = {{"--data", o->data},
                  {"--file", payload_is_streamed(r->cli) ? "-" : nullptr},
                  {"--timeout", o->timeout}};
    for (size_t i = 0; i < countof(passed); i++) {
        if (passed[i].value != nullptr) {
            args[count++] = passed[i].name;
            args[count++] = passed[i].value;
        }
    }
    pid_t pid = 0;
    int input = payload_is_streamed(r->cli) ? files->input : NOWHERE;
    int code = run_cluster_spawn(&r->cluster, args,
                                 (const int[]){input, files->output, files->errors}, &pid);
    if (code != CLI_DONE) {
        return code;
    }
    show_meanwhile(p, pid);
    return run_cluster_wait(pid);
}

/* took_ms is written only if the call was made and its result is that of the deployed code. */
static int call_locked(const struct run_command *r, struct deployment *d,
                       const struct call_files *files, int64_t *took_ms)
{
    int code = CLI_DONE;
    AUTO_CLOSE int locks = -1;
    if (!locks_open(r, &locks, &code)) {
        return code;
    }
    struct printed printed;
    printed_init(&printed, d);
    code = deploy_all(d, locks);
    if (code != CLI_DONE) {
        printed_close(&printed);
        return code;
    }
    uint64_t since_ms = now_ms();
    code = call(r, d->manifest.specs[d->named].name, files, &printed);
    int64_t call_ms = (int64_t)(now_ms() - since_ms);
    printed_finish(&printed);
    printed_close(&printed);
    int alone = code == CLI_DONE ? still_alone(d) : CLI_DONE;
    *took_ms = alone == CLI_DONE ? call_ms : *took_ms;
    return alone == CLI_DONE ? code : alone;
}

static int deploy_and_call(const struct run_command *r, struct deployment *d)
{
    struct errmsg msg = {.text = ""};
    AUTO_CLOSE int input = memfd_create("input", MFD_CLOEXEC);
    AUTO_CLOSE int output = memfd_create("output", MFD_CLOEXEC);
    AUTO_CLOSE int errors = memfd_create("errors", MFD_CLOEXEC);
    struct status s = input < 0 || output < 0 || errors < 0
                          ? status_fail(&msg, status_from_errno(errno), "%s", strerror(errno))
                          : payload_keep(r->cli, input, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    int64_t took_ms = -1;
    int code = call_locked(r, d, &(struct call_files){input, output, errors}, &took_ms);
    if (took_ms < 0) {
        return code;
    }
    (void)copy_out(errors, stderr, false);
    code = copy_out(output, stdout, isatty(STDOUT_FILENO) != 0) ? code : CLI_FAILED;
    if (isatty(STDERR_FILENO) != 0) {
        (void)fprintf(stderr, "%s after %" PRId64 " ms\n", code == CLI_DONE ? "ok" : "failed",
                      took_ms);
    }
    return code;
}

/* ---- Serving ---- */

static void serving_release(struct serving *s)
{
    if (s->locks >= 0) {
        printed_finish(&s->printed);
        printed_close(&s->printed);
        (void)close(s->locks);
        s->locks = -1;
    }
}

static int deploy_and_serve(const struct run_command *r, struct deployment *d)
{
    struct serving *s = r->serving;
    struct errmsg msg = {.text = ""};
    int code = CLI_DONE;
    const struct function_spec *named = &d->manifest.specs[d->named];
    if (!named->web) {
        return cli_fail(status_fail(&msg, STATUS_INVALID,
                                    "--port needs a web function: add `web: {}` to " MANIFEST_FILE),
                        msg.text);
    }
    serving_release(s);
    if (!locks_open(r, &s->locks, &code)) {
        return code;
    }
    printed_init(&s->printed, d);
    code = deploy_all(d, s->locks);
    if (code != CLI_DONE) {
        /* start_wait has shown what the instance printed. */
        s->printed.skips = true;
        serving_release(s);
        return code;
    }
    const struct status served =
        run_preview_serve(&s->preview, &r->cluster, &d->spec, r->cli->options.preview_port, &msg);
    return status_is_ok(served) ? CLI_DONE : cli_fail(served, msg.text);
}

/* Shows what the functions have printed. False: skep-web has ended, with that code. */
static bool serving_look(struct serving *s, int *code)
{
    if (s->locks >= 0) {
        (void)printed_show(&s->printed);
    }
    return !run_preview_has_ended(&s->preview, code);
}

static bool is_port(const char *text)
{
    const size_t digits = strspn(text, "0123456789");
    return digits > 0 && text[digits] == '\0' && strtoul(text, nullptr, 10) <= UINT16_MAX;
}

/* ---- The command ---- */

/* The leader's own advice would set the secret in the user's current cluster. */
static int secrets_check(const struct run_command *r, const struct deployment *d)
{
    int code = CLI_DONE;
    for (size_t i = 0; i < d->spec.secrets_count; i++) {
        struct name name;
        if (deployment_lacks_secret(d, &d->spec.secrets[i], &name)) {
            (void)fprintf(stderr,
                          "skep: the private cluster of skep run has no %ssecret %s; set it there: "
                          "SKEP_CONTEXTS=%s/contexts.yaml skep secret set %s --file FILE\n",
                          d->spec.secrets[i].version != 0 ? "such version of " : "", name.text,
                          r->cluster.home, name.text);
            code = CLI_FAILED;
        }
    }
    return code;
}

static int image_check(const struct run_command *r, const struct deployment *d)
{
    struct arena a = {};
    const char *image = d->spec.image;
    const bool there =
        image[0] == '\0' || layer_name_is(image) || deployment_image_find(d, image, &a) != nullptr;
    arena_close(&a);
    if (!there) {
        (void)fprintf(stderr,
                      "skep: no image is named %s in the private cluster of skep run; import it "
                      "there: SKEP_CONTEXTS=%s/contexts.yaml skep image import %.*s SOURCE\n",
                      image, r->cluster.home, (int)strcspn(image, "@"), image);
    }
    return there ? CLI_DONE : CLI_FAILED;
}

/* Fits the selected function to the private cluster. */
static void function_fit(const struct run_command *r, struct deployment *d)
{
    d->spec.schedules_count = 0; /* They would fire until the cluster stops. */
    spec_release_clear(&d->spec);
    if (strchr(d->spec.name, '/') != nullptr) {
        /* It may be there already; where it is not, the deploy says so. */
        struct name space;
        qname_namespace(d->spec.name, &space);
        (void)run_cluster_command(
            &r->cluster, (const char *[]){"namespace", "create", space.text, nullptr}, NOWHERE);
    }
}

/* scope: gets the files that the run has read, if that is known. May be NULL. */
static int run_once(const struct run_command *r, struct source_scope *scope)
{
    struct deployment d;
    int code = CLI_DONE;
    const struct deployment_choice choice = {.function = r->cli->options.function, .to_call = true};
    if (!deployment_open(&d, r->cli, r->folder, choice, &code)) {
        return code;
    }
    deployment_warn(&d);
    for (size_t i = 0; i < d.functions_count; i++) {
        deployment_select(&d, i);
        function_fit(r, &d);
    }
    if (deployment_connect(&d, &code)) {
        for (size_t i = 0; i < d.functions_count && code == CLI_DONE; i++) {
            deployment_select(&d, i);
            code = secrets_check(r, &d);
            code = code == CLI_DONE ? image_check(r, &d) : code;
        }
        if (code == CLI_DONE && deployment_each(&d, function_build, &code)) {
            code = r->serving != nullptr ? deploy_and_serve(r, &d) : deploy_and_call(r, &d);
        }
    }
    if (scope != nullptr) {
        source_scope_take(scope, &d);
    }
    deployment_close(&d);
    return code;
}

struct watched_run {
    struct source_scope scope; /* of the last run */
    uint64_t ran;              /* the stamp after that run */
    bool is_outdated;          /* A file changed during that run. */
};

/* Stamps of different scopes cannot be compared, so the old scope shows edits during the run. */
static int run_watched(const struct run_command *r, struct watched_run *w)
{
    const char *payload = r->cli->options.file;
    const uint64_t before = source_stamp(r->folder, &w->scope, payload);
    struct source_scope next = {};
    const int code = run_once(r, &next);
    w->ran = source_stamp(r->folder, &next, payload);
    w->is_outdated = source_stamp(r->folder, &w->scope, payload) != before;
    source_scope_close(&w->scope);
    w->scope = next;
    return code;
}

/* Until somebody ends us. A folder is run once it has been the same twice: editors write files in
 * several steps. */
static int watch(const struct run_command *r)
{
    struct errmsg msg = {.text = ""};
    struct watched_run w = {};
    int code = run_watched(r, &w);
    uint64_t before = 0;
    while (!builder_hold_interrupted()) { /* A build step may have caught the signal. */
        uint64_t since_ms = now_ms();
        uint64_t found = source_stamp(r->folder, &w.scope, r->cli->options.file);
        uint64_t took_ms = (now_ms() - since_ms) * LOOK_SHARE;
        if (found == before && (found != w.ran || w.is_outdated)) {
            code = run_watched(r, &w);
        }
        before = found;
        if (!status_is_ok(run_cluster_touch(&r->cluster, &msg)) ||
            (r->serving != nullptr && !serving_look(r->serving, &code))) {
            break;
        }
        run_cluster_pause(took_ms > LOOK_MS ? took_ms : LOOK_MS);
    }
    source_scope_close(&w.scope);
    return code;
}

static int serve(const struct run_command *r)
{
    int code = run_once(r, nullptr);
    while (code == CLI_DONE && serving_look(r->serving, &code)) {
        run_cluster_pause(LOOK_MS);
    }
    return code;
}

int verb_run_folder(struct cli *cli)
{
    struct errmsg msg = {.text = ""};
    const char *port = cli->options.preview_port;
    struct serving serving = {.locks = -1};
    struct run_command r = {
        .cli = cli, .folder = cli->args[0], .serving = port != nullptr ? &serving : nullptr};
    char path[CONFIG_PATH_BYTES_MAX + 1];
    (void)snprintf(path, sizeof path, "%s/" MANIFEST_FILE, r.folder);
    if (cli->options.watch != 0 &&
        (cli->argc > 1 || (cli->options.file != nullptr && strcmp(cli->options.file, "-") == 0))) {
        return cli_usage("standard input can be read once only: give --watch a --file or --data");
    }
    if (port != nullptr && !is_port(port)) {
        return cli_usage("--port takes a number from 0 to 65535");
    }
    if (port != nullptr && (payload_is_streamed(cli) || cli->options.data != nullptr ||
                            cli->options.timeout != nullptr)) {
        return cli_usage("--port makes no call, so it takes no payload and no --timeout");
    }
    const struct status named = project_path_check(r.folder, &msg);
    if (!status_is_ok(named)) {
        return cli_fail(named, msg.text);
    }
    if (access(path, R_OK) != 0) {
        return cli_fail(
            status_fail(&msg, status_from_errno(errno), "%s: %s", path, strerror(errno)), msg.text);
    }
    struct status s = run_cluster_open(&r.cluster, cli->options.idle, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    int code = cli->options.watch != 0 ? watch(&r)
               : port != nullptr       ? serve(&r)
                                       : run_once(&r, nullptr);
    run_preview_close(&serving.preview);
    serving_release(&serving);
    run_cluster_close(&r.cluster);
    return code;
}
