#include "cli/build/dockerfile.h"

#include "cli/common/builder_files.h"
#include "cli/common/child.h"
#include "cli/common/programs.h"
#include "cli/deploy/build_context.h"
#include "cli/deploy/deployment_set.h"
#include "cli/image/oci.h"
#include "common/cleanup.h"
#include "common/host_programs.h"
#include "common/json_buffer.h"
#include "common/mem.h"

#include <unistd.h>

#define PARSER_WHEEL "lib/skep/e2b_dockerfile_utils.whl"
enum { PLANNER_RUNS_MAX = 50 }; /* Each link on the way to a source can take one. */

struct dockerfile {
    struct step_planning *p;
    json_t *request, *answer;
    const struct image_spec **images; /* by the `index` in the request's configurations */
    const struct stage *below;        /* what a text without FROM continues */
    struct stage *stages;
};

static void *items_new(const struct dockerfile *f, size_t count, size_t size)
{
    return mem_must(arena_zalloc(f->p->arena, count + 1, size));
}

/* ---- The request ---- */

static void member_set(json_t *object, const char *key, json_t *taken)
{
    (void)mem_must(json_object_set_new_nocheck(object, key, taken) == 0 ? object : nullptr);
}

static json_t *list_make(const struct text *texts, size_t from, size_t to)
{
    json_t *list = json_array();
    for (size_t i = from; i < to; i++) {
        (void)mem_must(json_array_append_new(list, json_text(texts[i].text)) == 0 ? list : nullptr);
    }
    return list;
}

static json_t *keys_make(const struct text *texts, size_t count)
{
    json_t *object = json_object();
    for (size_t i = 0; i < count; i++) {
        member_set(object, texts[i].text, json_object());
    }
    return object;
}

/* An import by an earlier release has no `run`, so its whole entry point counts as CMD. */
static json_t *config_make(const struct image_spec *s, size_t index)
{
    const struct image_run run = s->run_count > 0 ? *s->run : (struct image_run){};
    const size_t all = s->entrypoint_count;
    const size_t split = run.entrypoint_words < all ? run.entrypoint_words : all;
    json_t *config = json_pack("{s:i, s:b, s:s*, s:s*}", "index", (int)index, "OnBuild",
                               run.has_onbuild, "User", run.user, "WorkingDir", s->workdir);
    member_set(config, "Env", list_make(s->env, 0, s->env_count));
    member_set(config, "Entrypoint", list_make(s->entrypoint, 0, split));
    member_set(config, "Cmd", list_make(s->entrypoint, split, all));
    member_set(config, "Shell", list_make(run.shell, 0, run.shell_count));
    member_set(config, "ExposedPorts", keys_make(run.ports, run.ports_count));
    member_set(config, "Volumes", keys_make(run.volumes, run.volumes_count));
    if (run.stop_signal != 0) {
        member_set(config, "StopSignal", json_sprintf("%u", run.stop_signal));
    }
    return config;
}

static struct status planner_run(struct dockerfile *f)
{
    struct errmsg *msg = f->p->msg;
    char prefix[PATH_MAX], wheel[2 * PATH_MAX], buffer[HOST_PYTHON_BYTES];
    (void)snprintf(wheel, sizeof wheel, "%s/" PARSER_WHEEL, host_own_prefix(prefix) ? prefix : "");
    if (access(wheel, R_OK) != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "this copy of Skep lacks its Dockerfile parser, %.300s; install Skep "
                           "again, or deploy with --remote",
                           wheel);
    }
    const char *python = host_python(buffer);
    python = access(python, X_OK) == 0 ? python : "python3";
    const char *argv[] = {python, "-IBS", "-Xutf8", "-c", program_dockerfile, wheel, nullptr};
    struct buffer text = {};
    struct child c = {};
    AUTO_CLOSE int input = -1;
    struct status s = buffer_append_json(&text, f->request, JSON_COMPACT);
    s = status_is_ok(s) ? child_input(bytes_of(text.data, text.size), &input, msg) : s;
    s = status_is_ok(s) ? child_run(&c, argv, input, msg) : s;
    json_decref(f->answer);
    f->answer =
        status_is_ok(s) ? json_loadb((const char *)c.text.data, c.text.size, 0, nullptr) : nullptr;
    child_close(&c);
    buffer_close(&text);
    TRY(status_prefix(msg, s, "plan the build"));
    const char *error = f->answer != nullptr
                            ? json_string_value(json_object_get(f->answer, "error"))
                            : "plan the build: the plan is not JSON";
    return error == nullptr ? status_ok() : status_fail(msg, STATUS_INVALID, "%s", error);
}

