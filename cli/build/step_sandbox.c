#include "cli/build/step_sandbox.h"

#include "cli/build/step_images.h"
#include "cli/common/build_variable.h"
#include "cli/common/builder_files.h"
#include "cli/deploy/deployment.h"
#include "cli/image/meter.h"
#include "cli/image/tool_output.h"
#include "common/clock.h"
#include "common/function/remedy.h"
#include "common/manifest/step_needs.h"
#include "common/mem.h"

#include <stdcountof.h>
#include <string.h>

enum {
    TRIES_MAX = 3,
    WAIT_MS = 1000,          /* until a signal is noticed */
    INPUT_BYTES = 512 << 10, /* Proxies allow bodies of 1 MiB by default. */
    OUTPUT_BYTES_MAX = 32 << 20,
    ANSWER_BYTES = 512,
    /* Builders that wait for sandboxes can fill a cluster, so each gives its capacity back. */
    BUILDER_WAIT_MS = 60 * 1000,
};

static const char disk_advice[] =
    "; for a larger disk, raise resources.disk or the setting builder.disk";

struct step_sandbox {
    struct step_planning *planning;
    struct step_layer *layer;
    struct step_result *result;
    struct builder_hold hold;
    struct tool_output output; /* of the running step */
    const char *advice;        /* for an error in the output; or NULL */
    struct buffer withheld;    /* the names of --build-env that the running step lacks */
};

static bool is_secret(const struct step_layer *l, const char *name, size_t size)
{
    bool found = false;
    for (const struct hold_mount *m = l->mounts; m < l->mounts + l->mounts_count && !found; m++) {
        found = m->kind == HOLD_MOUNT_SECRET && strncmp(m->target, name, size) == 0 &&
                m->target[size] == '\0';
    }
    return found;
}

static struct exec_words secret_places(const struct step_sandbox *b)
{
    const struct step_layer *l = b->layer;
    const char **all = mem_must(arena_zalloc(b->planning->arena, l->mounts_count + 1, sizeof *all));
    size_t count = 0;
    for (const struct hold_mount *m = l->mounts; m < l->mounts + l->mounts_count; m++) {
        if (m->kind == HOLD_MOUNT_SECRET) {
            all[count++] = m->target;
        }
    }
    return (struct exec_words){all, count};
}

static bool is_registry_login(const char *pair)
{
    return strncmp(pair, STEP_REGISTRY_LOGIN "=", strlen(STEP_REGISTRY_LOGIN "=")) == 0;
}

static bool is_set(struct exec_words env, const char *pair)
{
    bool found = false;
    for (size_t i = 0; i < env.count && !found; i++) {
        found = strncmp(env.items[i], pair, strcspn(pair, "=") + 1) == 0;
    }
    return found;
}

/* A tool in a script then fails, and takes no public package of a private name. */
static const char *dead_index(struct step_sandbox *b, const char *pair, size_t name_size)
{
    static const char value[] = "=https://withheld-by-skep.invalid/";
    char *text = mem_must(arena_alloc(b->planning->arena, name_size + sizeof value));
    memcpy(text, pair, name_size);
    memcpy(text + name_size, value, sizeof value);
    return text;
}

/* A secret takes precedence over the step's own variables, and those over --build-env. */
static struct exec_words env_make(struct step_sandbox *b, const struct step *s)
{
    const struct exec_words own = s->env, given = b->planning->deployment->variables;
    const char **all =
        mem_must(arena_zalloc(b->planning->arena, own.count + given.count + 1, sizeof *all));
    size_t count = 0;
    for (size_t i = 0; i < own.count + given.count; i++) {
        const bool is_own = i < own.count;
        const char *pair = is_own ? own.items[i] : given.items[i - own.count];
        const size_t size = strcspn(pair, "=");
        if (is_secret(b->layer, pair, size) ||
            (!is_own && (is_registry_login(pair) || is_set(own, pair)))) {
            continue;
        }
        if (is_own || build_variable_reaches(pair, s->arg) ||
            build_variable_reaches(pair, s->names)) {
            all[count++] = pair;
            continue;
        }
        status_ignore(buffer_printf(&b->withheld, "%s%.*s", b->withheld.size > 0 ? ", " : "",
                                    (int)size, pair));
        if (build_variable_is_index(pair)) {
            all[count++] = dead_index(b, pair, size);
        }
    }
    return (struct exec_words){all, count};
}

