/* skep deploy: the directory becomes a deterministic package, the package chunks; the chunks that
 * the cluster lacks are sent, then the specification. Then it waits for the first instance. */
#include "cli/common/cli.h"
#include "cli/common/deploy_plan.h"
#include "cli/common/start_wait.h"

#include "common/function/package.h"
#include "common/store/chunks.h"
#include "manifest/load.h"
#include "proto/need.h"

#include <dirent.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define VENV ".venv"

struct deployment {
    struct cli *cli;
    struct client *client;
    struct function_spec spec; /* in the arena */
    struct package package;
    struct chunk_list chunks;
    struct arena arena;
    char revision[DIGEST_STRING_BYTES]; /* what the cluster made of it */
};

static void progress(size_t done, size_t all)
{
    if (isatty(STDERR_FILENO) != 0) {
        (void)fprintf(stderr, "\rupload %zu/%zu chunks%s", done, all, done == all ? "\n" : "");
    } else if (done == all) {
        (void)fprintf(stderr, "uploaded %zu chunk%s\n", all, all == 1 ? "" : "s");
    }
}

static size_t index_of(const struct deployment *d, const uint8_t *digest)
{
    for (size_t i = 0; i < d->chunks.count; i++) {
        if (memcmp(d->chunks.digests[i].v, digest, DIGEST_BYTES) == 0) {
            return i;
        }
    }
    return d->chunks.count;
}

static bool put_chunk(struct deployment *d, const uint8_t *digest, int *code)
{
    struct errmsg msg = {.text = ""};
    struct buffer data = {0};
    struct arena a = {0};
    struct message answer;
    bool sent = false;
    size_t at = index_of(d, digest);
    if (at == d->chunks.count) {
        *code = cli_fail(status_of(STATUS_INTERNAL),
                         "the scheduler asked for a chunk that the package does not have");
        return false;
    }
    struct status s = chunk_of_package(&d->package, at, &data, &msg);
    if (!status_is_ok(s)) {
        *code = cli_fail(s, msg.text);
    } else {
        const struct message put = {.type = MESSAGE_CHUNK_PUT,
                                    .chunk_put = {.digest = d->chunks.digests[at],
                                                  .data = bytes_of(data.data, data.size),
                                                  .function = d->spec.name}};
        sent = cli_ask(d->cli, d->client, &put, CLIENT_REQUEST_MS, &a, &answer, code);
    }
    buffer_close(&data);
    arena_close(&a);
    return sent;
}

/* Chunks go to the leader: the connection has followed it there. */
static bool upload(void *data, int *code)
{
    struct deployment *d = data;
    struct arena a = {0};
    struct message answer;
    const struct message ask = {
        .type = MESSAGE_CHUNK_QUERY,
        .chunk_query = {.digests = bytes_of(d->chunks.digests, d->chunks.count * DIGEST_BYTES)}};
    bool ok = cli_ask(d->cli, d->client, &ask, CLIENT_REQUEST_MS, &a, &answer, code);
    size_t missing = ok && answer.type == MESSAGE_CHUNK_MISSING
                         ? answer.chunk_missing.digests.size / DIGEST_BYTES
                         : 0;
    for (size_t i = 0; i < missing && ok; i++) {
        ok = put_chunk(d, answer.chunk_missing.digests.data + i * DIGEST_BYTES, code);
        progress(i + 1, missing);
    }
    arena_close(&a);
    return ok;
}

/* A plan needs the function as it is; a deploy needs only the leader, and no right to read. */
static bool find_leader(struct deployment *d, struct arena *a, struct message *answer, int *code)
{
    const struct message ask = {.type = MESSAGE_QUERY,
                                .query = {.what = "functions", .name = d->spec.name}};
    return d->cli->options.plan != 0
               ? cli_ask(d->cli, d->client, &ask, CLIENT_REQUEST_MS, a, answer, code)
               : cli_leader_find(d->client, CLIENT_REQUEST_MS, code);
}

