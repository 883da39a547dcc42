#include "cli/packages/uv.h"

#include "cli/common/programs.h"
#include "cli/packages/python.h"
#include "common/host_programs.h"
#include "common/mem.h"

#include <string.h>
#include <unistd.h>

const char *uv_program(struct build *b)
{
    char prefix[PATH_MAX];
    const char *own = host_own_prefix(prefix) ? build_text(b, "%s/lib/skep/uv", prefix) : "";
    return access(own, X_OK) == 0 ? own : "uv";
}

const char *uv_host_python(struct build *b)
{
    char buffer[HOST_PYTHON_BYTES];
    const char *path = host_python(buffer);
    return access(path, X_OK) == 0 ? build_text(b, "%s", path) : "python3";
}

static struct status script_words(struct build *b, struct words *command)
{
    const char *script = build_text(b, "%s/run_uv.py", b->work);
    TRY(build_need_tool(b, uv_program(b),
                        "this copy of Skep lacks lib/skep/uv, so put uv on your PATH"));
    TRY(build_write(b, script, program_run_uv));
    TRY(build_write(b, build_text(b, "%s/pip_settings.py", b->work), program_pip_settings));
    WORDS_ADD(b, command, "PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=", uv_host_python(b), "-BES",
              "-X", "utf8", script);
    return status_ok();
}

struct status uv_project_words(struct build *b, struct words *command)
{
    const bool has_own =
        build_ask(b, WORDS("/usr/bin/env", "--chdir", b->project->folder, "uv", "-V")) != nullptr;
    TRY(script_words(b, command));
    WORDS_ADD(b, command, "project", has_own ? "uv" : uv_program(b));
    return status_ok();
}

/* A run of run_uv.py. */
struct uv_step {
    const char *name, *target;
    const struct python_build *inputs;
    struct words lock;
};

static struct status words_set(struct build *b, json_t *plan, const char *key,
                               const struct words *words)
{
    json_t *all = mem_must(json_array());
    (void)json_object_set_new(plan, key, all);
    for (size_t i = 0; i < words->count; i++) {
        if (json_array_append_new(all, json_string(words->items[i])) != 0) {
            return status_fail(b->msg, STATUS_INVALID, "a requirement is not valid UTF-8");
        }
    }
    return status_ok();
}

/* The plan is a file, since other users can read the arguments of a process. */
static struct status plan_write(struct build *b, const char *path, const struct uv_step *step)
{
    const struct python_build *p = step->inputs;
    const bool checked = b->foreign && b->native.lock_name == nullptr;
    json_auto_t *plan = json_pack(
        "{s:s, s:s, s:s?, s:s?, s:s?, s:b, s:s?}", "work", b->work, "uv", uv_program(b), "target",
        step->target, "python", p->program, "version", b->project->python_version, "conda",
        b->project->conda_python != nullptr && b->project->spec->packages_conda_count > 0,
        "foreign", checked ? b->lock_name : nullptr);
    if (plan == nullptr) {
        return status_fail(b->msg, STATUS_INVALID, "%s: the path is not valid UTF-8", b->work);
    }
    TRY(words_set(b, plan, "requirements", &p->requirements));
    TRY(words_set(b, plan, "constraints", &p->constraints));
    TRY(words_set(b, plan, "options", &p->options));
    TRY(words_set(b, plan, "lock", &step->lock));
    return build_write(b, path, build_json_text(b, plan));
}

static struct status step_run(struct build *b, const struct uv_step *step)
{
    struct words command = {};
    const char *plan = build_text(b, "%s/plan.json", b->work);
    char *text;
    TRY(plan_write(b, plan, step));
    TRY(script_words(b, &command));
    WORDS_ADD(b, &command, step->name, plan);
    const struct status s = build_run(b, "uv", b->project->folder, &command);
    const struct errmsg why = *b->msg;
    if (!status_is_ok(s) &&
        status_is_ok(build_read(b, build_text(b, "%s/error", b->work), &text))) {
        return status_fail(b->msg, STATUS_FAILED, "%.*s", (int)strcspn(text, "\n"), text);
    }
    *b->msg = why;
    return s;
}

struct status uv_install_tool(struct build *b, const char *target, const char *const *requirements)
{
    struct python_build inputs = {.program = uv_host_python(b)};
    words_add_all(b, &inputs.requirements, requirements);
    return step_run(b, &(struct uv_step){.name = "tool", .target = target, .inputs = &inputs});
}

struct status uv_install_only(struct build *b, const struct words *requirements)
{
    return step_run(b, &(struct uv_step){.name = "install",
                                         .target = build_text(b, "%s/parts/requirements", b->work),
                                         .inputs = b->own,
                                         .lock = *requirements});
}

struct status uv_install_lock(struct build *b)
{
    if (b->lock == nullptr) {
        const struct words earlier =
            requirements_lines(b, b->outdated != nullptr ? b->outdated : "");
        char *text;
        TRY(step_run(b, &(struct uv_step){.name = "resolve", .inputs = b->own, .lock = earlier}));
        TRY(build_read(b, build_text(b, "%s/lock.txt", b->work), &text));
        b->lock = text;
    }
    const struct words lock = requirements_lines(b, b->lock);
    return uv_install_only(b, &lock);
}
