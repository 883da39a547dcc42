#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/image/oci.h"

#include <stdio.h>
#include <string.h>

#define HEX "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
#define BLOB(type, size)                                                                           \
    "{\"mediaType\": \"application/vnd.oci.image." type "\", \"digest\": \"sha256:" HEX            \
    "\", \"size\": " #size

/* An entry of an index, whose digest begins with that digit. */
#define ENTRY(digit, type, more)                                                                   \
    "{\"mediaType\": \"application/vnd.oci.image." type "\", \"digest\": \"sha256:" digit          \
    "0112233445566778899aabbccddeeff00112233445566778899aabbccddeeff\", \"size\": 1" more "}"
#define PLATFORM(architecture, variant)                                                            \
    ", \"platform\": {\"os\": \"linux\", \"architecture\": \"" architecture                        \
    "\", \"variant\": \"" variant "\"}"
#define TAG(tag) ", \"annotations\": {\"org.opencontainers.image.ref.name\": \"" tag "\"}"

static struct bytes text(const char *t)
{
    return bytes_of(t, strlen(t));
}

static void says(const struct errmsg *msg, const char *wanted)
{
    if (strstr(msg->text, wanted) == nullptr) {
        fail_msg("\"%s\" does not hold \"%s\"", msg->text, wanted);
    }
}

/* What an index of those entries leaves for us; the first bytes of each digest tell them apart. */
static struct oci_index index_of(struct arena *a, const char *entries)
{
    struct buffer json = {};
    struct oci_index index;
    struct errmsg msg;
    assert_int_equal(buffer_printf(&json, "{\"manifests\": [%s]}", entries).code, STATUS_OK);
    if (!status_is_ok(oci_index_decode(bytes_of(json.data, json.size), &ARCHITECTURE_X86_64, a,
                                       &index, &msg))) {
        fail_msg("%s", msg.text);
    }
    buffer_close(&json);
    return index;
}

static void the_image_for_this_platform_is_taken(void **)
{
    struct arena a = {};
    struct oci_index i =
        index_of(&a, ENTRY("1", "manifest.v1+json", PLATFORM("arm64", "v8")) "," ENTRY(
                         "2", "index.v1+json",
                         PLATFORM("amd64", "")) "," ENTRY("3", "manifest.v1+json", ""));
    assert_int_equal(i.count, 1);
    assert_true(i.targets[0].is_index);
    assert_int_equal(i.targets[0].blob.digest.v[0], 0x20);
    arena_close(&a);
}

static void entries_without_a_platform_are_all_taken(void **)
{
    struct arena a = {};
    struct oci_index i = index_of(
        &a, ENTRY("1", "manifest.v1+json", "") "," ENTRY("2", "manifest.v1+json", TAG("b")));
    assert_int_equal(i.count, 2);
    assert_false(i.targets[0].is_index);
    assert_string_equal(i.targets[0].name, "");
    assert_string_equal(i.targets[1].name, "b");
    arena_close(&a);
}

static void two_tags_of_an_image_are_one(void **)
{
    struct arena a = {};
    struct oci_index i = index_of(&a, ENTRY("1", "manifest.v1+json", TAG("1")) "," ENTRY(
                                          "1", "manifest.v1+json", TAG("latest")));
    assert_int_equal(i.count, 1);
    arena_close(&a);
}

static void the_variant_for_most_processors_is_taken(void **)
{
    struct arena a = {};
    struct oci_index i = index_of(
        &a, ENTRY("3", "manifest.v1+json", PLATFORM("amd64", "v3")) "," ENTRY(
                "1", "manifest.v1+json", PLATFORM("amd64", "")) "," ENTRY("2", "manifest.v1+json",
                                                                          PLATFORM("amd64", "v2")));
    assert_int_equal(i.count, 1);
    assert_int_equal(i.targets[0].blob.digest.v[0], 0x10);
    arena_close(&a);
}