/* ---- The answer ---- */

static const char *text_copy(const struct dockerfile *f, const json_t *value)
{
    const char *text = json_string_value(value);
    return text != nullptr ? mem_must(arena_text(f->p->arena, text, strlen(text))) : "";
}

static const char *text_get(const struct dockerfile *f, const json_t *object, const char *key)
{
    return text_copy(f, json_object_get(object, key));
}

static uint32_t number_get(const json_t *object, const char *key)
{
    return (uint32_t)json_integer_value(json_object_get(object, key));
}

static bool has(const json_t *object, const char *key)
{
    const json_t *value = json_object_get(object, key);
    return value != nullptr && !json_is_false(value);
}

static struct exec_words words_get(const struct dockerfile *f, const json_t *object,
                                   const char *key)
{
    const json_t *list = json_object_get(object, key);
    const char **items = items_new(f, json_array_size(list), sizeof *items);
    for (size_t i = 0; i < json_array_size(list); i++) {
        items[i] = text_copy(f, json_array_get(list, i));
    }
    return (struct exec_words){items, json_array_size(list)};
}

static struct step_file file_decode(const struct dockerfile *f, const json_t *row)
{
    if (has(row, "content")) {
        const char *content = text_get(f, row, "content");
        return (struct step_file){.content = bytes_of(content, strlen(content)),
                                  .name = text_get(f, row, "name"),
                                  .mode = S_IFREG | number_get(row, "mode")};
    }
    const json_t *e = json_array_get(json_object_get(f->request, "files"), number_get(row, "file"));
    const char *path = text_get(f, e, "path");
    return (struct step_file){.path = path,
                              .name = has(row, "name") ? text_get(f, row, "name")
                                                       : path + number_get(row, "skip"),
                              .mode = number_get(e, "mode"),
                              .link = text_get(f, e, "link")};
}

static struct step_source source_decode(const struct dockerfile *f, const json_t *row)
{
    const json_t *list = json_object_get(row, "files");
    struct step_file *files = items_new(f, json_array_size(list), sizeof *files);
    for (size_t i = 0; i < json_array_size(list); i++) {
        files[i] = file_decode(f, json_array_get(list, i));
    }
    const struct stage *stage = has(row, "stage") ? &f->stages[number_get(row, "stage")] : nullptr;
    return (struct step_source){.stage = stage,
                                .paths = words_get(f, row, "paths"),
                                .excludes = words_get(f, row, "excludes"),
                                .files = files,
                                .files_count = json_array_size(list),
                                .single = has(row, "single")};
}

static struct step_mount mount_decode(const struct dockerfile *f, const json_t *row)
{
    const char *kind = text_get(f, row, "kind");
    return (struct step_mount){.kind = strcmp(kind, "cache") == 0    ? STEP_MOUNT_CACHE
                                       : strcmp(kind, "secret") == 0 ? STEP_MOUNT_SECRET
                                       : strcmp(kind, "tmpfs") == 0  ? STEP_MOUNT_TMPFS
                                                                     : STEP_MOUNT_BIND,
                               .target = text_get(f, row, "target"),
                               .id = text_get(f, row, "id"),
                               .env = text_get(f, row, "env"),
                               .required = has(row, "required"),
                               .writable = has(row, "writable"),
                               .source = source_decode(f, row),
                               .uid = number_get(row, "uid"),
                               .gid = number_get(row, "gid"),
                               .mode = number_get(row, "mode")};
}

static struct step step_decode(const struct dockerfile *f, const json_t *row)
{
    const char *kind = text_get(f, row, "kind");
    const json_t *list = json_object_get(row, "mounts");
    struct step_mount *mounts = items_new(f, json_array_size(list), sizeof *mounts);
    for (size_t i = 0; i < json_array_size(list); i++) {
        mounts[i] = mount_decode(f, json_array_get(list, i));
    }
    return (struct step){.kind = strcmp(kind, "run") == 0    ? STEP_RUN
                                 : strcmp(kind, "copy") == 0 ? STEP_COPY
                                                             : STEP_DIRECTORY,
                         .where = text_get(f, row, "where"),
                         .text = text_get(f, row, "text"),
                         .user = text_get(f, row, "user"),
                         .arg = words_get(f, row, "arg"),
                         .env = words_get(f, row, "env"),
                         .names = words_get(f, row, "names"),
                         .workdir = text_get(f, row, "workdir"),
                         .mounts = mounts,
                         .mounts_count = json_array_size(list),
                         .offline = has(row, "offline"),
                         .source = source_decode(f, row),
                         .target = text_get(f, row, "target"),
                         .has_mode = has(row, "mode"),
                         .mode = number_get(row, "mode")};
}

