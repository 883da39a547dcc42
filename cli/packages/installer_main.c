/* skep in an installer (installer.h). */
#include "cli/packages/installer.h"

#include "cli/common/builder_disk.h"
#include "cli/common/builder_files.h"
#include "cli/common/workspace_roots.h"
#include "cli/packages/ecosystems.h"
#include "cli/packages/lock_file.h"
#include "cli/packages/parts.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <stdcountof.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define HOME BUILDER_SCRATCH "/home"

struct installer {
    json_t *order;
    char folder[PATH_MAX]; /* of the project */
    struct manifest_functions manifest;
    struct project project;
    struct build build, conda;
    struct errmsg msg;
};

static const char *order_text(const struct installer *n, const char *key)
{
    return json_string_value(json_object_get(n->order, key));
}

/* skopeo refuses to copy without a policy, and takes credentials only from a file. */
static struct status home_make(struct errmsg *msg)
{
    static const char *const folders[] = {BUILDER_SCRATCH "/tmp", HOME, HOME "/.docker",
                                          HOME "/.config", HOME "/.config/containers"};
    static const char policy[] = "{\"default\": [{\"type\": \"insecureAcceptAnything\"}]}\n";
    const char *credentials = getenv("DOCKER_AUTH_CONFIG");
    for (size_t i = 0; i < countof(folders); i++) {
        (void)mkdir(folders[i], 0700);
    }
    (void)setenv("HOME", HOME, 1);
    (void)setenv("TMPDIR", folders[0], 1);
    (void)setenv("REGISTRY_AUTH_FILE", HOME "/.docker/config.json", 0);
    TRY(file_replace(HOME "/.config/containers/policy.json", 0600, bytes_of(policy, strlen(policy)),
                     msg));
    return credentials != nullptr ? file_replace(HOME "/.docker/config.json", 0600,
                                                 bytes_of(credentials, strlen(credentials)), msg)
                                  : status_ok();
}

static struct status order_take(struct installer *n)
{
    n->order = builder_head_read(stdin);
    if (order_text(n, "lock_name") == nullptr) {
        return status_fail(&n->msg, STATUS_INVALID, "only skep deploy uses this program here");
    }
    TRY(home_make(&n->msg));
    TRY(package_remove(BUILDER_SOURCE, &n->msg));
    TRY(workspace_roots_create(json_object_get(n->order, "above"), n->folder, &n->msg));
    TRY(builder_source_take(stdin, n->folder, -1, &n->msg));
    TRY(manifest_load(MANIFEST_FILE, &n->project.arena, &n->manifest, &n->msg));
    const size_t place = (size_t)json_integer_value(json_object_get(n->order, "function"));
    const size_t set = (size_t)json_integer_value(json_object_get(n->order, "set"));
    if (place >= n->manifest.count || set >= PACKAGE_SETS) {
        return status_fail(&n->msg, STATUS_INVALID, "the order does not match " MANIFEST_FILE);
    }
    n->project.spec = &n->manifest.specs[place];
    n->project.locked = json_is_true(json_object_get(n->order, "locked"));
    n->project.conda_gpu = json_is_true(json_object_get(n->order, "conda_gpu"));
    ecosystem_begin(&n->build, &n->project, (enum package_set)set, &n->msg);
    ecosystem_begin(&n->conda, &n->project, SET_CONDA, &n->msg);
    if (set == SET_IMAGE && order_text(n, "image") != nullptr) { /* It may be a Dockerfile's. */
        n->build.named = (struct words){};
        words_add(&n->build, &n->build.named, order_text(n, "image"));
    }
    n->build.survey_only = json_is_true(json_object_get(n->order, "survey_only"));
    lock_file_choose(&n->build, order_text(n, "lock_name"));
    return status_ok();
}

/* The builder has printed the same notes and warnings. */
static struct status quietly(struct status (*step)(struct build *b), struct build *b)
{
    AUTO_CLOSE int kept = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    AUTO_CLOSE int nothing = open("/dev/null", O_WRONLY | O_CLOEXEC);
    (void)dup2(nothing, STDERR_FILENO);
    const struct status s = step(b);
    (void)dup2(kept, STDERR_FILENO);
    return s;
}

static const char *installed_lock(struct build *conda)
{
    return build_text(conda, "%s/installed.lock", installer_work(conda));
}