/* The function's row, which earlier schedulers send among all; NULL: there is none yet. */
static const struct record *known(const struct message *answer, const char *name)
{
    for (size_t i = 0; answer->type == MESSAGE_RECORDS && i < answer->records.rows_count; i++) {
        if (strcmp(record_value(&answer->records.rows[i], "name"), name) == 0) {
            return &answer->records.rows[i];
        }
    }
    return NULL;
}

/* --check-index of a plan: what the deploy would be told. */
static struct status index_check(const struct deployment *d, const struct record *now,
                                 struct errmsg *msg)
{
    long long wanted = d->cli->options.check_index;
    long long index = now == NULL ? 0 : strtoll(record_value(now, "index"), NULL, 10);
    return wanted < 0 || wanted == index
               ? status_ok()
               : status_fail(msg, STATUS_CONFLICT,
                             "function %s was changed at index %lld, not at "
                             "%lld",
                             d->spec.name, index, wanted);
}

/* Code is stored unencrypted on schedulers and nodes, while the spec is encrypted there. So a
 * manifest with values that may be secrets is left out of the package. */
static bool has_secrets(const struct function_spec *m)
{
    bool found = m->env_count > 0;
    for (size_t i = 0; i < m->schedules_count; i++) {
        found = found || m->schedules[i].payload.size > 0;
    }
    return found;
}

static int plan(const struct deployment *d, const struct record *now)
{
    struct errmsg msg = {.text = ""};
    struct status s = index_check(d, now, &msg);
    return status_is_ok(s) ? deploy_plan(d->cli, d->client, &d->spec, now, !has_secrets(&d->spec))
                           : cli_fail(s, msg.text);
}

static void report(struct deployment *d, const struct reply *r)
{
    const char *revision = d->revision;
    if (r->detail.size == DIGEST_BYTES) {
        struct digest digest;
        memcpy(digest.v, r->detail.data, DIGEST_BYTES);
        digest_format(&digest, d->revision);
    }
    if (d->cli->json) {
        (void)output_json(stdout,
                          json_pack("{s:s, s:s, s:I}", "name", d->spec.name, "revision", revision,
                                    "index", (json_int_t)r->index),
                          0);
    } else {
        (void)printf("%s is deployed: revision %.12s, index %" PRIu64 "\n", d->spec.name, revision,
                     r->index);
    }
}

/* A leader of an earlier build would skip the keys that it does not know, and deploy the rest. */
static bool leader_knows(const struct deployment *d, int *code)
{
    const struct need need = function_spec_need(&d->spec);
    uint32_t reads = client_leader_reads(d->client);
    if (need.version <= reads) {
        return true;
    }
    char text[256];
    (void)snprintf(text, sizeof text,
                   "%s needs cluster version %u, the leader reads version %u at most: upgrade the "
                   "schedulers first",
                   need.what, need.version, reads);
    *code = cli_fail(status_of(STATUS_UNSUPPORTED), text);
    return false;
}