static struct exec_message request_make(struct step_sandbox *b, const struct step *s)
{
    struct exec_message m = {.user = s->user, .attached = 1, .output = 1, .wait_ms = WAIT_MS};
    if (s->kind == STEP_RUN) {
        m.op = "start";
        m.arg = s->arg;
        m.env = env_make(b, s);
        m.secret = secret_places(b);
        m.cwd = s->workdir != nullptr && s->workdir[0] != '\0' ? s->workdir : "/";
        return m;
    }
    if (s->kind == STEP_DIGEST) { /* Without a stage, the source is the mount, or its one file. */
        m.op = "digest";
        m.from = s->source.stage != nullptr ? STEP_SOURCE_FOLDER : "/";
        m.arg = s->source.paths;
        m.exclude = s->source.excludes;
        return m;
    }
    m.op = s->kind == STEP_COPY ? "copy" : "mkdir";
    m.path = s->target;
    m.has_mode = s->has_mode;
    m.mode = s->mode;
    m.single = s->source.single;
    if (s->source.stage != nullptr) {
        m.from = STEP_SOURCE_FOLDER;
        m.arg = s->source.paths;
        m.exclude = s->source.excludes;
    }
    return m;
}

static void output_read(struct step_sandbox *b, const uint8_t *text, size_t size)
{
    static const char network[] =
        "; the setting builder.egress says which hosts a step can reach, within the "
        "namespace's setting for egress";
    static const char sudo[] = "; Skep refuses sudo, so put USER root before this step, and "
                               "switch back after it";
    static const char history[] =
        "; Skep leaves .git out, unless .dockerignore or .skepignore has the line !.git";
    static const struct pair signs[] = {{.key = "not a git repository", .value = history},
                                        {.key = "o space left on device", .value = disk_advice},
                                        {.key = "enough free space", .value = disk_advice},
                                        {.key = REMEDY_SUDO_SIGN_PRIVILEGES, .value = sudo},
                                        {.key = REMEDY_SUDO_SIGN_USER, .value = sudo},
                                        {.key = "Temporary failure", .value = network},
                                        {.key = "Could not resolve", .value = network},
                                        {.key = "etwork is unreachable", .value = network}};
    tool_output_write(&b->output, bytes_of(text, size));
    for (size_t i = 0; i < countof(signs); i++) {
        if (memmem(text, size, signs[i].key, strlen(signs[i].key)) != nullptr) {
            b->advice = signs[i].value;
        }
    }
}

static struct status output_take(struct step_sandbox *b, struct sandbox_exchange *x)
{
    const struct exec_message *r = &x->response;
    const size_t kept = b->result->asks ? r->out_size : 0;
    if (r->error[0] != '\0') {
        return status_fail(b->planning->msg, STATUS_FAILED, "%s", r->error);
    }
    if (b->result->output.size + kept > OUTPUT_BYTES_MAX) {
        return status_fail(b->planning->msg, STATUS_LIMIT, "printed more than %d MiB",
                           OUTPUT_BYTES_MAX >> 20);
    }
    if (r->data.size > kept) {
        output_read(b, r->data.data + kept, r->data.size - kept);
    } else {
        tool_output_write(&b->output, bytes_of("", 0));
    }
    x->request.out = r->out + r->out_size;
    x->request.err = r->err + r->data.size - r->out_size;
    return buffer_append(&b->result->output, r->data.data, kept);
}

/* input: NULL if the process has none. */
static struct status process_follow(struct step_sandbox *b, struct sandbox_exchange *x,
                                    struct step_stream *input)
{
    struct exec_message *m = &x->request;
    const struct exec_message *r = &x->response;
    const struct step_files *files = &b->layer->files;
    do {
        m->data = bytes_of(nullptr, 0);
        m->eof = 1;
        if (input != nullptr && r->closed == 0) {
            TRY(step_files_read(files, input, INPUT_BYTES, b->planning->msg));
            const size_t size = input->pending.size;
            m->data = bytes_of(input->pending.data, size < INPUT_BYTES ? size : INPUT_BYTES);
            m->eof = size <= INPUT_BYTES && input->file == files->source->files_count;
        }
        TRY(sandbox_ask(&b->hold.sandbox, b->hold.client, x, b->planning->msg));
        TRY(output_take(b, x));
        step_images_keep(b->planning->deployment);
        if (input != nullptr && r->in - m->in <= m->data.size) {
            buffer_consume(&input->pending, r->in - m->in);
            meter_add(r->in - m->in);
            m->in = r->in;
        }
        m->op = "io";
        m->arg = m->env = m->secret = m->exclude = (struct exec_words){};
    } while (r->exited == 0 && !builder_hold_interrupted());
    return status_of(builder_hold_interrupted() ? STATUS_CANCELED : STATUS_OK);
}

static struct status exit_check(const struct step_sandbox *b, const struct exec_message *r)
{
    b->result->code = (int)(r->code & 0xff);
    if (r->code != 0 && r->out_of_memory[0] != '\0') {
        return status_fail(b->planning->msg, STATUS_FAILED,
                           "ran out of memory; raise the limit of resources.memory, or the setting "
                           "builder.memory");
    }
    if (r->code != 0 && b->withheld.size > 0) {
        (void)fprintf(stderr,
                      "skep: the step did not get %.*s, since it gets only the variables of "
                      "--build-env that it names; write NAME=$NAME before its command, or %s\n",
                      (int)b->withheld.size, (const char *)b->withheld.data,
                      b->planning->deployment->of_python ? "give it a Secret with secrets="
                                                         : "ARG NAME in a Dockerfile");
    }
    if (r->code == 0 || b->result->may_fail) {
        return status_ok();
    }
    const char *advice = b->advice != nullptr ? b->advice : "";
    return status_fail(b->planning->msg, STATUS_FAILED, "failed with exit code %d%s",
                       b->result->code, advice);
}

