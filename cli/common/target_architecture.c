#include "cli/common/target_architecture.h"

#include "common/cleanup.h"
#include "proto/record.h"
#include "scheduler/state/cluster_architecture.h"

#include <fcntl.h>
#include <unistd.h>

enum { TRY_MS = 3000 };

static const struct architecture *ask_within(struct client *client, uint32_t timeout_ms)
{
    struct arena a = {};
    const struct records r = cli_rows(client, "cluster", "", timeout_ms, &a);
    const struct architecture *found = nullptr;
    if (r.rows_count > 0) {
        found = cluster_architecture_named(record_value(r.rows, "architecture"));
    }
    arena_close(&a);
    return found;
}

const struct architecture *target_architecture_ask(struct client *client)
{
    const struct architecture *found = ask_within(client, CLIENT_REQUEST_MS);
    return found != nullptr ? found : architecture_own();
}

const struct architecture *target_architecture_try(struct cli *cli)
{
    const struct architecture *found = nullptr;
    AUTO_CLOSE int errors = fcntl(STDERR_FILENO, F_DUPFD_CLOEXEC, 0);
    AUTO_CLOSE int nothing = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (errors < 0 || dup2(nothing, STDERR_FILENO) < 0) {
        return found;
    }
    int ignored;
    struct client *client = cli_connect(cli, &ignored);
    if (client != nullptr) {
        found = ask_within(client, TRY_MS);
        client_close(client);
    }
    (void)fflush(stderr);
    (void)dup2(errors, STDERR_FILENO);
    return found;
}