static int send_deploy(struct deployment *d)
{
    int code = CLI_DONE;
    struct arena a = {0};
    struct message answer = {.type = MESSAGE_NONE};
    if (!find_leader(d, &a, &answer, &code)) {
        arena_close(&a);
        return code;
    }
    if (!leader_knows(d, &code)) {
        arena_close(&a);
        return code;
    }
    if (d->cli->options.plan != 0) {
        code = plan(d, known(&answer, d->spec.name));
        arena_close(&a);
        return code;
    }
    arena_close(&a);
    long long check = d->cli->options.check_index;
    const struct message m = {.type = MESSAGE_DEPLOY,
                              .deploy = {.spec = &d->spec,
                                         .check_index = check > 0    ? (uint64_t)check
                                                        : check == 0 ? CHECK_INDEX_NEW
                                                                     : 0}};
    if (cli_upload(d->client, upload, d, &m, CLIENT_REQUEST_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_REPLY) {
        report(d, &answer.reply);
        (void)fflush(stdout);
        code = d->cli->options.at_once != 0 ? CLI_DONE
                                            : start_wait(d->client, d->spec.name, d->revision);
    }
    arena_close(&a);
    return code;
}

static bool is_python(const struct function_spec *m)
{
    return strcmp(m->runtime, "python") == 0;
}

/* The file in the directory that is executed or imported, of *size bytes; NULL: it is elsewhere. */
static const char *entry_name(const struct function_spec *m, int *size)
{
    const char *name = m->handler[0] != '\0' ? m->handler : m->command[0].text;
    if (name[0] == '/' || (m->handler[0] == '\0' && strncmp(name, "./", 2) != 0)) {
        return NULL;
    }
    /* FILE.py:FUNCTION */
    const char *colon = !is_python(m) ? NULL : strrchr(name, ':');
    *size = colon != NULL ? (int)(colon - name) : (int)strlen(name);
    return name;
}

static struct status entry_is_packed(const struct function_spec *m, const struct ignore *ignored,
                                     struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    int size;
    const char *name = entry_name(m, &size);
    if (name == NULL) {
        return status_ok();
    }
    (void)snprintf(path, sizeof path, "%.*s", size, name);
    return !ignore_has_file(ignored, strncmp(path, "./", 2) == 0 ? path + 2 : path)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "%s: %s: the rules of " IGNORE_FILE " leave %s out", MANIFEST_FILE,
                             m->handler[0] != '\0' ? "handler" : "command", path);
}

/* What the first instance would execute or import must be there now: its absence would show at the
 * first call only. Absolute paths lead into the image, other words of a command to its PATH. */
static struct status entry_check(const struct function_spec *m, const char *folder,
                                 struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct stat file;
    const char *key = m->handler[0] != '\0' ? "handler" : "command";
    bool program = !is_python(m);
    int size;
    const char *name = entry_name(m, &size);
    if (name == NULL) {
        return status_ok();
    }
    int used = snprintf(path, sizeof path, "%s/%.*s", folder, size, name);
    if (used < 0 || (size_t)used >= sizeof path) {
        return status_fail(msg, STATUS_INVALID, "the path of the %s is too long", key);
    }
    if (stat(path, &file) != 0 || !S_ISREG(file.st_mode)) {
        return status_fail(msg, STATUS_INVALID, "%s: %s: no file %.*s in %s%s", MANIFEST_FILE, key,
                           size, name, folder, program ? "; has it been built?" : "");
    }
    if (program && (file.st_mode & S_IXUSR) == 0) {
        return status_fail(msg, STATUS_INVALID, "%s: %s: %s is not executable (chmod +x)",
                           MANIFEST_FILE, key, path);
    }
    return status_ok();
}

/* --in gives a plain name its namespace. It does not override a namespace in the manifest. */
static struct status name_move(struct deployment *d, const char *to, struct errmsg *msg)
{
    struct name space, own;
    TRY(name_parse("--in: the namespace", to, strlen(to), &space, msg));
    qname_namespace(d->spec.name, &own);
    if (strcmp(own.text, space.text) == 0) {
        return status_ok();
    }
    if (strchr(d->spec.name, '/') != NULL) {
        return status_fail(msg, STATUS_INVALID, "--in %s: " MANIFEST_FILE " names the function %s",
                           to, d->spec.name);
    }
    return status_is_ok(manifest_move(&d->spec, space.text, &d->arena, msg))
               ? status_ok()
               : status_prefix(msg, status_of(STATUS_INVALID), "--in");
}

