/* A pool grows exactly when a new machine would run the work. */
#include "tests/unit/scheduler/pool_kit.h"

#include "common/function/image_ref.h"
#include "scheduler/state/settings.h"

#include <string.h>

enum { DRAWS = 150, INSTANCES = 3, MIB = 1 << 20 };

static uint64_t seed;

static uint32_t draw(uint32_t count)
{
    seed = seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)(seed >> 33) % count;
}

static bool rarely(void)
{
    return draw(6) == 0;
}

static void apply(struct command cmd)
{
    cmd.by = "";
    assert_int_equal(world_apply(provider.world, &cmd).code, STATUS_OK);
}

static void machine_draw(void)
{
    static struct gpu_report gpus[2];
    static struct gpu_inventory gpu;
    static struct text spaces[1];
    static struct directory_report directory;
    static struct volume_inventory volumes;
    static struct pair label;
    struct node_register *r = &provider.offer;
    for (size_t k = 0; k < 2; k++) {
        gpus[k] = (struct gpu_report){.uuid = k == 0 ? "GPU-0" : "GPU-1",
                                      .model = rarely() ? "L4" : "H100",
                                      .memory_bytes = rarely() ? 24 : 80,
                                      .health = GPU_HEALTH_OK};
    }
    gpu = (struct gpu_inventory){.state = GPU_STATE_OK, .gpus = gpus, .gpus_count = draw(3)};
    gpu.shared = !rarely();
    gpu.no_cdi = rarely(); /* as from an agent of 0.3.0 */
    spaces[0].text = rarely() ? "other" : "*";
    directory = (struct directory_report){
        .name = rarely() ? "other" : "data", .namespaces = spaces, .namespaces_count = 1};
    directory.write = !rarely();
    volumes = (struct volume_inventory){.disk_bytes = draw(4) * 100 * (uint64_t)MIB,
                                        .directories = &directory};
    volumes.directories_count = 1;
    label = (struct pair){.key = "disk", .value = rarely() ? "hdd" : "ssd"};
    r->gpu = &gpu;
    r->volumes = &volumes;
    r->labels = &label;
    r->labels_count = 1;
    r->egress = !rarely();
    r->gvisor = rarely() ? "" : "systrap";
    r->no_images = rarely() ? "no loop device" : "";
    r->encryption = rarely() ? "none" : "fscrypt";
}

static const char *image_put(void)
{
    static const uint8_t list[DIGEST_BYTES];
    static char ref[IMAGE_REF_BYTES];
    struct image_spec image = {.name = "root",
                               .digest = {{1}},
                               .bytes = IMAGE_CHUNK_BYTES,
                               .lists = bytes_of(list, sizeof list),
                               .workdir = ""};
    apply((struct command){.type = COMMAND_IMAGE_PUT, .command_image_put = {.spec = &image}});
    image_ref_format(image.name, &image.digest, ref);
    return ref;
}

static const struct load *function_draw(void)
{
    static struct pair ssd = {.key = "disk", .value = "ssd"};
    static struct text self = {"work"}, host = {"example.com:443"};
    static struct volume_use volumes[2];
    struct function_spec *s = &provider.world->spec;
    s->gpu_count = draw(3) == 0 ? 1 + draw(2) : 0;
    s->gpu_share_millis = s->gpu_count == 1 && draw(2) == 0 ? 400 : 0;
    s->gpu_model = s->gpu_count > 0 && draw(2) == 0 ? "H100" : "";
    s->gpu_memory_bytes = s->gpu_count > 0 && draw(2) == 0 ? 40 : 0;
    s->disk_bytes = draw(4) == 0 ? (1 + draw(3)) * 60 * (uint64_t)MIB : 0;
    s->volumes = volumes;
    if (draw(4) == 0) {
        volumes[s->volumes_count++] =
            (struct volume_use){.path = "/d", .directory = "data", .write = draw(2) == 0};
    }
    if (rarely()) {
        volumes[s->volumes_count++] =
            (struct volume_use){.path = "/c", .cache = "models", .bytes = 80 * (uint64_t)MIB};
    }
    s->require = s->prefer = &ssd;
    s->require_count = draw(4) == 0;
    s->prefer_count = rarely();
    s->anti_affinity = &self;
    s->anti_affinity_count = rarely();
    s->spread = rarely() ? "node" : "";
    s->egress = &host;
    s->egress_count = draw(4) == 0;
    s->isolation = draw(4) == 0 ? "gvisor" : "";
    s->image = draw(4) == 0 ? image_put() : "";
    s->data_class = draw(4) == 0 ? "phi" : "";
    const uint32_t cpu = 100 + draw(1000);
    const struct load *work =
        add((struct load){.name = "work", .cpu = cpu, .memory = 100 + draw(1000), .ms = LONG_MS});
    provider.load->loads[0].backlog = INSTANCES;
    return work;
}

