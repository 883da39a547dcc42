/* skep deploy: the folder becomes a deterministic package, the package chunks; the chunks that the
 * cluster lacks are sent, then the specification. Then it waits for the first instance. */
#include "cli/common/cli.h"
#include "cli/common/start_wait.h"

#include "common/function/manifest_load.h"
#include "common/function/manifest_secrets.h"
#include "common/function/package.h"
#include "common/mem.h"
#include "common/store/chunks.h"
#include "proto/need.h"

#include <dirent.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define VENV ".venv"

struct deployment {
    struct cli *cli;
    struct client *client;
    struct manifest manifest;
    struct package package;
    struct chunk_list chunks;
    struct arena arena;
    char revision[DIGEST_STRING_BYTES]; /* what the cluster made of it */
};

static struct pair *pairs_of(struct arena *a, const struct text_pair *from, size_t count)
{
    struct pair *out = mem_must(arena_zalloc(a, count, sizeof *out));
    for (size_t i = 0; i < count; i++) {
        out[i] = (struct pair){.key = from[i].key, .value = from[i].value};
    }
    return out;
}

static struct text *texts_of(struct arena *a, char *const *from, size_t count)
{
    struct text *out = mem_must(arena_zalloc(a, count, sizeof *out));
    for (size_t i = 0; i < count; i++) {
        out[i].text = from[i];
    }
    return out;
}

/* The manifest names them without the namespace, which is the function's. */
static struct text *anti_affinity_of(struct arena *a, const struct manifest *m)
{
    struct text *out = texts_of(a, m->anti_affinity, m->anti_affinity_count);
    const char *slash = strchr(m->name.text, '/');
    for (size_t i = 0; slash != NULL && i < m->anti_affinity_count; i++) {
        char *name = mem_must(arena_alloc(a, 2 * sizeof m->name));
        (void)snprintf(name, 2 * sizeof m->name, "%.*s/%s", (int)(slash - m->name.text),
                       m->name.text, m->anti_affinity[i]);
        out[i].text = name;
    }
    return out;
}

static struct schedule_spec *schedules_of(struct arena *a, const struct manifest *m)
{
    struct schedule_spec *out = mem_must(arena_zalloc(a, m->schedules_count, sizeof *out));
    for (size_t i = 0; i < m->schedules_count; i++) {
        const struct manifest_schedule *s = &m->schedules[i];
        out[i] = (struct schedule_spec){
            .name = s->name.text,
            .cron = s->cron,
            .payload = bytes_of(s->payload, strlen(s->payload)),
            .catch_up = s->catch_up,
            .timezone = s->timezone == NULL ? "" : s->timezone,
            .zone_rule = s->zone_rule == NULL ? "" : s->zone_rule,
            /* Empty, as clients of before say it. */
            .overlap = s->overlap == OVERLAP_QUEUE ? "" : overlap_name(s->overlap)};
    }
    return out;
}

static struct secret_use *secrets_of(struct arena *a, const struct manifest *m)
{
    struct secret_use *out = mem_must(arena_zalloc(a, m->secrets_count, sizeof *out));
    for (size_t i = 0; i < m->secrets_count; i++) {
        const struct manifest_secret *s = &m->secrets[i];
        out[i] = (struct secret_use){.name = s->name.text, .version = s->version, .env = s->env};
    }
    return out;
}

