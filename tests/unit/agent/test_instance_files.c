#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/cell.h"
#include "agent/instance/instance_files.h"
#include "common/function/image_ref.h"
#include "common/function/manifest_limits.h"
#include "common/function/package.h"
#include "common/mem.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char folder[64];
static int spec_fd = -1; /* what write_files has made */

static int setup(void **)
{
    (void)snprintf(folder, sizeof folder, "/tmp/skep-files-XXXXXX");
    return mkdtemp(folder) == nullptr;
}

static void spec_close(void)
{
    if (spec_fd >= 0) {
        assert_int_equal(close(spec_fd), 0);
        spec_fd = -1;
    }
}

static int teardown(void **)
{
    spec_close();
    return !status_is_ok(package_remove(folder, nullptr));
}

static struct function_spec spec_of(const char *runtime, const char *handler)
{
    return (struct function_spec){
        .name = "thumb",
        .runtime = runtime,
        .handler = handler,
        .cpu_millis = 500,
        .memory_bytes = 64 << 20,
        .concurrency = 4,
        .timeout_ms = 9000,
    };
}

static const struct instance_place place = {.code = "/data/code/abc",
                                            .runners = "/opt/runners",
                                            .root = nullptr,
                                            .node = "n1",
                                            .cgroup = "skep/n1/i"};

/* Of the image, where a test has one. */
static struct text *image_env;
static size_t image_env_count;

static struct status write_files(struct function_spec *spec, struct errmsg *msg)
{
    const struct start s = {.instance = {7 << 16, 9},
                            .spec = spec,
                            .image_env = image_env,
                            .image_env_count = image_env_count};
    struct instance_meta meta;
    instance_meta_of(&s, place.cgroup, &meta);
    meta.uid = 2000000007;
    spec_close();
    return instance_files_write(folder, &s, &place, &meta, &spec_fd, msg);
}

