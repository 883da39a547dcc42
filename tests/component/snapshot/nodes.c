#include "tests/component/snapshot/nodes.h"

#include "agent/snapshot/format/runsc_image.h"
#include "common/seal/seal.h"
#include "tests/unit/snapshot/sample.h"

#include <sys/mman.h>

static void on_deadline(uv_timer_t *timer)
{
    struct nodes *n = timer->data;
    n->late = true;
}

void nodes_deadline_start(struct nodes *n)
{
    (void)uv_timer_start(&n->deadline, on_deadline, NODES_WAIT_MS, 0);
}

void nodes_open(struct nodes *n)
{
    *n = (struct nodes){.spec = {.name = "f", .snapshot = "memory", .image = ""}};
    n->start = (struct start){.revision = {{7}}, .spec = &n->spec};
    assert_int_equal(uv_loop_init(&n->loop), 0);
    assert_int_equal(uv_timer_init(&n->loop, &n->deadline), 0);
    n->deadline.data = n;
    folder_open(&n->folder);
    folder_put(&n->folder, "runners");
    text_put(&n->folder, "runners/skep_runner.py", "a runner");
    folder_put(&n->folder, "runners/clients");
    folder_put(&n->folder, "runners/clients/skep");
    folder_put(&n->folder, "runners/clients/skep/_caller");
    folder_put(&n->folder, "runners/clients/skep/_runner");
    text_put(&n->folder, "runners/clients/skep/__init__.py", "its package");
    text_put(&n->folder, "runners/clients/skep/_runner/base.py", "a module");
    text_put(&n->folder, "runners/skep-restore", "a restorer");
    text_put(&n->folder, "runners/skep-server-runner", "for web functions");
    text_put(&n->folder, "runners/skep_node_random.cjs", "for web functions");
    (void)folder_path(&n->folder, "runners", n->runners);
    folder_put(&n->folder, "root");
    folder_put(&n->folder, "root/usr");
    folder_put(&n->folder, "root/usr/lib");
    text_put(&n->folder, NODES_LIBRARY, "a library");
    (void)folder_path(&n->folder, "root", n->root);
}

void nodes_close(struct nodes *n)
{
    uv_close((uv_handle_t *)&n->deadline, nullptr);
    assert_int_equal(uv_run(&n->loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&n->loop), 0);
    folder_close(&n->folder);
}

static void ignore(void *, const struct digest *)
{
}

static bool identity_of(void *data, const struct start *, char out[SNAPSHOT_IDENTITY_BYTES])
{
    const struct nodes *all = data;
    return all->identity != nullptr &&
           snprintf(out, SNAPSHOT_IDENTITY_BYTES, "%s", all->identity) > 0;
}

static void node_begin(struct node *n, unsigned secret)
{
    struct nodes *all = n->all;
    uint8_t key[SEAL_KEY_BYTES] = {(uint8_t)secret};
    char id[SNAPSHOT_SECRET_ID_BYTES];
    struct agent_secret of_cluster = {.id = id, .key = bytes_of(key, sizeof key)};
    const struct agent_secrets secrets = {.secrets = &of_cluster, .secrets_count = secret > 0};
    struct errmsg msg = {""};
    (void)snprintf(id, sizeof id, "cluster-%u", secret);
    const struct snapshots_config config = {
        .loop = &all->loop,
        .data = n->data,
        .node = "node",
        .runners = all->runners,
        .root = all->root,
        .gone_data = all,
        .gone = ignore,
        .identity = identity_of,
        .disk_bytes_max = (uint64_t)64 * KIT_MIB,
        .memory_bytes_max = all->memory_max != 0 ? all->memory_max : (uint64_t)64 * KIT_MIB};
    assert_true(status_is_ok(snapshots_open(&n->snapshots, &config, &msg)));
    snapshots_secrets(n->snapshots, &secrets);
    assert_non_null(snapshots_store(n->snapshots));
    assert_int_equal(key[0], 0); /* wiped */
    key[0] = (uint8_t)secret;
    snapshots_secrets(n->snapshots, &secrets); /* as after each connection */
    assert_int_equal(key[0], 0);
}

void node_open(struct nodes *all, struct node *n, const char *name, unsigned secret)
{
    *n = (struct node){.all = all};
    folder_put(&all->folder, name);
    (void)folder_path(&all->folder, name, n->data);
    node_begin(n, secret);
}

void node_close(struct node *n)
{
    snapshots_close(n->snapshots);
    n->snapshots = nullptr;
}

void node_restart(struct node *n, unsigned secret)
{
    node_close(n);
    assert_int_equal(uv_run(&n->all->loop, UV_RUN_DEFAULT), 0);
    node_begin(n, secret);
}

static bool is_stored(struct node *n)
{
    const struct snapshot_inventory *i = snapshots_inventory(n->snapshots, true);
    bool all = i->snapshots_count > 0;
    for (size_t k = 0; k < i->snapshots_count; k++) {
        all = all && i->snapshots[k].stored_bytes > 0;
    }
    return all;
}

/* A state that nodes accept; what it is of has nothing to do with the memory. */
static int state_sample(bool runsc)
{
    int fd = memfd_create("state", MFD_CLOEXEC);
    if (runsc) {
        assert_true(write(fd, RUNSC_IMAGE_STATE, strlen(RUNSC_IMAGE_STATE)) > 0);
        return fd;
    }
    struct buffer state = sample_state();
    assert_int_equal(write(fd, state.data, state.size), state.size);
    buffer_close(&state);
    return fd;
}

void node_put(struct node *n, int memory_fd)
{
    struct errmsg msg = {""};
    struct cell_restore files = {.state_fd = state_sample(n->all->runsc),
                                 .memory_fd = fcntl(memory_fd, F_DUPFD_CLOEXEC, 0)};
    assert_true(status_is_ok(snapshots_put(n->snapshots, &n->all->start, "", &files, &msg)));
}

void node_make(struct node *n, int memory_fd)
{
    assert_true(status_is_ok(snapshots_making(n->snapshots, &n->all->start, "")));
    node_put(n, memory_fd);
    NODES_UNTIL(n->all, is_stored(n));
}

static void on_opened(void *data)
{
    bool *opened = data;
    *opened = true;
}

void node_expect(struct node *n, int memory_fd, const char *why)
{
    bool opened = false;
    struct snapshot_wait wait = {.done = on_opened, .data = &opened};
    struct cell_restore files = {-1, -1};
    char text[SNAPSHOT_TEXT_BYTES] = "";
    const struct digest *revision = &n->all->start.revision;
    enum snapshot_answer answer = snapshots_get(n->snapshots, revision, &wait, &files, text);
    if (answer == SNAPSHOT_ANSWER_WAIT) {
        NODES_UNTIL(n->all, opened);
        answer = snapshots_get(n->snapshots, revision, &wait, &files, text);
    }
    assert_string_equal(text, why);
    assert_int_equal(answer, memory_fd >= 0 ? SNAPSHOT_ANSWER_USE : SNAPSHOT_ANSWER_COLD);
    if (memory_fd >= 0) {
        assert_true(kit_same(files.memory_fd, memory_fd));
        (void)close(files.state_fd);
        (void)close(files.memory_fd);
    }
}
