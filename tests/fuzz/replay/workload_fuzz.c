/* Workload files and traces: an error is one line that names the file, and an accepted workload is
 * within its limits. A form feed separates the files of one input. */
#include "proto/nested.h"
#include "simulations/replay/workload.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct status files_read(struct workload *w, struct bytes rest, struct errmsg *msg)
{
    while (rest.size > 0) {
        const uint8_t *feed = memchr(rest.data, '\f', rest.size);
        size_t size = feed == nullptr ? rest.size : (size_t)(feed - rest.data);
        TRY(workload_read(w, "input", bytes_of(rest.data, size), msg));
        size += feed != nullptr;
        rest = bytes_of(rest.data + size, rest.size - size);
    }
    return workload_complete(w, "input", msg);
}

static void function_check(const struct workload *w, const struct workload_function *f)
{
    CHECK(workload_function_find(w, f->name.text) == f);
    CHECK(f->keys.slots >= 1 && f->keys.period > 0 && f->keys.on > 0);
    CHECK(f->callees_count <= WORKLOAD_CALLEES_MAX && f->depth <= NESTED_DEPTH_MAX);
    for (size_t i = 0; i < f->callees_count; i++) {
        CHECK(f->callees[i]->depth < f->depth);
    }
    for (size_t i = 0; i < f->traced_count; i++) {
        CHECK(f->traced[i].at_s >= (i == 0 ? 0 : f->traced[i - 1].at_s));
        CHECK(f->traced[i].at_s <= WORKLOAD_SECONDS_MAX && f->traced[i].length_s >= 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct workload w = {};
    struct errmsg msg = {""};
    if (status_is_ok(files_read(&w, bytes_of(data, size), &msg))) {
        CHECK(w.seconds >= 1 && w.seconds <= WORKLOAD_SECONDS_MAX);
        CHECK(w.nodes_count + w.pools_count >= 1 && w.nodes_count <= WORKLOAD_NODES_MAX);
        CHECK(w.pools_count <= WORKLOAD_POOLS_MAX);
        CHECK(w.functions_count >= 1 && w.functions_count <= WORKLOAD_FUNCTIONS_MAX);
        for (size_t i = 0; i < w.functions_count; i++) {
            function_check(&w, w.functions[i]);
        }
    } else {
        CHECK(strncmp(msg.text, "input:", strlen("input:")) == 0);
        CHECK(strpbrk(msg.text, "\n\r\x1b") == nullptr);
    }
    workload_close(&w);
    return 0;
}