static struct status step_run(struct step_sandbox *b, size_t at)
{
    const struct step *step = &b->layer->steps[at];
    const bool sends = step->kind == STEP_COPY && step->source.stage == nullptr;
    struct sandbox_exchange x = {.request = request_make(b, step),
                                 .patience_ms = CLIENT_REQUEST_MS};
    struct step_stream input = {};
    char key[24];
    (void)snprintf(key, sizeof key, "%zu", at);
    x.request.key = key;
    b->result->step = at;
    tool_output_begin(&b->output, TOOL_OF_USER, step->where, "running");
    if (sends) {
        meter_begin(step->where, "sending files", b->layer->files.bytes);
    }
    struct status s = process_follow(b, &x, sends ? &input : nullptr);
    tool_output_end(&b->output, !status_is_ok(s) || x.response.code != 0);
    s = status_is_ok(s) ? exit_check(b, &x.response) : s;
    buffer_close(&input.pending);
    buffer_close(&b->withheld);
    arena_close(&x.arena);
    return s;
}

static struct status sandbox_open(struct step_sandbox *b)
{
    struct step_layer *l = b->layer;
    struct name function;
    struct function_spec needs = l->needs;
    const bool in_builder = builder_own() != BUILDER_NONE;
    const uint64_t wait_ms = b->planning->wait_ms != 0 ? b->planning->wait_ms : STEP_WAIT_MS;
    const struct builder_order order = {
        .function = function.text,
        .wait_ms =
            in_builder ? BUILDER_WAIT_MS + clock_now_us(clock_real()) % BUILDER_WAIT_MS : wait_ms,
        .needs = &needs,
        .options = {.image = l->parent, .mounts = l->mounts, .mounts_count = l->mounts_count}};
    TRY(step_needs_name(&needs, &function, b->planning->msg));
    needs.name = function.text;
    const struct status s =
        builder_hold_order(&b->hold, b->planning->deployment->client, &order, b->planning->msg);
    if (s.code == STATUS_TIMEOUT && in_builder) {
        builder_rerun(nullptr, builder_own());
    }
    return s;
}

static struct status answer_save(const struct step_sandbox *b)
{
    const struct step_result *r = b->result;
    char text[sizeof STEP_ANSWER + ANSWER_BYTES] = STEP_ANSWER;
    if (r->save.key == nullptr || r->code != 0 || r->output.size == 0 ||
        r->output.size > ANSWER_BYTES) {
        return status_ok();
    }
    memcpy(text + strlen(text), r->output.data, r->output.size);
    struct image_spec config = {.env = &(struct text){.text = text}, .env_count = 1};
    struct sandbox_save save = {.key = r->save.key, .step = r->save.step, .config = &config};
    return sandbox_save_run(&b->hold.sandbox, b->hold.client, &save, b->planning->msg);
}

static struct status layer_make(struct step_sandbox *b)
{
    b->result->output.size = 0;
    for (size_t i = 0; i < b->layer->count; i++) {
        TRY(step_run(b, i));
    }
    return b->result->asks ? answer_save(b)
                           : sandbox_save_run(&b->hold.sandbox, b->hold.client, &b->result->save,
                                              b->planning->msg);
}

struct status step_sandbox_run(struct step_planning *p, struct step_layer *l,
                               struct step_result *result)
{
    builder_hold_close(&p->deployment->installer); /* A small cluster needs its capacity. */
    for (int tries = 1;; tries++) {
        struct step_sandbox b = {.planning = p, .layer = l, .result = result};
        step_images_keep(p->deployment);
        TRY(sandbox_open(&b));
        const struct status s = layer_make(&b);
        builder_hold_close(&b.hold);
        if (builder_hold_interrupted()) {
            return status_fail(p->msg, STATUS_CANCELED, "interrupted");
        }
        if (s.code == STATUS_FAILED && b.advice == disk_advice &&
            l->needs.disk_bytes == STEP_DISK_USUAL) {
            (void)fputs("skep: the disk is full; asking for a larger one to repeat the step\n",
                        stderr);
            l->needs.disk_bytes = STEP_DISK_LARGER;
            continue;
        }
        if ((s.code != STATUS_NOT_FOUND && s.code != STATUS_UNAVAILABLE) || tries >= TRIES_MAX) {
            return s.code == STATUS_NOT_FOUND ? status_of(STATUS_FAILED) : s;
        }
        (void)fputs("skep: repeating the step: ", stderr);
        output_text(stderr, p->msg->text);
        (void)fputc('\n', stderr);
    }
}