static struct function_spec spec_of(struct deployment *d)
{
    const struct manifest *m = &d->manifest;
    return (struct function_spec){
        .name = m->name.text,
        .runtime = runtime_name(m->runtime),
        .handler = m->handler == NULL ? "" : m->handler,
        .image = m->image == NULL ? "" : m->image,
        .command = texts_of(&d->arena, m->command, m->command_count),
        .command_count = m->command_count,
        .cpu_millis = m->cpu_millis,
        .memory_bytes = m->memory_bytes,
        .tmp_bytes = m->tmp_bytes,
        .processes_max = m->processes_max,
        .scale_min = m->scale_min,
        .scale_max = m->scale_max,
        .concurrency = m->concurrency,
        .idle_ms = m->idle_ms,
        .queue_max = m->queue_max,
        .timeout_ms = m->timeout_ms,
        .startup_timeout_ms = m->startup_timeout_ms,
        /* The usual one is not written, so that older clusters take the function. */
        .stop_grace_ms = m->stop_grace_ms == MANIFEST_STOP_GRACE_MS_DEFAULT ? 0 : m->stop_grace_ms,
        .env = pairs_of(&d->arena, m->env, m->env_count),
        .env_count = m->env_count,
        .secrets = secrets_of(&d->arena, m),
        .secrets_count = m->secrets_count,
        .require = pairs_of(&d->arena, m->require, m->require_count),
        .require_count = m->require_count,
        .prefer = pairs_of(&d->arena, m->prefer, m->prefer_count),
        .prefer_count = m->prefer_count,
        .spread = m->spread == NULL ? "" : m->spread,
        .anti_affinity = anti_affinity_of(&d->arena, m),
        .anti_affinity_count = m->anti_affinity_count,
        .priority = m->priority == MANIFEST_PRIORITY_DEFAULT ? 0 : m->priority,
        .retries_max = m->retries_max,
        .retry_backoff_ms = m->retry_backoff_ms,
        .retry_factor_milli = m->retry_factor_milli,
        .retry_cap_ms = m->retry_cap_ms,
        .running_max = m->running_max,
        .rate_milli = (uint32_t)(m->rate_nano / MANIFEST_RATE_MILLI),
        .rate_rest = (uint32_t)(m->rate_nano % MANIFEST_RATE_MILLI),
        .rate_burst = m->rate_burst,
        .queue_age_ms = m->queue_age_ms,
        .poison_max = m->poison_max,
        .durable_queue_max = m->durable_queue_max,
        .data_class = data_class_name(m->data_class),
        /* Empty, as clients of before say it. */
        .isolation = m->isolation == ISOLATION_CELL ? "" : isolation_name(m->isolation),
        .snapshot = m->snapshot == SNAPSHOT_NONE ? "" : snapshot_kind_name(m->snapshot),
        .schedules = schedules_of(&d->arena, m),
        .schedules_count = m->schedules_count,
        .egress = texts_of(&d->arena, m->egress, m->egress_count),
        .egress_count = m->egress_count,
        .gpu_count = m->gpu_count,
        .gpu_model = m->gpu_model == NULL ? "" : m->gpu_model,
        .gpu_memory_bytes = m->gpu_memory_bytes,
        .gpu_share_millis = m->gpu_share_millis,
        .chunks = bytes_of(d->chunks.digests, d->chunks.count * DIGEST_BYTES),
        .package_bytes = d->chunks.bytes};
}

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
        const struct message put = {
            .type = MESSAGE_CHUNK_PUT,
            .chunk_put = {.digest = d->chunks.digests[at], .data = bytes_of(data.data, data.size)}};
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
                                .query = {.what = "functions", .name = d->manifest.name.text}};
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
                             d->manifest.name.text, index, wanted);
}

static int plan(const struct deployment *d, const struct function_spec *spec,
                const struct record *now)
{
    struct errmsg msg = {.text = ""};
    struct status s = index_check(d, now, &msg);
    if (!status_is_ok(s)) {
        return cli_fail(s, msg.text);
    }
    const char *action = now == NULL ? "create" : "change";
    if (d->cli->json) {
        (void)printf(
            "{\"name\": \"%s\", \"action\": \"%s\", \"runtime\": \"%s\", \"cpu_millis\": %" PRIu32
            ", \"memory_bytes\": %" PRIu64 ", \"package_bytes\": %" PRIu64
            ", \"chunks\": %zu, \"current_revision\": \"%s\", \"index\": %s}\n",
            spec->name, action, spec->runtime, spec->cpu_millis, spec->memory_bytes,
            spec->package_bytes, d->chunks.count, now == NULL ? "" : record_value(now, "revision"),
            now == NULL ? "0" : record_value(now, "index"));
        return CLI_DONE;
    }
    (void)printf(
        "%s function %s: %s, %" PRIu32 "m CPU, %" PRIu64 " bytes of memory, package of %" PRIu64
        " bytes in %zu chunks; current revision: %.12s\n",
        action, spec->name, spec->runtime, spec->cpu_millis, spec->memory_bytes,
        spec->package_bytes, d->chunks.count, now == NULL ? "none" : record_value(now, "revision"));
    return CLI_DONE;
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
        (void)printf("{\"name\": \"%s\", \"revision\": \"%s\", \"index\": %" PRIu64 "}\n",
                     d->manifest.name.text, revision, r->index);
    } else {
        (void)printf("%s is deployed: revision %.12s, index %" PRIu64 "\n", d->manifest.name.text,
                     revision, r->index);
    }
}

