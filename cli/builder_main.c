#include "cli/builder_main.h"

#include "cli/common/builder_disk.h"
#include "cli/common/builder_files.h"
#include "cli/common/builder_preamble.h"
#include "cli/common/workspace_roots.h"
#include "cli/deploy/build_context.h"
#include "cli/deploy/remote_deploy.h"
#include "cli/packages/installer.h"
#include "cli/parse.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/runner/runner_protocol.h"

#include <stdlib.h>

/* Without a home directory, no file of the author can become a setting or a module of a tool. */
static struct status workspace_make(struct cli *cli, json_t *head, struct errmsg *msg)
{
    if (head == nullptr) {
        return status_fail(msg, STATUS_INVALID, "the input does not begin with a line of JSON");
    }
    cli->without_modules = json_is_true(json_object_get(head, "without_modules"));
    cli->above = json_object_get(head, "above");
    build_context_originals_set(json_object_get(head, "originals"));
    build_context_sent_set(json_object_get(head, "paths"));
    const char *own_secrets = json_string_value(json_object_get(head, "own_secrets"));
    if (own_secrets != nullptr) {
        (void)setenv(OWN_SECRETS_VARIABLE, own_secrets, 1);
    }
    const bool has_disk = builder_own() == BUILDER_BUILD;
    AUTO_CLOSE int copy =
        has_disk ? open(BUILDER_ARCHIVE_FILE, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600) : -1;
    if (has_disk && copy < 0) {
        return file_error(msg, "create", BUILDER_ARCHIVE_FILE);
    }
    (void)fcntl(RUNNER_FD, F_SETFD, FD_CLOEXEC);
    (void)setenv("HOME", "/nonexistent", 1);
    (void)setenv("TMPDIR", has_disk ? BUILDER_SCRATCH : "/tmp", 1);
    (void)setenv("XDG_CACHE_HOME", has_disk ? BUILDER_SCRATCH "/cache" : "/tmp/cache", 1);
    char folder[PATH_MAX];
    (void)snprintf(folder, sizeof folder, "%s/source", has_disk ? BUILDER_SCRATCH : "/tmp");
    TRY(workspace_roots_create(cli->above, folder, msg));
    return builder_source_take(stdin, folder, copy, msg);
}

/* Adds the runner's and the preamble's variables to --build-env, which then borrows from `all`. */
static struct status variables_take(struct cli *cli, struct buffer *all)
{
    const json_t *variables = builder_preamble_get("variables");
    const char *given = cli->options.build_env;
    TRY(given != nullptr ? buffer_printf(all, "%s%c", given, OPTION_SEPARATOR) : status_ok());
    for (size_t i = 0;; i++) {
        char name[sizeof BUILDER_OPTION_VARIABLE + 20];
        (void)snprintf(name, sizeof name, BUILDER_OPTION_VARIABLE "%zu", i);
        const char *value = getenv(name);
        if (value == nullptr) {
            break;
        }
        TRY(buffer_printf(all, "%s%c", value, OPTION_SEPARATOR));
        (void)unsetenv(name);
    }
    for (size_t i = 0; i < json_array_size(variables); i++) {
        TRY(buffer_printf(all, "%s%c", json_string_value(json_array_get(variables, i)),
                          OPTION_SEPARATOR));
    }
    if (all->size > 0) {
        all->data[all->size - 1] = '\0';
        cli->options.build_env = (char *)all->data;
    }
    return status_ok();
}

int builder_main(int argc, char **argv)
{
    if (builder_own() != BUILDER_DEPLOY) {
        builder_disk_watch(BUILDER_SCRATCH);
    }
    if (builder_installs(builder_own())) {
        return installer_main();
    }
    /* Without these, a client of release 0.3.0 repeats a run that ends with exit code 2. */
    (void)builder_result_set("reads_preamble", json_true());
    (void)builder_result_set("reads_paths", json_true());
    struct parsed p;
    struct buffer variables = {};
    int code = parse_open(&p, argc, argv);
    if (p.verb != nullptr) { /* The runner has made the first word `deploy`. */
        struct errmsg msg = {.text = ""};
        json_auto_t *head = builder_head_read(stdin);
        struct status s = workspace_make(&p.cli, head, &msg);
        if (builder_disk_is_short(!status_is_ok(s))) {
            builder_rerun_larger();
        }
        s = status_is_ok(s) ? variables_take(&p.cli, &variables) : s;
        code = status_is_ok(s) ? p.verb->run(&p.cli) : cli_fail(s, msg.text);
    }
    parse_close(&p);
    buffer_close(&variables);
    return code;
}