static void an_index_of_others_or_of_nothing_is_refused(void **)
{
    struct arena a = {};
    struct oci_index i;
    struct errmsg msg;
    const char *arm =
        "{\"manifests\": [" ENTRY("1", "manifest.v1+json", PLATFORM("arm64", "v8")) "]}";
    assert_int_equal(oci_index_decode(text(arm), &ARCHITECTURE_X86_64, &a, &i, &msg).code,
                     STATUS_UNSUPPORTED);
    says(&msg, "no image for linux/amd64, but for \"arm64\"");
    static const char *const nothing[] = {"{\"manifests\": []}", "{\"manifests\": null}"};
    for (size_t n = 0; n < 2; n++) {
        assert_int_equal(
            oci_index_decode(text(nothing[n]), &ARCHITECTURE_X86_64, &a, &i, &msg).code,
            STATUS_NOT_FOUND);
        says(&msg, "names no image");
    }
    arena_close(&a);
}

static void what_is_malformed_is_named(void **)
{
    struct oci_index t;
    struct oci_manifest m;
    struct arena a = {};
    struct errmsg msg;
    static const char *const indexes[] = {
        "",
        "[]",
        "{",
        "{\"manifests\": 1}",
        "{\"manifests\": [1]}",
        "{\"manifests\": [{\"digest\": \"sha256:12\", \"size\": 1}]}",
        "{\"manifests\": [{\"digest\": \"sha256:" HEX "\"}]}",
        "{\"manifests\": [{\"digest\": \"sha256:" HEX "\", \"size\": -1}]}",
        "{\"manifests\": [{\"digest\": \"sha256:../../../../../../etc/passwd\", \"size\": 1}]}",
        "{\"manifests\": [], \"manifests\": []}",
    };
    for (size_t i = 0; i < countof(indexes); i++) {
        assert_int_not_equal(
            oci_index_decode(text(indexes[i]), &ARCHITECTURE_X86_64, &a, &t, &msg).code, STATUS_OK);
        says(&msg, "index");
    }
    assert_int_equal(oci_manifest_decode(text("{}"), &a, &m, &msg).code, STATUS_INVALID);
    says(&msg, "manifest: config");
    const char *foreign = "{\"config\": " BLOB("config.v1+json", 1) "}, \"layers\": [" BLOB(
        "layer.v1.tar+xz", 1) "}]}";
    assert_int_equal(oci_manifest_decode(text(foreign), &a, &m, &msg).code, STATUS_UNSUPPORTED);
    says(&msg, "layer 0");
    const char *huge = "{\"config\": " BLOB("config.v1+json", 1) "}, \"layers\": [" BLOB(
        "layer.v1.tar", 9223372036854775807) "}," BLOB("layer.v1.tar", 1) "}]}";
    assert_int_equal(oci_manifest_decode(text(huge), &a, &m, &msg).code, STATUS_LIMIT);
    says(&msg, "layer 1");
    arena_close(&a);
}

static void layers_keep_their_order_and_have_a_limit(void **)
{
    struct arena a = {};
    struct buffer json = {};
    struct oci_manifest m;
    struct errmsg msg;
    for (unsigned count = OCI_LAYERS_MAX; count <= OCI_LAYERS_MAX + 1; count++) {
        json.size = 0;
        assert_int_equal(
            buffer_printf(&json, "{\"config\": " BLOB("config.v1+json", 1) "}, \"layers\": [").code,
            STATUS_OK);
        for (unsigned i = 0; i < count; i++) {
            assert_int_equal(
                buffer_printf(&json,
                              "%s{\"mediaType\": \"application/vnd.docker.image.rootfs.diff.tar."
                              "gzip\", \"digest\": \"sha256:" HEX "\", \"size\": %u}",
                              i == 0 ? "" : ",", i)
                    .code,
                STATUS_OK);
        }
        assert_int_equal(buffer_printf(&json, "]}").code, STATUS_OK);
        struct status s = oci_manifest_decode(bytes_of(json.data, json.size), &a, &m, &msg);
        assert_int_equal(s.code, count <= OCI_LAYERS_MAX ? STATUS_OK : STATUS_LIMIT);
    }
    assert_int_equal(m.layers_count, OCI_LAYERS_MAX);
    assert_int_equal(m.layers[OCI_LAYERS_MAX - 1].bytes, OCI_LAYERS_MAX - 1);
    assert_int_equal(m.layers_bytes, OCI_LAYERS_MAX * (OCI_LAYERS_MAX - 1) / 2);
    buffer_close(&json);
    arena_close(&a);
}