/* A leader of an earlier build would skip the keys that it does not know, and deploy the rest. */
static bool leader_knows(const struct deployment *d, const struct function_spec *spec, int *code)
{
    const struct need need = function_spec_need(spec);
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
    struct function_spec spec = spec_of(d);
    if (!find_leader(d, &a, &answer, &code)) {
        arena_close(&a);
        return code;
    }
    if (!leader_knows(d, &spec, &code)) {
        arena_close(&a);
        return code;
    }
    if (d->cli->options.plan != 0) {
        code = plan(d, &spec, known(&answer, d->manifest.name.text));
        arena_close(&a);
        return code;
    }
    arena_close(&a);
    long long check = d->cli->options.check_index;
    const struct message m = {.type = MESSAGE_DEPLOY,
                              .deploy = {.spec = &spec,
                                         .check_index = check > 0    ? (uint64_t)check
                                                        : check == 0 ? CHECK_INDEX_NEW
                                                                     : 0}};
    if (cli_upload(d->client, upload, d, &m, CLIENT_REQUEST_MS, &a, &answer, &code) &&
        answer.type == MESSAGE_REPLY) {
        report(d, &answer.reply);
        (void)fflush(stdout);
        code = d->cli->options.at_once != 0
                   ? CLI_DONE
                   : start_wait(d->client, d->manifest.name.text, d->revision);
    }
    arena_close(&a);
    return code;
}

/* The file in the folder that is executed or imported, of *size bytes; NULL: it lies elsewhere. */
static const char *entry_name(const struct manifest *m, int *size)
{
    const char *name = m->handler != NULL ? m->handler : m->command[0];
    if (name[0] == '/' || (m->handler == NULL && strncmp(name, "./", 2) != 0)) {
        return NULL;
    }
    /* FILE.py:FUNCTION */
    const char *colon = m->runtime != RUNTIME_PYTHON ? NULL : strrchr(name, ':');
    *size = colon != NULL ? (int)(colon - name) : (int)strlen(name);
    return name;
}

static struct status entry_is_packed(const struct manifest *m, const struct ignore *ignored,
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
                             m->handler != NULL ? "handler" : "command", path);
}

/* What the first instance would execute or import must be there now: its absence would show at the
 * first call only. Absolute paths lead into the image, other words of a command to its PATH. */