static void read_spec(struct cell_spec *out)
{
    static char text[CELL_SPEC_BYTES_MAX];
    struct errmsg msg = {};
    ssize_t n = pread(spec_fd, text, sizeof text, 0);
    assert_true(n > 0);
    struct status s = cell_spec_decode(bytes_of(text, (size_t)n), out, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
}

static bool has_env(const struct cell_spec *s, const char *text)
{
    for (size_t i = 0; i < s->env_count; i++) {
        if (strcmp(s->env[i], text) == 0) {
            return true;
        }
    }
    return false;
}

static void a_function_becomes_a_cell(void **)
{
    struct function_spec spec = spec_of("python", "thumb.py:resize");
    struct pair env[] = {{.key = "COLOUR", .value = "red"}, {.key = "HOME", .value = "/app"}};
    spec.env = env;
    spec.env_count = 2;
    assert_true(status_is_ok(write_files(&spec, nullptr)));
    struct cell_spec cell;
    read_spec(&cell);
    assert_string_equal(cell.hostname, "n1");
    assert_string_equal(cell.mounts[0].source, "/data/code/abc");
    assert_string_equal(cell.mounts[0].target, "/app");
    assert_string_equal(cell.args[cell.args_count - 1], "thumb.py:resize");
    assert_int_equal(cell.memory_bytes, 64 << 20);
    assert_int_equal(cell.pids_max, MANIFEST_PROCESSES_DEFAULT + 4); /* with the runner's threads */
    assert_true(has_env(&cell, "COLOUR=red"));
    assert_true(has_env(&cell, "HOME=/app"));
    assert_false(has_env(&cell, "HOME=/tmp"));
    assert_true(has_env(&cell, "SKEP_CONCURRENCY=4"));
    assert_true(has_env(&cell, "SKEP_FUNCTION=thumb"));
    assert_true(has_env(&cell, "LANG=C.UTF-8"));
    cell_spec_close(&cell);
}

/* Below the function's and ours, above what every cell has. */
static void variables_of_an_image_have_their_place(void **)
{
    static char long_text[IMAGE_TEXT_BYTES_MAX + 1];
    memset(long_text, 'a', sizeof long_text - 1);
    long_text[1] = '=';
    struct text texts[] = {{"COLOUR=blue"}, {"PATH=/opt/bin:/bin"}, {"HOME=/root"}, {"EMPTY="},
                           {"SKEP_NODE=x"}, {"no equals sign"},     {"=x"},         {long_text}};
    struct function_spec spec = spec_of("python", "thumb.py:resize");
    struct pair env[] = {{.key = "COLOUR", .value = "red"}};
    spec.env = env;
    spec.env_count = 1;
    image_env = texts;
    image_env_count = countof(texts);
    struct status s = write_files(&spec, nullptr);
    image_env = nullptr;
    image_env_count = 0;
    assert_true(status_is_ok(s));
    struct cell_spec cell;
    read_spec(&cell);
    static const char *const there[] = {
        "COLOUR=red",       "PATH=/opt/bin:/bin", "HOME=/tmp",
        "EMPTY=",           "SKEP_NODE=n1",       "SKEP_MEMORY=67108864",
        "HF_HUB_OFFLINE=1", "LANG=C.UTF-8",       "NODE_OPTIONS=--max-old-space-size=48",
        long_text};
    for (size_t i = 0; i < countof(there); i++) {
        assert_true(has_env(&cell, there[i]));
    }
    /* With SKEP_FUNCTION, _INSTANCE, _REVISION and _CONCURRENCY. */
    assert_int_equal(cell.env_count, countof(there) + 4);
    cell_spec_close(&cell);
}

static void variables_of_an_image_beyond_their_total_are_refused(void **)
{
    enum { MOST = CELL_SPEC_BYTES_MAX / 2 / IMAGE_TEXT_BYTES_MAX };
    static char long_texts[MOST + 1][IMAGE_TEXT_BYTES_MAX + 1];
    struct text texts[MOST + 1];
    for (unsigned i = 0; i <= MOST; i++) {
        (void)snprintf(long_texts[i], sizeof long_texts[i], "V%02u=%0*d", i,
                       IMAGE_TEXT_BYTES_MAX - 4, 0);
        texts[i].text = long_texts[i];
    }
    struct function_spec spec = spec_of("python", "thumb.py:resize");
    image_env = texts;
    image_env_count = MOST + 1;
    assert_int_equal(write_files(&spec, nullptr).code, STATUS_LIMIT);
    image_env_count = MOST;
    assert_true(status_is_ok(write_files(&spec, nullptr)));
    image_env = nullptr;
    image_env_count = 0;
}

static void layers_of_a_kind_form_a_stack(void **)
{
    const struct pair layers[] = {{.key = "python.c", .value = "/c"},
                                  {.key = "python.b", .value = "/c"},
                                  {.key = "python", .value = "/a"},
                                  {.key = "models", .value = "/m"},
                                  {.key = "files.w", .value = "/w"}};
    struct function_spec spec = spec_of("python", "thumb.py:resize");
    struct pair env = {.key = "HF_HUB_OFFLINE", .value = "0"};
    struct text of_image = {"HF_HUB_CACHE=/root"};
    spec.env = &env;
    spec.env_count = 1;
    const struct start s = {
        .instance = {7 << 16, 9}, .spec = &spec, .image_env = &of_image, .image_env_count = 1};
    struct instance_place with = place;
    with.layers = layers;
    with.layers_count = countof(layers);
    struct instance_meta meta;
    instance_meta_of(&s, "", &meta);
    assert_true(status_is_ok(instance_files_write(folder, &s, &with, &meta, &spec_fd, nullptr)));
    struct cell_spec cell;
    read_spec(&cell);
    assert_int_equal(cell.mounts_count, 4);
    assert_string_equal(cell.mounts[2].target, "/opt/models");
    assert_string_equal(cell.mounts[3].source, "/c");
    assert_int_equal(cell.layers_count, 2);
    assert_string_equal(cell.layers[0].target, "/app");
    assert_string_equal(cell.layers[1].source, "/a");
    assert_true(has_env(&cell, "HF_HUB_CACHE=/tmp/huggingface-hub"));
    assert_string_equal(cell.args[2], "/tmp/huggingface-hub");
    assert_false(has_env(&cell, "HF_HUB_OFFLINE=1"));
    cell_spec_close(&cell);
}

/* The folder is on a disk. */
static void only_the_facts_are_in_the_folder(void **)
{
    char text[4096] = "";
    char path[128];
    struct function_spec spec = spec_of("python", "thumb.py:resize");
    struct pair env[] = {{.key = "PASSWORD", .value = "hunter2"}};
    spec.env = env;
    spec.env_count = 1;
    assert_true(status_is_ok(write_files(&spec, nullptr)));
    DIR *dir = opendir(folder);
    for (const struct dirent *e = readdir(dir); e != nullptr; e = readdir(dir)) {
        assert_true(e->d_name[0] == '.' || strcmp(e->d_name, "meta.json") == 0);
    }
    assert_int_equal(closedir(dir), 0);
    (void)snprintf(path, sizeof path, "%s/meta.json", folder);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    assert_true(read(fd, text, sizeof text - 1) > 0);
    assert_int_equal(close(fd), 0);
    assert_null(strstr(text, "hunter2"));
}

static void the_seal_of_the_log_is_in_the_specification(void **)
{
    const struct logring_seal seal = {.key = "key", .note = "note"};
    char text[LOGRING_SEAL_TEXT_BYTES];
    struct function_spec spec = spec_of("c", "thumb");
    struct instance_place sealed = place;
    sealed.log_seal = &seal;
    const struct start s = {.instance = {7 << 16, 9}, .spec = &spec};
    struct instance_meta meta;
    struct cell_spec cell;
    instance_meta_of(&s, place.cgroup, &meta);
    assert_true(status_is_ok(instance_files_write(folder, &s, &sealed, &meta, &spec_fd, nullptr)));
    read_spec(&cell);
    logring_seal_format(&seal, text);
    assert_string_equal(cell.log_seal, text);
    cell_spec_close(&cell);
}

/* A cell runs our restorer; runsc compares what it restores with what was frozen. */
static void a_restored_sandbox_names_its_program(void **)
{
    struct function_spec spec = spec_of("python", "thumb.py:resize");
    const struct start s = {.instance = {7 << 16, 9}, .spec = &spec};
    struct instance_meta meta;
    instance_meta_of(&s, place.cgroup, &meta);
    for (int gvisor = 0; gvisor < 2; gvisor++) {
        struct instance_place restored = place;
        struct cell_spec cell;
        restored.restore = true;
        restored.runsc = gvisor != 0 ? "/usr/bin/runsc" : nullptr;
        spec_close();
        assert_true(
            status_is_ok(instance_files_write(folder, &s, &restored, &meta, &spec_fd, nullptr)));
        read_spec(&cell);
        assert_string_equal(cell.args[cell.args_count - 1],
                            gvisor != 0 ? "thumb.py:resize" : "/opt/skep/skep-restore");
        cell_spec_close(&cell);
    }
}

static void a_server_without_a_program_is_the_entry_point_of_its_image(void **)
{
    struct function_spec spec = spec_of("server", "");
    struct text own = {.text = "./own"}, entrypoint = {.text = "httpd"};
    const struct start s = {.instance = {7 << 16, 9},
                            .spec = &spec,
                            .image_workdir = "/srv",
                            .image_entrypoint = &entrypoint,
                            .image_entrypoint_count = 1};
    struct instance_meta meta;
    instance_meta_of(&s, place.cgroup, &meta);
    for (spec.server = &own; spec.server_count < 2; spec.server_count++) {
        struct cell_spec cell;
        spec_close();
        assert_true(
            status_is_ok(instance_files_write(folder, &s, &place, &meta, &spec_fd, nullptr)));
        read_spec(&cell);
        assert_int_equal(cell.args_count, 3);
        assert_string_equal(cell.args[0], "/opt/skep/skep-server-runner");
        assert_string_equal(cell.args[1], spec.server_count == 0 ? "/srv" : "/app");
        assert_string_equal(cell.args[2], spec.server_count == 0 ? "httpd" : "./own");
        cell_spec_close(&cell);
    }
}

static void a_python_web_function_is_told_its_idle_limit(void **)
{
    struct function_spec spec = spec_of("python", "app.py:app");
    spec.web = true;
    spec.web_idle_ms = 6000;
    assert_true(status_is_ok(write_files(&spec, nullptr)));
    struct cell_spec cell;
    read_spec(&cell);
    assert_true(has_env(&cell, "SKEP_WEB_IDLE_MS=6000"));
    cell_spec_close(&cell);
}

static void a_command_keeps_its_words(void **)
{
    struct function_spec spec = spec_of("command", "");
    struct text words[] = {{.text = "./thumb"}, {.text = "-"}};
    spec.command = words;
    spec.command_count = 2;
    spec.stop_grace_ms = 9000;
    assert_true(status_is_ok(write_files(&spec, nullptr)));
    struct cell_spec cell;
    read_spec(&cell);
    assert_true(has_env(&cell, "SKEP_STOP_GRACE_MS=9000"));
    assert_int_equal(cell.stop_ms, 10000);
    assert_string_equal(cell.args[cell.args_count - 2], "./thumb");
    assert_string_equal(cell.args[cell.args_count - 1], "-");
    cell_spec_close(&cell);
}

static void a_handler_outside_the_code_is_refused(void **)
{
    struct errmsg msg = {};
    struct function_spec spec = spec_of("c", "../../bin/sh");
    assert_int_equal(write_files(&spec, &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "handler"));
}

static void a_command_of_too_many_words_is_refused(void **)
{
    struct function_spec spec = spec_of("command", "");
    struct text words[200];
    for (size_t i = 0; i < 200; i++) {
        words[i].text = "x";
    }
    spec.command = words;
    spec.command_count = 200;
    assert_int_equal(write_files(&spec, nullptr).code, STATUS_LIMIT);
}

static void meta_reads_back(void **)
{
    struct function_spec spec = spec_of("c", "thumb");
    assert_true(status_is_ok(write_files(&spec, nullptr)));
    struct instance_meta m;
    assert_true(status_is_ok(instance_meta_read(folder, &m, nullptr)));
    assert_int_equal(m.instance.low, 9);
    assert_string_equal(m.function.text, "thumb");
    assert_int_equal(m.concurrency, 4);
    assert_int_equal(m.cpu_millis, 500);
    assert_int_equal(m.memory_bytes, 64 << 20);
    assert_int_equal(m.timeout_ms, 9000);
    assert_string_equal(m.cgroup, "skep/n1/i");
    assert_int_equal(m.uid, 2000000007);
}

static void expect_corrupt(const char *text)
{
    struct instance_meta m;
    struct errmsg msg = {};
    assert_int_equal(instance_meta_decode(bytes_of(text, strlen(text)), &m, &msg).code,
                     STATUS_CORRUPT);
    assert_non_null(strstr(msg.text, "meta.json"));
}

#define META(concurrency, extra)                                                                   \
    "{\"instance\":\"i-00000000010000000000000001\",\"revision\":"                                 \
    "\"0000000000000000000000000000000000000000000000000000000000000000\",\"function\":\"f\","     \
    "\"concurrency\":" concurrency                                                                 \
    ",\"cpu_millis\":1,\"memory_bytes\":1,\"timeout_ms\":1,\"cgroup\":\"\"" extra "}"

static void meta_that_is_none_is_refused(void **)
{
    struct instance_meta m;
    const char *good = META("1", "");
    assert_true(status_is_ok(instance_meta_decode(bytes_of(good, strlen(good)), &m, nullptr)));
    assert_int_equal(m.uid, 0); /* of an agent of before */
    expect_corrupt("");
    expect_corrupt("{}");
    expect_corrupt("[1]");
    expect_corrupt(META("0", ""));
    expect_corrupt(META("1025", ""));
    expect_corrupt(META("\"1\"", ""));
    expect_corrupt(META("1", ",\"more\":1"));
    expect_corrupt(META("1", ",\"uid\":-1"));
    expect_corrupt(META("1", ",\"uid\":4294967296"));
    expect_corrupt(META("1", ",\"gpus\":1"));
    expect_corrupt(META("1", ",\"gpus\":[1]"));
    good = META("1", ",\"gpus\":[\"GPU-1\",\"GPU-2\"]");
    assert_true(status_is_ok(instance_meta_decode(bytes_of(good, strlen(good)), &m, nullptr)));
    assert_int_equal(m.gpus_count, 2);
    assert_string_equal(m.gpus[1], "GPU-2");
    assert_int_equal(m.gpu_share_millis, 0);
    expect_corrupt(META("1", ",\"gpu_share_millis\":1000"));
    expect_corrupt(META("1", ",\"gpu_share_millis\":-1"));
    struct buffer json = {};
    m.gpu_share_millis = 999;
    assert_true(status_is_ok(instance_meta_encode(&m, &json)));
    m.gpu_share_millis = 0;
    assert_true(status_is_ok(instance_meta_decode(bytes_of(json.data, json.size), &m, nullptr)));
    assert_int_equal(m.gpu_share_millis, 999);
    buffer_close(&json);
}

#define ONE_LAYER "\"npm\":\"1111111111111111111111111111111111111111111111111111111111111111\""

static void meta_reads_a_single_layer_without_a_list(void **)
{
    struct instance_meta m, back;
    struct buffer json = {};
    const char *old = META("1", "," ONE_LAYER);
    assert_true(status_is_ok(instance_meta_decode(bytes_of(old, strlen(old)), &m, nullptr)));
    assert_int_equal(m.layers_count, 1);
    for (; m.layers_count < LAYERS_MAX; m.layers_count++) {
        m.layer_kinds[m.layers_count] = LAYER_FILES;
        m.layers[m.layers_count].v[0] = (uint8_t)m.layers_count;
    }
    assert_true(status_is_ok(instance_meta_encode(&m, &json)));
    assert_non_null(memmem(json.data, json.size, "\"npm\":[", strlen("\"npm\":[")));
    assert_true(status_is_ok(instance_meta_decode(bytes_of(json.data, json.size), &back, nullptr)));
    assert_memory_equal(back.layers, m.layers, sizeof m.layers);
    json.size--;
    assert_true(status_is_ok(buffer_printf(&json, ",\"conda\":\"%064d\"}", 1)));
    assert_int_equal(instance_meta_decode(bytes_of(json.data, json.size), &back, nullptr).code,
                     STATUS_CORRUPT);
    expect_corrupt(META("1", ",\"python\":[1]"));
    buffer_close(&json);
}

static void meta_has_a_limit(void **)
{
    char *big = malloc(INSTANCE_META_BYTES_MAX + 2);
    memset(big, ' ', INSTANCE_META_BYTES_MAX + 1);
    big[INSTANCE_META_BYTES_MAX + 1] = '\0';
    expect_corrupt(big);
    free(big);
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(a_function_becomes_a_cell),
        T(variables_of_an_image_have_their_place),
        T(variables_of_an_image_beyond_their_total_are_refused),
        T(only_the_facts_are_in_the_folder),
        T(the_seal_of_the_log_is_in_the_specification),
        T(a_restored_sandbox_names_its_program),
        T(a_python_web_function_is_told_its_idle_limit),
        T(a_command_keeps_its_words),
        T(a_server_without_a_program_is_the_entry_point_of_its_image),
        T(a_handler_outside_the_code_is_refused),
        T(a_command_of_too_many_words_is_refused),
        T(meta_reads_back),
        T(meta_that_is_none_is_refused),
        T(meta_reads_a_single_layer_without_a_list),
        T(layers_of_a_kind_form_a_stack),
        T(meta_has_a_limit),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
