#include "agent/runners/exec/command_setup.h"

#include "agent/runners/exec/copy_target.h"
#include "agent/runners/variables.h"
#include "common/cleanup.h"
#include "common/mem.h"
#include "common/rootfs/accounts.h"
#include "common/runner/step_sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* The variables that the agent extends for a step's packages and GPUs. */
static const struct setup_list {
    const char *name, *fallback;
} lists[] = {
    {"PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
    {"PYTHONPATH", nullptr},
    {"LD_LIBRARY_PATH", nullptr},
};
enum { LISTS = countof(lists) };

/* Puts the command's value into the runner's list. */
static void list_merge(const struct setup_list *l, const char *runners)
{
    const char *mark = runners != nullptr ? strstr(runners, STEP_OWN_LIST) : nullptr;
    if (mark == nullptr) {
        return;
    }
    const char *given = getenv(l->name), *after = mark + strlen(STEP_OWN_LIST);
    const char *own = given != runners ? given : l->fallback;
    int before = (int)(mark - runners);
    if (own == nullptr && before == 0 && after[0] == '\0') {
        (void)unsetenv(l->name);
        return;
    }
    if (own == nullptr || own[0] == '\0') { /* An empty entry would mean the working directory. */
        own = "";
        after += before == 0 && after[0] == ':';
        before -= before > 0;
    }
    const size_t size = strlen(runners) + strlen(own);
    AUTO_FREE char *value = mem_must(mem_alloc(size));
    (void)snprintf(value, size, "%.*s%s%s", before, runners, own, after);
    (void)setenv(l->name, value, 1);
}

static void environment_set(const struct exec_message *m)
{
    const char *runners[LISTS];
    for (size_t i = 0; i < LISTS; i++) {
        runners[i] = getenv(lists[i].name);
    }
    for (size_t i = 0; i < m->env.count; i++) {
        (void)putenv((char *)(uintptr_t)m->env.items[i]);
    }
    for (size_t i = 0; i < LISTS; i++) {
        list_merge(&lists[i], runners[i]);
    }
}

static struct status fail(const char *what, const char *name, struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(errno), "%s %.200s: %s", what, name, strerror(errno));
}

static bool account_become(const struct account *a)
{
    gid_t groups[1 + IMAGE_RUN_LIST_MAX] = {a->gid};
    size_t count = 1;
    for (size_t i = 0; i < a->groups_count; i++) {
        groups[count] = a->groups[i].gid;
        count += groups[count] != a->gid;
    }
    return setgroups(count, groups) == 0 && setresgid(a->gid, a->gid, a->gid) == 0 &&
           setresuid(a->uid, a->uid, a->uid) == 0;
}

static struct status account_prepare(const struct exec_message *m, bool is_step, struct account *a,
                                     struct errmsg *msg)
{
    AUTO_CLOSE int root = open("/", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct status found = accounts_find(root, m->user, a, msg);
    errno = EINVAL;
    TRY(found);
    (void)setenv("HOME", a->home[0] != '\0' ? a->home : a->uid == 0 ? "/root" : "/", 1);
    if (!is_step) {
        return status_ok();
    }
    (void)unsetenv(STEP_VARIABLE);
    (void)unsetenv("SKEP_MEMORY");
    (void)umask(022);
    const struct copy_target owner = {.root = root, .uid = a->uid, .gid = a->gid};
    return copy_target_directory(&owner, m->cwd) ? status_ok() : fail("cannot create", m->cwd, msg);
}

struct status command_setup(const struct exec_message *m, struct errmsg *msg)
{
    const bool is_step = getenv(STEP_VARIABLE) != nullptr;
    const bool has_user = is_step || (m->user != nullptr && m->user[0] != '\0');
    struct account account = {};
    TRY(has_user ? account_prepare(m, is_step, &account, msg) : status_ok());
    environment_set(m);
    TRY(is_step ? variables_load(msg) : status_ok());
    if (m->cwd[0] != '\0' && chdir(m->cwd) != 0) {
        return fail("cannot change to", m->cwd, msg);
    }
    return !has_user || account_become(&account) ? status_ok()
                                                 : fail("cannot become the user", m->user, msg);
}