static struct stage stage_decode(const struct dockerfile *f, const json_t *row)
{
    const json_t *list = json_object_get(row, "steps");
    struct step *steps = items_new(f, json_array_size(list), sizeof *steps);
    struct stage stage = {.where = text_get(f, row, "where"), .steps = steps};
    for (; stage.steps_count < json_array_size(list); stage.steps_count++) {
        steps[stage.steps_count] = step_decode(f, json_array_get(list, stage.steps_count));
    }
    const char *image = text_get(f, row, "image");
    if (image[0] != '\0') {
        const json_t *config = json_object_get(json_object_get(f->request, "images"), image);
        stage.image = f->images[number_get(config, "index")];
    } else if (has(row, "image")) {
        stage.parent = f->below;
    } else if (has(row, "parent")) {
        stage.parent = &f->stages[number_get(row, "parent")];
    }
    return stage;
}

static struct text *texts_make(const struct dockerfile *f, const char *const *words, size_t count)
{
    struct text *texts = items_new(f, count, sizeof *texts);
    for (size_t i = 0; i < count; i++) {
        texts[i].text = words[i];
    }
    return texts;
}

/* The decoder of imports applies the limits of an image. */
static struct status config_decode(const struct dockerfile *f, struct image_spec *out)
{
    json_auto_t *whole = json_pack("{s:s, s:O}", "architecture", architecture_own()->debian,
                                   "config", json_object_get(f->answer, "config"));
    struct oci_config *c = items_new(f, 0, sizeof *c);
    struct buffer text = {};
    struct status s = buffer_append_json(&text, whole, JSON_COMPACT);
    if (status_is_ok(s)) {
        s = oci_config_decode(bytes_of(text.data, text.size), architecture_own(), f->p->arena, c,
                              f->p->msg);
    }
    buffer_close(&text);
    TRY(status_prefix(f->p->msg, s, "%s", text_get(f, f->request, "name")));
    if (c->ignored != nullptr) {
        (void)fprintf(stderr, "warning: %s exceeds the limits of an image, and is cut\n",
                      c->ignored);
    }
    c->run.user_error = c->run.home = "";
    *out = (struct image_spec){.env = texts_make(f, c->env, c->env_count),
                               .env_count = c->env_count,
                               .workdir = c->workdir,
                               .entrypoint = texts_make(f, c->entrypoint, c->entrypoint_count),
                               .entrypoint_count = c->entrypoint_count,
                               .run = &c->run,
                               .run_count = 1};
    return status_ok();
}

/* ---- Planning ---- */

static void notes_print(const struct dockerfile *f)
{
    const struct function_spec *spec = &f->p->deployment->spec;
    const struct exec_words notes = words_get(f, f->answer, "notes");
    const char *check = text_get(f, json_object_get(f->answer, "config"), "Healthcheck");
    for (size_t i = 0; i < notes.count; i++) {
        (void)fprintf(stderr, "warning: %s\n", notes.items[i]);
    }
    if (check[0] != '\0' && spec->web && spec->web_ready[0] != '/') {
        (void)fprintf(stderr,
                      "%s: Skep does not run HEALTHCHECK; to wait for a path, set web.ready\n",
                      check);
    }
}

static struct status images_add(struct dockerfile *f, json_t *needs)
{
    json_t *where;
    const char *name;
    size_t count = 0;
    f->images = items_new(f, json_object_size(needs), sizeof(const struct image_spec *));
    json_object_foreach(needs, name, where) {
        const char *kept = mem_must(arena_text(f->p->arena, name, strlen(name)));
        TRY(status_prefix(f->p->msg, step_image_resolve(f->p, kept, &f->images[count]), "%s",
                          json_string_value(where)));
        member_set(json_object_get(f->request, "images"), name,
                   config_make(f->images[count], count));
        count++;
    }
    return status_ok();
}

/* Variables expand to those of the base images, and name the files that steps read. So the planner
 * first asks for both. */
