/* A cluster file: a refusal names the file, and what is accepted gives a plan for a new cluster. */
#include "cli/cluster_file/changes.h"
#include "cli/cluster_file/file_hosts.h"
#include "cli/cluster_file/reservation_order.h"
#include "common/check.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct cluster_file f;
    struct file_hosts hosts;
    struct live_entries live = {.caller = nullptr};
    struct cluster_file_changes changes = {.file = &f, .prune = true, .only_plan = true};
    struct errmsg msg = {.text = ""};
    struct status s = cluster_file_parse(&f, "/nonexistent/x.yaml", bytes_of(data, size), &msg);
    s = status_is_ok(s) ? file_hosts_read(&hosts, &f, &msg) : s;
    if (status_is_ok(s)) {
        live_entries_of_new(&live, "alice");
        s = changes_find(&changes, &live, &msg);
        s = status_is_ok(s) ? reservation_order_apply(&changes, &live.entries, &msg) : s;
    }
    CHECK(status_is_ok(s) || strstr(msg.text, "x.yaml:") != nullptr);
    entries_close(&live.entries);
    cluster_file_close(&f);
    return 0;
}