static void a_configuration_is_read(void **)
{
    struct arena a = {};
    struct oci_config c;
    const char *json = "{\"architecture\": \"amd64\", \"os\": \"linux\", \"config\": {\"Env\": "
                       "[\"A=1\"], \"WorkingDir\": \"/w\", \"Entrypoint\": [\"e\"], \"Cmd\": "
                       "[\"c\", \"d\"]}, \"rootfs\": {\"diff_ids\": [\"sha256:" HEX "\"]}}";
    assert_int_equal(oci_config_decode(text(json), &ARCHITECTURE_X86_64, &a, &c, nullptr).code,
                     STATUS_OK);
    assert_int_equal(c.env_count, 1);
    assert_string_equal(c.env[0], "A=1");
    assert_string_equal(c.workdir, "/w");
    assert_int_equal(c.entrypoint_count, 3);
    assert_string_equal(c.entrypoint[2], "d");
    assert_int_equal(c.diff_ids_count, 1);
    arena_close(&a);
}

static void another_architecture_is_refused(void **)
{
    struct arena a = {};
    struct oci_config c;
    struct errmsg msg;
    const char *json = "{\"architecture\": \"arm64\", \"rootfs\": {\"diff_ids\": []}}";
    assert_int_equal(oci_config_decode(text(json), &ARCHITECTURE_X86_64, &a, &c, &msg).code,
                     STATUS_UNSUPPORTED);
    says(&msg, "arm64");
    arena_close(&a);
}

static void a_docker_manifest_names_one_image(void **)
{
    struct arena a = {};
    struct docker_manifest m;
    struct errmsg msg;
    const char *one = "[{\"Config\": \"c.json\", \"Layers\": [\"a/layer.tar\", \"b\"]}]";
    assert_int_equal(docker_manifest_decode(text(one), &a, &m, nullptr).code, STATUS_OK);
    assert_string_equal(m.config, "c.json");
    assert_int_equal(m.layers_count, 2);
    assert_string_equal(m.layers[1], "b");
    static const char *const wrong[] = {
        "[]", "{}", "[1]", "[{}]", "[{},{}]", "[{\"Config\": \"c\", \"Layers\": [1]}]"};
    for (size_t i = 0; i < countof(wrong); i++) {
        assert_int_equal(docker_manifest_decode(text(wrong[i]), &a, &m, &msg).code, STATUS_INVALID);
        says(&msg, "manifest.json");
    }
    arena_close(&a);
}

static void too_much_json_is_refused(void **)
{
    struct arena a = {};
    struct oci_index t;
    struct buffer json = {};
    assert_int_equal(buffer_reserve(&json, OCI_JSON_BYTES_MAX + 1).code, STATUS_OK);
    memset(json.data, ' ', OCI_JSON_BYTES_MAX + 1);
    struct errmsg msg;
    assert_int_equal(oci_index_decode(bytes_of(json.data, OCI_JSON_BYTES_MAX + 1),
                                      &ARCHITECTURE_X86_64, &a, &t, &msg)
                         .code,
                     STATUS_LIMIT);
    assert_int_equal(oci_index_decode(bytes_of(json.data, OCI_JSON_BYTES_MAX), &ARCHITECTURE_X86_64,
                                      &a, &t, &msg)
                         .code,
                     STATUS_INVALID);
    buffer_close(&json);
}