static struct status request_complete(struct dockerfile *f)
{
    for (int runs = 0; runs < PLANNER_RUNS_MAX; runs++) {
        TRY(planner_run(f));
        json_t *needs = json_object_get(f->answer, "needs");
        json_t *reads = json_object_get(f->answer, "reads");
        if (needs == nullptr && reads == nullptr) {
            return status_ok();
        }
        if (reads != nullptr) {
            json_t *all = json_object_get(f->request, "reads");
            (void)mem_must(json_array_extend(all, reads) == 0 ? all : nullptr);
            TRY(build_context_describe(f->p->deployment, f->request, f->p->msg));
        }
        if (needs != nullptr) {
            TRY(images_add(f, needs));
        }
    }
    return status_fail(f->p->msg, STATUS_LIMIT, "%s: the sources lead through too many links",
                       text_get(f, f->request, "name"));
}

static struct status stages_plan(struct dockerfile *f, struct step_list *out)
{
    TRY(request_complete(f));
    TRY(config_decode(f, &out->config));
    const json_t *rows = json_object_get(f->answer, "stages");
    f->stages = items_new(f, json_array_size(rows), sizeof *f->stages);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        f->stages[i] = stage_decode(f, json_array_get(rows, i));
        out->result = &f->stages[i];
    }
    notes_print(f);
    return status_ok();
}

/* Adds the function's arguments, and a context without files. */
static struct status request_begin(struct dockerfile *f)
{
    const struct function_spec *spec = &f->p->deployment->spec;
    json_t *args = json_object();
    for (size_t i = 0; i < spec->build_args_count; i++) {
        member_set(args, spec->build_args[i].key, json_text(spec->build_args[i].value));
    }
    member_set(f->request, "args", args);
    const struct architecture *own = architecture_own();
    member_set(f->request, "architecture",
               json_pack("[s, s, s]", own->debian, own->machine, own->name));
    member_set(f->request, "context", json_text(spec->build_context));
    member_set(f->request, "reads", json_array());
    return build_context_describe(f->p->deployment, f->request, f->p->msg);
}

static json_t *request_of_file(const struct function_spec *spec)
{
    return json_pack("{s:s, s:s, s:{}}", "name", spec->build_from + strlen("./"), "target",
                     spec->build_target, "images");
}

static struct status request_plan(struct step_planning *p, json_t *taken, struct step_list *list)
{
    struct dockerfile f = {.p = p, .request = mem_must(taken), .below = list->result};
    struct status s = request_begin(&f);
    s = status_is_ok(s) ? stages_plan(&f, list) : s;
    json_decref(f.request);
    json_decref(f.answer);
    return s;
}

struct status dockerfile_plan(struct step_planning *p, struct step_list *out)
{
    *out = (struct step_list){};
    return request_plan(p, request_of_file(&p->deployment->spec), out);
}

/* A variable may name a file of the directory, such as the certificate of a registry. */
static bool variables_name_files(const struct deployment *d)
{
    for (char **pair = environ; *pair != nullptr; pair++) {
        if (strstr(*pair, BUILDER_SOURCE) != nullptr) {
            return true;
        }
    }
    for (size_t i = 0; i < d->variables.count; i++) {
        const char *pair = d->variables.items[i];
        if (strstr(pair, BUILDER_SOURCE) != nullptr ||
            strncmp(pair, "SSL_CERT_", strlen("SSL_CERT_")) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether the client must send more. An error shows when the function is built. */
static bool reads_request(struct deployment *d)
{
    if (!build_context_suffices(&d->spec) || variables_name_files(d)) {
        builder_result_need_path("");
        return true;
    }
    struct errmsg ignored;
    struct step_planning p = {.deployment = d, .arena = &d->arena, .msg = &ignored};
    struct dockerfile f = {.p = &p, .request = mem_must(request_of_file(&d->spec))};
    const bool lacks = status_is_ok(request_begin(&f)) && status_is_ok(planner_run(&f)) &&
                       build_context_request(json_object_get(f.answer, "reads"));
    json_decref(f.request);
    json_decref(f.answer);
    return lacks;
}

void dockerfile_contexts_request(struct deployment *d)
{
    if (!build_context_is_unsent()) {
        return;
    }
    bool lacks = false;
    for (size_t i = 0; i < d->functions_count; i++) {
        deployment_select(d, i);
        lacks = reads_request(d) || lacks;
    }
    if (lacks) {
        builder_rerun(nullptr, builder_own());
    }
}

struct status dockerfile_continue(struct step_planning *p, const char *where, const char *text,
                                  struct step_list *list)
{
    return request_plan(p,
                        json_pack("{s:s, s:o, s:s, s:{s:o}}", "name", where, "text",
                                  json_text(text), "target", "", "images", "",
                                  config_make(&list->config, 0)),
                        list);
}
