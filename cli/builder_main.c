#include "cli/builder_main.h"

#include "cli/common/builder_files.h"
#include "cli/common/workspace_roots.h"
#include "cli/packages/installer.h"
#include "cli/parse.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/runner/runner_protocol.h"

#include <stdlib.h>

/* Without a home directory, no file of the author can become a setting or a module of a tool. */
static struct status workspace_make(struct cli *cli, json_t *head, struct errmsg *msg)
{
    if (head == NULL) {
        return status_fail(msg, STATUS_INVALID, "the input does not begin with a line of JSON");
    }
    cli->without_modules = json_is_true(json_object_get(head, "without_modules"));
    cli->above = json_object_get(head, "above");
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

int builder_main(int argc, char **argv)
{
    if (builder_installs(builder_own())) {
        return installer_main();
    }
    struct parsed p;
    int code = parse_open(&p, argc, argv);
    if (p.verb != NULL) { /* The runner has made the first word `deploy`. */
        struct errmsg msg = {.text = ""};
        json_auto_t *head = builder_head_read(stdin);
        const struct status s = workspace_make(&p.cli, head, &msg);
        code = status_is_ok(s) ? p.verb->run(&p.cli) : cli_fail(s, msg.text);
    }
    parse_close(&p);
    return code;
}