static const struct load *world_draw(void **state, uint64_t from)
{
    static const uint8_t wrapped[60];
    (void)setup(state);
    world_tick(provider.world, 60000); /* Leases of a former leader would delay a writer. */
    seed = from * UINT64_C(0x9e3779b97f4a7c15);
    apply((struct command){.type = COMMAND_KEY_PUT,
                           .command_key_put = {.key = 1,
                                               .wrapped_by = "k",
                                               .wrapped = bytes_of(wrapped, sizeof wrapped)}});
    machine_draw();
    const struct load *work = function_draw();
    apply((struct command){.type = COMMAND_SETTING,
                           .command_setting = {.key = SEAL_SETTING, .value = "yes"}});
    return work;
}

/* How many such nodes run all instances, without a pool; 0: none do. */
static uint32_t nodes_needed(uint64_t from)
{
    void *state;
    const struct load *work = world_draw(&state, from);
    while (workload_held(provider.load, work) < INSTANCES && provider.added <= INSTANCES) {
        node_add();
        run(1000);
    }
    (void)workload_teardown(&state);
    return provider.added <= INSTANCES ? provider.added : 0;
}

static void a_pool_adds_the_machines_that_placement_needs(void **state)
{
    unsigned fitting = 0;
    for (uint64_t from = 1; from <= DRAWS; from++) {
        const uint32_t needed = nodes_needed(from);
        const struct load *work = world_draw(state, from);
        pool_set("cpu", "max", "10");
        pool_set("cpu", "idle", "2s");
        run(SETTLED_MS);
        if (counts("cpu").all == 0) {
            leader_change();
            run(SETTLED_MS);
        }
        ask("alerts", "");
        const bool never = strstr(provider.world->records, "never_fits/work") != nullptr;
        if (provider.added != (needed > 0 ? needed : 1) || never != (needed == 0) ||
            counts("cpu").all != needed ||
            workload_held(provider.load, work) != (needed > 0 ? INSTANCES : 0)) {
            ask("why", "pool/cpu");
            fail_msg("draw %u needs %u nodes, and got %u machines\n%s", (unsigned)from, needed,
                     provider.added, provider.world->records);
        }
        fitting += needed > 0;
        (void)workload_teardown(state);
    }
    assert_in_range(fitting, DRAWS / 4, DRAWS * 3 / 4);
}

static const struct load *directory_user_add(void)
{
    static struct volume_use data = {.path = "/d", .directory = "data"};
    provider.world->spec.volumes = &data;
    provider.world->spec.volumes_count = 1;
    return add((struct load){.name = "work", .cpu = 1000, .ms = LONG_MS, .backlog = 5});
}

static void size_options_bring_one_machine_for_what_they_cannot_say(void **)
{
    pool_create("cpu", "10");
    directory_user_add();
    run(SETTLED_MS);
    expect_steady("cpu", 0);
    assert_int_equal(provider.added, 1);
    ask("why", "work");
    expect_records(
        provider.world,
        "pool cpu has machines without a directory or shared filesystem that volumes names");
}

static void resume_tries_a_corrected_machine_image(void **state)
{
    static struct text all = {"*"};
    static struct directory_report data = {
        .name = "data", .namespaces = &all, .namespaces_count = 1, .largest = "clinic.1/scans"};
    static struct volume_inventory volumes = {.directories = &data, .directories_count = 1};
    size_options_bring_one_machine_for_what_they_cannot_say(state);
    provider.offer.volumes = &volumes;
    expect_steady("cpu", 0);
    admin("pool.resume", "cpu", nullptr, 0);
    expect_steady("cpu", 5);

    /* The template keeps nothing of a directory's use. */
    const struct bytes kept =
        catalog_pool_find(&provider.world->core->catalog, "cpu")->learned->registration;
    assert_non_null(memmem(kept.data, kept.size, "data", strlen("data")));
    assert_null(memmem(kept.data, kept.size, "scans", strlen("scans")));
}

static void a_change_of_max_does_not_doubt_the_size(void **)
{
    pool_set("cpu", "max", "10");
    add((struct load){.name = "large", .cpu = 1500, .min = 1});
    run(8 * (uint64_t)SETTLED_MS);
    pool_set("cpu", "max", "11");
    expect_steady("cpu", 0);
    assert_int_equal(provider.added, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_pool_adds_the_machines_that_placement_needs),
        TEST(size_options_bring_one_machine_for_what_they_cannot_say),
        TEST(resume_tries_a_corrected_machine_image),
        TEST(a_change_of_max_does_not_doubt_the_size),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
