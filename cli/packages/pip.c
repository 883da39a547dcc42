/* Has run_pip.py resolve the requirements into a lock file, and install that lock file. */
#include "cli/common/programs.h"
#include "cli/packages/python.h"

#include "common/mem.h"

#include <string.h>

static bool has_pip(struct build *b, const char *python)
{
    static const char script[] = "import importlib.util as u; exit(not u.find_spec('pip'))";
    return python != NULL && build_ask(b, (const char *[]){python, "-c", script, NULL}) != NULL;
}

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
static struct status plan_write(struct build *b, const char *path, const struct words *lock)
{
    const struct python_build *p = b->own;
    const bool checked = b->foreign && b->native.lock_name == NULL;
    json_auto_t *plan = json_pack(
        "{s:s, s:s, s:b, s:s?}", "work", b->work, "version", b->project->python_version, "conda",
        b->project->conda_python != NULL, "foreign", checked ? b->lock_name : NULL);
    if (plan == NULL) {
        return status_fail(b->msg, STATUS_INVALID, "%s: the path is not valid UTF-8", b->work);
    }
    TRY(words_set(b, plan, "requirements", &p->requirements));
    TRY(words_set(b, plan, "constraints", &p->constraints));
    TRY(words_set(b, plan, "options", &p->options));
    TRY(words_set(b, plan, "lock", lock));
    return build_write(b, path, build_json_text(b, plan));
}

static struct status step_run(struct build *b, const char *python, const char *step,
                              const struct words *lock)
{
    struct words command = {0};
    const char *plan = build_text(b, "%s/plan.json", b->work);
    const char *program = build_text(b, "%s/run_pip.py", b->work);
    char *text;
    TRY(plan_write(b, plan, lock));
    TRY(build_write(b, program, program_run_pip));
    WORDS_ADD(b, &command, "PIP_REQUIRE_VIRTUALENV=0", "PIP_USER=0", "PIP_ROOT_USER_ACTION=ignore",
              "PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=");
    if (b->project->conda_python != NULL) {
        words_add(b, &command, "PYTHONNOUSERSITE=1");
    }
    WORDS_ADD(b, &command, python, program, step, plan);
    const struct status s = build_run(b, "pip", b->project->folder, &command);
    const struct errmsg why = *b->msg;
    if (!status_is_ok(s) &&
        status_is_ok(build_read(b, build_text(b, "%s/error", b->work), &text))) {
        return status_fail(b->msg, STATUS_FAILED, "%.*s", (int)strcspn(text, "\n"), text);
    }
    *b->msg = why;
    return s;
}

static struct status python_choose(struct build *b, const char **out)
{
    const struct python_build *p = b->own;
    *out = has_pip(b, p->program) ? p->program : "python3";
    return *out == p->program || has_pip(b, *out)
               ? status_ok()
               : status_fail(b->msg, STATUS_UNSUPPORTED,
                             "pip is not installed; on Debian: apt install python3-pip");
}

struct status pip_install_only(struct build *b, const struct words *requirements)
{
    const char *python;
    TRY(python_choose(b, &python));
    return step_run(b, python, "install", requirements);
}

struct status pip_run(struct build *b)
{
    const char *python;
    TRY(python_choose(b, &python));
    if (b->lock == NULL) {
        const struct words earlier = requirements_lines(b, b->outdated != NULL ? b->outdated : "");
        char *text;
        TRY(step_run(b, python, "resolve", &earlier));
        TRY(build_read(b, build_text(b, "%s/lock.txt", b->work), &text));
        b->lock = text;
    }
    const struct words lock = requirements_lines(b, b->lock);
    return step_run(b, python, "install", &lock);
}
