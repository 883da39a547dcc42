/* What an agent knows of runsc while runsc is replaced. In place of skep-gvisor a script answers
 * that runsc is of the version that its file holds. */
#include "agent/instance/gvisor_probe.h"
#include "tests/unit/config/folder.h"

#include <poll.h>

enum { WAIT_MS = 30 * 1000 };

static const char script[] = "#!/bin/sh\n"
                             "read -r version < \"$3\"\n"
                             "[ -e \"$3.fails\" ] && echo no space && exit\n"
                             "echo \"ok ptrace $version\"\n";

struct world {
    struct folder f;
    uv_loop_t loop;
    struct gvisor *gvisor;
    struct agent_config config;
    char data[PATH_BYTES], runsc[PATH_BYTES], program[PATH_BYTES];
    bool closed;
};

static void world_open(struct world *w)
{
    memset(w, 0, sizeof *w);
    folder_open(&w->f);
    assert_int_equal(uv_loop_init(&w->loop), 0);
    file_put(&w->f, "skep-gvisor", script, strlen(script), 0755);
    w->config.data = (char *)(uintptr_t)folder_path(&w->f, ".", w->data);
    w->config.gvisor_program = (char *)(uintptr_t)folder_path(&w->f, "runsc", w->runsc);
    (void)folder_path(&w->f, "skep-gvisor", w->program);
    assert_true(status_is_ok(gvisor_open(&w->gvisor, &w->loop, &w->config, w->program, "/")));
}

static void on_closed(void *data)
{
    struct world *w = data;
    w->closed = true;
}

static void world_close(struct world *w)
{
    gvisor_close(w->gvisor, on_closed, w);
    (void)uv_run(&w->loop, UV_RUN_DEFAULT);
    assert_true(w->closed);
    assert_int_equal(uv_loop_close(&w->loop), 0);
    folder_close(&w->f);
}

/* As a package does it: the old file is whole until the new one is. */
static void runsc_install(const struct world *w, const char *version)
{
    char path[PATH_BYTES];
    file_put(&w->f, "runsc.new", version, strlen(version), 0755);
    assert_int_equal(rename(folder_path(&w->f, "runsc.new", path), w->runsc), 0);
}

static void expect_sandbox(struct world *w, const char *sandbox)
{
    for (int ms = 0; strcmp(gvisor_sandbox(w->gvisor), sandbox) != 0; ms++) {
        assert_true(ms < WAIT_MS);
        gvisor_look(w->gvisor);
        (void)uv_run(&w->loop, UV_RUN_NOWAIT);
        (void)poll(nullptr, 0, 1);
    }
    assert_string_equal(gvisor_why(w->gvisor), "");
}

static void another_runsc_is_probed_again(void **)
{
    static struct world w;
    if (geteuid() != 0) {
        skip();
    }
    world_open(&w);
    assert_non_null(strstr(gvisor_why(w.gvisor), "No such file"));
    runsc_install(&w, "1.0\n");
    expect_sandbox(&w, "gVisor ptrace, runsc 1.0");
    runsc_install(&w, "1.1\n");
    expect_sandbox(&w, "gVisor ptrace, runsc 1.1");
    assert_string_equal(gvisor_platform(w.gvisor), "ptrace");
    world_close(&w);
}

static void a_failed_probe_is_repeated(void **)
{
    static struct world w;
    char path[PATH_BYTES];
    if (geteuid() != 0) {
        skip();
    }
    world_open(&w);
    text_put(&w.f, "runsc.fails", "");
    runsc_install(&w, "1.0\n");
    gvisor_look(w.gvisor);
    (void)uv_run(&w.loop, UV_RUN_DEFAULT);
    assert_int_equal(unlink(folder_path(&w.f, "runsc.fails", path)), 0);
    gvisor_retry(w.gvisor);
    assert_string_equal(gvisor_why(w.gvisor), "space");
    expect_sandbox(&w, "gVisor ptrace, runsc 1.0");
    world_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(another_runsc_is_probed_again),
                                       cmocka_unit_test(a_failed_probe_is_repeated)};
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