static struct status entry_check(const struct manifest *m, const char *folder, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct stat file;
    const char *key = m->handler != NULL ? "handler" : "command";
    bool program = m->runtime != RUNTIME_PYTHON;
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

/* The code lies on the disks of schedulers and nodes as it is. What the manifest says travels in
 * the specification, which is sealed there. */
static bool has_secrets(const struct manifest *m)
{
    bool found = m->env_count > 0;
    for (size_t i = 0; i < m->schedules_count; i++) {
        found = found || m->schedules[i].payload[0] != '\0';
    }
    return found;
}

/* --in gives a plain name its namespace. It overrules no manifest that names another. */
static struct status name_move(struct name *name, const char *to, struct errmsg *msg)
{
    struct name space, own;
    char text[2 * sizeof *name];
    TRY(name_parse("--in: the namespace", to, strlen(to), &space, msg));
    qname_namespace(name->text, &own);
    if (strcmp(own.text, space.text) == 0) {
        return status_ok();
    }
    if (strchr(name->text, '/') != NULL) {
        return status_fail(msg, STATUS_INVALID, "--in %s: " MANIFEST_FILE " names the function %s",
                           to, name->text);
    }
    int size = snprintf(text, sizeof text, "%s/%s", space.text, name->text);
    return status_is_ok(qname_parse("--in: the function's name", text, (size_t)size, name, msg))
               ? status_ok()
               : status_of(STATUS_INVALID);
}

static struct status prepare(struct deployment *d, const char *folder, struct errmsg *msg)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    int used = snprintf(path, sizeof path, "%s/%s", folder, MANIFEST_FILE);
    if (used < 0 || (size_t)used >= sizeof path) {
        return status_fail(msg, STATUS_INVALID, "the path of the folder is too long");
    }
    struct status s = manifest_load(path, &d->manifest, msg);
    if (!status_is_ok(s)) {
        /* A value beyond its limits is as wrong as any other. */
        return s.code == STATUS_LIMIT ? status_of(STATUS_INVALID) : s;
    }
    if (d->cli->options.in != NULL) {
        TRY(name_move(&d->manifest.name, d->cli->options.in, msg));
    }
    TRY(entry_check(&d->manifest, folder, msg));
    const char *without = has_secrets(&d->manifest) ? MANIFEST_FILE : NULL;
    struct ignore ignored = {0};
    TRY(ignore_load(&ignored, folder, msg));
    s = entry_is_packed(&d->manifest, &ignored, msg);
    for (size_t i = 0; i < d->manifest.env_count; i++) {
        const char *venv = strstr(d->manifest.env[i].value, VENV "/");
        if (venv != NULL && ignore_has(&ignored, VENV, true)) {
            (void)fprintf(stderr,
                          "env.%s names " VENV ", which is left out; !" VENV "/ in " IGNORE_FILE
                          " takes it along\n",
                          d->manifest.env[i].key);
        }
    }
    if (status_is_ok(s)) {
        s = package_open_without(&d->package, folder, without, &ignored, msg);
    }
    ignore_close(&ignored);
    TRY(s);
    return chunk_list_of_package(&d->package, &d->chunks, msg);
}

static int is_installed_package(const struct dirent *e)
{
    const char *end = strrchr(e->d_name, '.');
    return end != NULL && (strcmp(end, ".dist-info") == 0 || strcmp(end, ".egg-info") == 0);
}

/* Other platforms install them; here the import would fail at the start. */
static void tell_of_requirements(const struct manifest *m, const char *folder)
{
    char path[CONFIG_PATH_BYTES_MAX + 1];
    struct dirent **found = NULL;
    int used = snprintf(path, sizeof path, "%s/requirements.txt", folder);
    if (m->runtime != RUNTIME_PYTHON || m->image != NULL || used < 0 ||
        (size_t)used >= sizeof path || access(path, F_OK) != 0) {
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
                      "folder: pip install -r requirements.txt -t .\n");
    }
}

static void tell_of_passwords(const struct manifest *m)
{
    for (size_t i = 0; i < m->env_count; i++) {
        const char *key = m->env[i].key;
        if (m->env[i].value[0] != '\0' && variable_sounds_secret(key)) {
            (void)fprintf(stderr,
                          "env.%s sounds like a secret, and env is neither rotated nor masked in "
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
        tell_of_requirements(&d.manifest, cli->args[0]);
        tell_of_passwords(&d.manifest);
        d.client = cli_connect(cli, &code);
        if (d.client != NULL) {
            code = send_deploy(&d);
            client_close(d.client);
        }
    }
    manifest_close(&d.manifest);
    if (d.package.fd >= 0) {
        package_close(&d.package);
    }
    chunk_list_close(&d.chunks);
    arena_close(&d.arena);
    return code;
}