static void ports_and_signals_are_read(void **)
{
    static const struct {
        const char *key, *value, *ignored;
        unsigned port, stop;
    } cases[] = {
        {"ExposedPorts", "{\"3000\": {}, \"3000/tcp\": {}, \"53/udp\": {}}", "", 3000, 0},
        {"ExposedPorts", "{\"80/tcp\": {}, \"443/tcp\": {}}", "", 80, 0},
        {"ExposedPorts", "{\"8080/tcp\": {}, \"80/tcp\": {}}", "", 8080, 0},
        {"ExposedPorts", "{\"3000/tcp\": {}, \"9229/tcp\": {}}", "", 0, 0},
        {"ExposedPorts", "{\"65616/tcp\": {}}", "", 0, 0},
        {"ExposedPorts", "[80]", "EXPOSE", 0, 0},
        {"Volumes", "null", "", 0, 0},
        {"Volumes", "\"/data\"", "VOLUME", 0, 0},
        {"StopSignal", "\"SIGQUIT\"", "", 0, 3},
        {"StopSignal", "\"winch\"", "", 0, 28},
        {"StopSignal", "\"SIGRTMIN+3\"", "", 0, 37},
        {"StopSignal", "\"64\"", "", 0, 64},
        {"StopSignal", "\"65\"", "STOPSIGNAL", 0, 0},
        {"StopSignal", "\"SIGNONE\"", "STOPSIGNAL", 0, 0},
    };
    for (size_t i = 0; i < countof(cases); i++) {
        char json[256];
        struct arena a = {};
        struct oci_config c;
        (void)snprintf(json, sizeof json, "{\"architecture\": \"amd64\", \"config\": {\"%s\": %s}}",
                       cases[i].key, cases[i].value);
        assert_int_equal(oci_config_decode(text(json), &ARCHITECTURE_X86_64, &a, &c, nullptr).code,
                         STATUS_OK);
        assert_int_equal(image_run_http_port(&c.run), cases[i].port);
        assert_int_equal(c.run.stop_signal, cases[i].stop);
        assert_string_equal(c.ignored != nullptr ? c.ignored : "", cases[i].ignored);
        arena_close(&a);
    }
}

static void arm64_takes_its_lowest_variant(void **)
{
    struct arena a = {};
    struct oci_index index;
    struct oci_config config;
    struct errmsg msg;
    /* clang-format off */
    const char *json = "{\"manifests\": ["
        ENTRY("1", "manifest.v1+json", PLATFORM("amd64", "")) ","
        ENTRY("2", "manifest.v1+json", PLATFORM("arm", "v7")) ","
        ENTRY("3", "manifest.v1+json", PLATFORM("arm64", "v8.2")) ","
        ENTRY("4", "manifest.v1+json", PLATFORM("arm64", "v8")) ","
        ENTRY("5", "manifest.v1+json", PLATFORM("arm64", "v9")) "]}";
    /* clang-format on */
    assert_true(status_is_ok(oci_index_decode(text(json), &ARCHITECTURE_ARM64, &a, &index, &msg)));
    assert_int_equal(index.count, 1);
    assert_int_equal(index.targets[0].blob.digest.v[0], 0x40);

    json = "{\"architecture\": \"aarch64\", \"rootfs\": {\"diff_ids\": []}}";
    assert_true(
        status_is_ok(oci_config_decode(text(json), &ARCHITECTURE_ARM64, &a, &config, &msg)));
    json = "{\"architecture\": \"amd64\", \"rootfs\": {\"diff_ids\": []}}";
    assert_false(
        status_is_ok(oci_config_decode(text(json), &ARCHITECTURE_ARM64, &a, &config, &msg)));
    says(&msg, "\"amd64\"; linux on arm64 is needed");
    arena_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_image_for_this_platform_is_taken),
        cmocka_unit_test(entries_without_a_platform_are_all_taken),
        cmocka_unit_test(two_tags_of_an_image_are_one),
        cmocka_unit_test(the_variant_for_most_processors_is_taken),
        cmocka_unit_test(an_index_of_others_or_of_nothing_is_refused),
        cmocka_unit_test(what_is_malformed_is_named),
        cmocka_unit_test(layers_keep_their_order_and_have_a_limit),
        cmocka_unit_test(a_configuration_is_read),
        cmocka_unit_test(ports_and_signals_are_read),
        cmocka_unit_test(arm64_takes_its_lowest_variant),
        cmocka_unit_test(another_architecture_is_refused),
        cmocka_unit_test(a_docker_manifest_names_one_image),
        cmocka_unit_test(too_much_json_is_refused),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