static struct status prepare(struct deployment *d, const char *folder, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    int used = snprintf(path, sizeof path, "%s/%s", folder, MANIFEST_FILE);
    if (used < 0 || (size_t)used >= sizeof path) {
        return status_fail(msg, STATUS_INVALID, "the path of the directory is too long");
    }
    struct status s = manifest_load(path, &d->arena, &d->spec, msg);
    if (!status_is_ok(s)) {
        /* A value beyond its limits is as wrong as any other. */
        return s.code == STATUS_LIMIT ? status_of(STATUS_INVALID) : s;
    }
    if (d->cli->options.in != NULL) {
        TRY(name_move(d, d->cli->options.in, msg));
    }
    TRY(entry_check(&d->spec, folder, msg));
    const char *without = has_secrets(&d->spec) ? MANIFEST_FILE : NULL;
    struct ignore ignored = {0};
    TRY(ignore_load(&ignored, folder, msg));
    s = entry_is_packed(&d->spec, &ignored, msg);
    for (size_t i = 0; i < d->spec.env_count; i++) {
        const char *venv = strstr(d->spec.env[i].value, VENV "/");
        if (venv != NULL && ignore_has(&ignored, VENV, true)) {
            (void)fprintf(stderr,
                          "env.%s names " VENV ", which is left out; !" VENV "/ in " IGNORE_FILE
                          " includes it\n",
                          d->spec.env[i].key);
        }
    }
    if (status_is_ok(s)) {
        s = package_open_without(&d->package, folder, without, &ignored, msg);
    }
    ignore_close(&ignored);
    TRY(s);
    TRY(chunk_list_of_package(&d->package, &d->chunks, msg));
    d->spec.chunks = bytes_of(d->chunks.digests, d->chunks.count * DIGEST_BYTES);
    d->spec.package_bytes = d->chunks.bytes;
    return status_ok();
}

static int is_installed_package(const struct dirent *e)
{
    const char *end = strrchr(e->d_name, '.');
    return end != NULL && (strcmp(end, ".dist-info") == 0 || strcmp(end, ".egg-info") == 0);
}

/* Other platforms install them; here the import would fail at the start. */
static void tell_of_requirements(const struct function_spec *m, const char *folder)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct dirent **found = NULL;
    int used = snprintf(path, sizeof path, "%s/requirements.txt", folder);
    if (!is_python(m) || m->image[0] != '\0' || used < 0 || (size_t)used >= sizeof path ||
        access(path, F_OK) != 0) {
        return;
    }
    int count = scandir(folder, &found, is_installed_package, NULL);
    for (int i = 0; i < count; i++) {
        free(found[i]);
    }
    free(found);
    if (count == 0) {
        (void)fprintf(stderr,
                      "requirements.txt is not installed by skep; this puts the packages into the "
                      "directory: pip install -r requirements.txt -t .\n");
    }
}

static void tell_of_passwords(const struct function_spec *m)
{
    for (size_t i = 0; i < m->env_count; i++) {
        const char *key = m->env[i].key;
        if (m->env[i].value[0] != '\0' && variable_sounds_secret(key)) {
            (void)fprintf(stderr,
                          "env.%s looks like a secret, and env is neither rotated nor masked in "
                          "logs; skep secret set NAME, then secrets: [{name: NAME, env: %s}]\n",
                          key, key);
        }
    }
}

int verb_deploy(struct cli *cli)
{
    struct deployment d = {.cli = cli, .package = {.fd = -1}};
    struct errmsg msg = {.text = ""};
    struct status s = prepare(&d, cli->args[0], &msg);
    int code = CLI_DONE;
    if (!status_is_ok(s)) {
        code = cli_fail(s, msg.text);
        code = code == CLI_DENIED ? CLI_FAILED : code;
    } else {
        tell_of_requirements(&d.spec, cli->args[0]);
        tell_of_passwords(&d.spec);
        d.client = cli_connect(cli, &code);
        if (d.client != NULL) {
            code = send_deploy(&d);
            client_close(d.client);
        }
    }
    if (d.package.fd >= 0) {
        package_close(&d.package);
    }
    chunk_list_close(&d.chunks);
    arena_close(&d.arena);
    return code;
}