static struct status tree_make(struct build *b, struct status (*install)(struct build *b))
{
    b->work = installer_work(b);
    b->tree = build_text(b, "%s/tree", b->work);
    TRY(package_remove(b->work, b->msg));
    TRY(mkdir(b->work, 0700) == 0 ? status_ok() : build_file_fail(b, b->work));
    TRY(install(b));
    return b->ecosystem == &ecosystem_conda ? build_write(b, installed_lock(b), b->lock)
                                            : status_ok();
}

/* The lock is the builder's, so none is read here. */
static struct status conda_read(struct build *b)
{
    TRY(b->ecosystem->inputs(b));
    b->ecosystem->announce(b, build_text(b, "%s/tree", installer_work(b)));
    return status_ok();
}

static struct status conda_provide(struct build *conda, const char *lock)
{
    char *installed = nullptr;
    conda->lock = lock;
    TRY(quietly(conda_read, conda));
    const bool is_there = status_is_ok(build_read(conda, installed_lock(conda), &installed)) &&
                          strcmp(installed, lock) == 0;
    return conda->project->conda_python == nullptr || is_there
               ? status_ok()
               : tree_make(conda, ecosystem_install);
}

static struct status tree_send(struct build *b)
{
    const struct child_options files = {.fds = {-1, STDOUT_FILENO, STDERR_FILENO}, .count = 3};
    pid_t pid;
    TRY(child_spawn("tar", WORDS("tar", "--create", "--format=gnu", "--file=-", "-C", b->tree, "."),
                    &files, &pid, b->msg));
    TRY(child_wait(pid) == 0 ? status_ok() : status_fail(b->msg, STATUS_FAILED, "tar failed"));
    return b->parts_count > 0 || b->ecosystem->keeps_tree ? status_ok()
                                                          : package_remove(b->work, b->msg);
}

/* This installer may be new, or still have the part that the builder has fetched before. */
static struct status recipes_prepare(struct build *b)
{
    (void)mkdir(b->work, 0700);
    for (size_t i = 0; i < b->parts_count; i++) {
        TRY(package_remove(parts_tree(b, i), b->msg));
    }
    return status_ok();
}

static struct status install(struct installer *n)
{
    struct build *b = &n->build;
    TRY(order_take(n));
    if (order_text(n, "conda_lock") != nullptr) {
        TRY(conda_provide(&n->conda, order_text(n, "conda_lock")));
    }
    n->project.python_version = order_text(n, "python");
    const bool locked = n->project.locked;
    n->project.locked = false; /* The builder has checked the lock, which may be a new one. */
    TRY(quietly(ecosystem_read, b));
    n->project.locked = locked;
    b->lock = order_text(n, "lock");
    TRY(ecosystem_tool_check(b));
    TRY(installer_parts_decode(b, json_object_get(n->order, "parts")));
    if (b->parts_count > 0) {
        b->work = installer_work(b);
        TRY(b->ecosystem->part_make != nullptr ? recipes_prepare(b) : status_ok());
        TRY(parts_make(b));
    } else {
        TRY(tree_make(b, parts_install));
        TRY(tree_send(b));
    }
    return builder_result_set("notes", json_string(b->notes != nullptr ? b->notes : "")) &&
                   builder_result_set("inferior", json_boolean(b->inferior)) &&
                   builder_result_set("image_bytes", json_integer((json_int_t)b->image_bytes)) &&
                   builder_result_set("image_bytes_min",
                                      json_integer((json_int_t)b->image_bytes_min)) &&
                   builder_result_set("unstable", json_boolean(b->unstable)) &&
                   builder_result_set("parts", installer_parts_encode(b)) &&
                   builder_result_set("lock", json_string(b->lock))
               ? status_ok()
               : build_file_fail(b, BUILDER_RESULT_FILE);
}

int installer_main(void)
{
    struct installer n = {.folder = BUILDER_SOURCE,
                          .project = {.arena = {.bytes_max = SIZE_MAX / 2}}};
    n.project.folder = n.folder;
    (void)unlink(BUILDER_RESULT_FILE);
    tool_output_set_verbose(true); /* The builder reads the output, and holds it back. */
    const struct status s = install(&n);
    if (builder_disk_is_short(!status_is_ok(s))) {
        (void)builder_result_set("needs_disk", json_true());
    }
    if (!status_is_ok(s) &&
        !builder_result_set("error",
                            json_sprintf("on node %s: %s", getenv("SKEP_NODE"), n.msg.text))) {
        (void)cli_fail(s, n.msg.text);
    }
    ecosystem_end(&n.build);
    ecosystem_end(&n.conda);
    arena_close(&n.project.arena);
    json_decref(n.order);
    return status_is_ok(s) ? CLI_DONE : CLI_FAILED;
}
