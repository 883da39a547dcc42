/* Build steps and saved sandboxes in the state and at the gate. An image is known by a number,
 * which is its digest. Image 1 is the shared image "base". ivy and ian are invokers in "a". */
#include "proto/stored_versions.h"
#include "tests/unit/scheduler/gate_world.h"

#include "common/store/digest.h"
#include "proto/builders.h"
#include "scheduler/core/access/image_rights.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/save_expiry.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/core/model/hold_options.h"
#include "scheduler/state/catalog_restore.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/inventories.h"

#include <stdcountof.h>

enum { IVY = 5, IAN = 6, BASE = 1, KIB = 1024 };

static struct world *w;
static const char *inventory;

static struct digest digest_n(unsigned n)
{
    return (struct digest){{(uint8_t)n, (uint8_t)(n >> 8)}};
}

static const struct catalog_image *image_n(unsigned n)
{
    const struct digest d = digest_n(n);
    const struct catalog_image *i = core_catalog(w->core)->images.images;
    while (i != nullptr && digest_compare(&i->spec.digest, &d) != 0) {
        i = i->hh.next;
    }
    return i;
}

/* The numbers below 10 of the stored images. */
static const char *stored(void)
{
    static char text[10];
    size_t size = 0;
    for (unsigned n = 1; n < 10; n++) {
        text[size] = (char)('0' + n);
        size += image_n(n) != nullptr;
    }
    text[size] = '\0';
    return text;
}

static enum status_code apply(struct command cmd)
{
    cmd.by = "user/alice";
    cmd.time_ms = ++w->now.unix_ms;
    w->now.mono_us += 1000;
    return world_apply(w, &cmd).code;
}

static enum status_code put_on(struct image_spec spec, unsigned n, unsigned parent)
{
    struct text below[IMAGE_STACK_MAX];
    spec.digest = digest_n(n);
    spec.bytes = KIB;
    spec.lists = bytes_of(spec.digest.v, DIGEST_BYTES);
    spec.workdir = "";
    if (parent != 0) {
        const struct catalog_image *p = image_n(parent);
        for (; spec.below_count < p->spec.below_count; spec.below_count++) {
            below[spec.below_count] = p->spec.below[spec.below_count];
        }
        below[spec.below_count++].text = p->pin;
        spec.below = below;
    }
    return apply(
        (struct command){.type = COMMAND_IMAGE_PUT,
                         .command_image_put = {&spec, bytes_of(inventory, strlen(inventory))}});
}

/* Its key equals its digest. */
static enum status_code step_in(const char *space, unsigned n, unsigned parent)
{
    const struct digest key = digest_n(n);
    return put_on((struct image_spec){.name = LAYER_STEP_NAME,
                                      .space = space,
                                      .built = true,
                                      .build_keys = bytes_of(key.v, DIGEST_BYTES)},
                  n, parent);
}

static void step(unsigned n, unsigned parent)
{
    assert_int_equal(step_in("a", n, parent), STATUS_OK);
}

static struct image_spec saved_spec(const char *owner, const char *name)
{
    return (struct image_spec){.name = LAYER_SAVED_NAME,
                               .space = "a",
                               .built = true,
                               .saved_by = owner,
                               .saved_name = name,
                               .saved_from = "a/f"};
}

static void save(const char *owner, const char *name, unsigned n, unsigned parent)
{
    assert_int_equal(put_on(saved_spec(owner, name), n, parent), STATUS_OK);
}

/* The number of the image that the peer would start from, or 0. */
static unsigned starts_from(uint64_t peer, const char *function, const char *name)
{
    const struct catalog_image *i;
    return status_is_ok(
               image_rights_saved(w->core, peer_find(w->core, peer), function, name, &i, nullptr))
               ? i->spec.digest.v[0]
               : 0;
}

static bool deletes(uint64_t peer, const char *name, const char *owner)
{
    struct pair arg = {.key = "owner", .value = owner};
    (void)pass(w, peer,
               &(struct message){
                   .type = MESSAGE_ADMIN, .request = 7, .admin = {"saved.delete", name, &arg, 1}});
    return strstr(w->text, "reply 7 OK") != nullptr;
}

static bool hits(uint64_t peer, const char *space, unsigned n)
{
    char hex[DIGEST_STRING_BYTES], name[200];
    const struct digest key = digest_n(n);
    digest_format(&key, hex);
    (void)snprintf(name, sizeof name, "%s/" LAYER_STEP_NAME BUILD_KEY_MARK "%s", space, hex);
    (void)ask(w, peer, "image", name);
    return strstr(w->records, hex) != nullptr;
}

static enum status_code deploy_on(unsigned n)
{
    struct function_spec spec = w->spec;
    spec.name = "a/g";
    spec.image = image_n(n)->pin;
    return apply((struct command){.type = COMMAND_DEPLOY,
                                  .command_deploy = {.spec = &spec, .revision = digest_n(n)}});
}

static enum status_code image_delete(const char *name)
{
    return apply((struct command){.type = COMMAND_IMAGE_DELETE, .command_image_delete.name = name});
}

static void collect(void)
{
    ALICE_DOES(w, IMAGE_GC, image_gc, .grace_ms = 0);
}

static void quota(const char *bytes)
{
    ALICE_DOES(w, SETTING, setting, .key = "namespaces.images", .value = bytes);
}

static void grace_passes(void)
{
    w->now.unix_ms += LAYER_GRACE_MS + 1;
    w->now.mono_us += (LAYER_GRACE_MS + 1) * UINT64_C(1000);
    uploads_tick(w->core, w->now);
    world_commit(w);
}

static void hold_open(const char *function, struct hold_options options)
{
    ALICE_DOES(w, SPAWN, spawn, .invocation = {1, 1}, .function = function, .tenant = "ivy",
               .key = "", .schedule = "", .hold = HOLD_EXEC,
               .deadline_at_ms = w->now.unix_ms + 3600000, .priority = 1, .ttl_ms = 1000,
               .options = &options, .options_count = 1);
}

static void hold_close(void)
{
    ALICE_DOES(w, INVOCATION_CANCEL, invocation_cancel, .invocation = {1, 1}, .reason = "");
}

static int setup_stacks(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    inventory = "";
    world_tick(w, 10);
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "a", .owner = "alice");
    ALICE_DOES(w, NAMESPACE_PUT, namespace_put, .name = "b", .owner = "alice");
    person_open(w, IVY, "ivy");
    person_open(w, IAN, "ian");
    grant(w, "olga", "developer", "a");
    grant(w, "ivy", "invoker", "a");
    grant(w, "ian", "invoker", "a");
    uploads_store(w->core, 0, 100 * KIB);
    assert_int_equal(put_on((struct image_spec){.name = "base"}, BASE, 0), STATUS_OK);
    return 0;
}

static enum status_code put_with_variables(unsigned count)
{
    struct text env[256];
    for (size_t i = 0; i < count; i++) {
        env[i].text = "A=1";
    }
    return put_on((struct image_spec){.name = "cuda", .env = env, .env_count = count}, count, 0);
}

static int setup_version_19(void **state)
{
    begin(state, ACCESS_ENFORCE);
    w = *state;
    inventory = "";
    world_replay_as(w, VERSION_19);
    return 0;
}

static void the_limit_of_variables_rises_with_version_20(void **)
{
    assert_int_equal(put_with_variables(64), STATUS_OK);
    assert_int_equal(put_with_variables(65), STATUS_LIMIT);
    world_raise(w, VERSION_20);
    assert_int_equal(put_with_variables(192), STATUS_OK);
    assert_int_equal(put_with_variables(193), STATUS_LIMIT);
}

static void a_step_lies_on_a_whole_stack_of_its_namespace(void **)
{
    for (unsigned n = 2; n <= IMAGE_STACK_MAX; n++) {
        step(n, n - 1);
    }
    assert_int_equal(step_in("a", 500, IMAGE_STACK_MAX), STATUS_LIMIT);
    assert_int_equal(step_in("b", 500, 2), STATUS_NOT_FOUND);
    assert_int_equal(step_in("a", 2, 3), STATUS_EXISTS);
    assert_int_equal(put_on((struct image_spec){.name = "x", .space = "a"}, 500, 2),
                     STATUS_INVALID);
    const struct image_spec gap = {.name = LAYER_STEP_NAME,
                                   .space = "a",
                                   .below = &(struct text){image_n(2)->pin},
                                   .below_count = 1};
    assert_int_equal(put_on(gap, 500, 0), STATUS_INVALID);
}

static void a_revision_keeps_its_stack_and_unused_steps_go_with_their_base(void **)
{
    step(2, BASE);
    step(3, 2);
    step(4, 2);
    assert_int_equal(put_on((struct image_spec){.name = "base"}, 5, 0), STATUS_OK);
    assert_int_equal(deploy_on(3), STATUS_OK);
    assert_true(ask(w, OLGA, "images", ""));
    expect_records(w, "in_use=true kind=step depth=2 total_bytes=2048 step= internal=true\n");
    expect_records(w, "in_use=true kind=step depth=3 total_bytes=3072 step=\n");
    expect_records(w, "in_use=false kind=step depth=3 total_bytes=3072 step= unused_since_ms=");
    collect();
    assert_string_equal(stored(), "1235");
    assert_int_equal(image_delete("base"), STATUS_CONFLICT);
    assert_int_equal(image_delete(image_n(2)->ref), STATUS_CONFLICT);
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/g");
    assert_int_equal(image_delete("base"), STATUS_OK);
    assert_string_equal(stored(), "");
}

static void the_quota_evicts_the_least_recently_used_leaf(void **)
{
    quota("4Ki");
    step(2, BASE);
    step(3, BASE);
    step(4, 3);
    assert_int_equal(put_on((struct image_spec){.name = "packages.python", .space = "a"}, 5, 0),
                     STATUS_OK);
    assert_int_equal(step_in("a", 6, BASE), STATUS_LIMIT);
    grace_passes();
    assert_int_equal(core_catalog(w->core)->time_ms,
                     w->now.unix_ms); /* which a put is checked by */
    assert_true(hits(OLGA, "a", 2));
    grace_passes();
    grace_passes();
    ALICE_DOES(w, IMAGE_GC, image_gc, .chunks_only = true);
    assert_string_equal(stored(), "12345");
    step(6, BASE);
    assert_string_equal(stored(), "12356");
    step(7, 3);
    assert_string_equal(stored(), "12367");
    quota("2Ki");
    assert_int_equal(step_in("a", 8, BASE), STATUS_LIMIT);
    assert_string_equal(stored(), "12367");
}

static void a_deployers_lookup_by_digest_counts_as_a_use(void **)
{
    const struct image_spec part = {.name = "packages.python", .space = "a"};
    assert_int_equal(put_on(part, 2, 0), STATUS_OK);
    assert_int_equal(put_on(part, 3, 0), STATUS_OK);
    grace_passes();
    assert_true(ask(w, OLGA, "image", image_n(2)->ref));
    assert_true(ask(w, IVY, "image", image_n(3)->ref));
    world_run(w, 100);
    ALICE_DOES(w, IMAGE_GC, image_gc, .chunks_only = true, .evict_bytes = UINT64_MAX);
    assert_string_equal(stored(), "12");
}

static void the_layers_of_a_deleted_function_were_used_until_then(void **)
{
    quota("2Ki");
    step(2, BASE);
    assert_int_equal(deploy_on(2), STATUS_OK);
    step(3, BASE);
    grace_passes();
    grace_passes();
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/g");
    step(4, BASE);
    assert_string_equal(stored(), "124");
    step(5, BASE);
    assert_string_equal(stored(), "145");
}

static void unused_layers_stay_while_there_is_space(void **)
{
    assert_int_equal(put_on((struct image_spec){.name = "packages.python", .space = "a"}, 2, 0),
                     STATUS_OK);
    step(3, BASE);
    assert_int_equal(deploy_on(3), STATUS_OK);
    ALICE_DOES(w, FUNCTION_DELETE, function_delete, .name = "a/g");
    uploads_store(w->core, 60 * KIB, 100 * KIB);
    for (int hours = 0; hours < 48; hours++) {
        world_tick(w, 3600 * 1000);
        uploads_collect(w->core, w->now);
        world_commit(w);
    }
    assert_string_equal(stored(), "123");
}

static void one_namespaces_cache_yields_its_count_to_another(void **)
{
    unsigned n = 2;
    while (n < 2 + OWNED_IMAGES_MAX) {
        step(n++, BASE);
    }
    assert_int_equal(step_in("a", n, BASE), STATUS_LIMIT);
    grace_passes();
    step(n++, BASE);
    assert_string_equal(stored(), "13456789");
    for (unsigned k = 0; k <= OWNED_IMAGES_MAX / 2; k++) {
        assert_int_equal(step_in("b", n++, BASE), STATUS_OK);
    }
    assert_string_equal(stored(), "156789");
}

static void a_full_store_evicts_steps_but_no_saved_sandbox(void **)
{
    save("ivy", "x", 2, BASE);
    assert_int_equal(step_in("b", 3, BASE), STATUS_OK);
    step(4, BASE);
    step(5, BASE);
    grace_passes();
    uploads_store(w->core, 100 * KIB, 100 * KIB);
    assert_false(uploads_make_space(w->core, w->now, "", 4 * KIB));
    assert_true(uploads_make_space(w->core, w->now, "", KIB));
    world_commit(w);
    assert_string_equal(stored(), "1245");
    uploads_store(w->core, 71 * KIB, 100 * KIB);
    uploads_store_estimated(w->core, true);
    grace_passes();
    assert_string_equal(stored(), "1245");
    uploads_store_estimated(w->core, false);
    grace_passes();
    assert_string_equal(stored(), "125");
    collect();
    assert_string_equal(stored(), "12");
    assert_int_equal(image_delete("base"), STATUS_CONFLICT);
}

static void a_running_step_keeps_its_mounts_and_the_recent_stages(void **)
{
    const char *builder = "a/skep.step-0123456789ab";
    step(2, BASE);
    step(3, BASE);
    step(4, BASE);
    grace_passes();
    step(5, BASE);
    w->spec.builder = BUILDER_STEP;
    world_deploy(w, builder, 1);
    struct hold_mount mount = {.target = "/m", .image = image_n(3)->pin};
    hold_open(builder,
              (struct hold_options){.image = image_n(2)->pin, .mounts = &mount, .mounts_count = 1});
    grace_passes();
    collect();
    assert_string_equal(stored(), "1235");
    assert_int_equal(image_delete(image_n(3)->ref), STATUS_CONFLICT);
    hold_close();
    collect();
    assert_string_equal(stored(), "1");
}

static void a_step_is_reused_in_its_namespace_by_who_may_use_its_secrets(void **)
{
    step(2, BASE);
    assert_int_equal(
        put_on((struct image_spec){.name = LAYER_STEP_NAME, .space = "a", .with_secrets = true}, 3,
               2),
        STATUS_OK);
    step(4, 3);
    grant(w, "nobody", "developer", "b");
    assert_false(hits(NOBODY, "a", 2));
    assert_false(hits(NOBODY, "b", 2));
    grant(w, "nobody", "developer", "a/g");
    assert_true(hits(NOBODY, "a", 2));
    assert_false(hits(NOBODY, "a", 4));
    assert_true(hits(OLGA, "a", 4));
    struct function_spec spec = {.name = "a/g", .image = image_n(2)->pin};
    const struct message deploy = {.type = MESSAGE_DEPLOY, .request = 7, .deploy.spec = &spec};
    assert_true(pass(w, NOBODY, &deploy));
    spec.image = image_n(4)->pin;
    assert_false(pass(w, NOBODY, &deploy));
    assert_true(pass(w, OLGA, &deploy));
}

static void a_build_learns_a_steps_configuration_but_not_its_chunks(void **)
{
    const struct image_spec spec = {
        .name = LAYER_STEP_NAME, .space = "a", .env = &(struct text){"A=b c"}, .env_count = 1};
    assert_int_equal(put_on(spec, 2, 0), STATUS_OK);
    const struct query q = {.what = "image", .name = image_n(2)->ref, .after = "spec"};
    assert_true(pass(w, OLGA, &(struct message){.type = MESSAGE_QUERY, .request = 7, .query = q}));
    expect_records(w, "188008"
                      "2a070a05413d622063"); /* fields 3 and 5, without the lists between them */
}

static void a_lost_chunk_affects_all_images_above_it(void **)
{
    struct digest two = digest_n(2);
    const struct digests lost = {.items = &two, .count = 1};
    step(2, BASE);
    step(3, 2);
    save("ivy", "x", 4, 3);
    w->core->member_health.lost_revisions = &lost;
    assert_false(hits(OLGA, "a", 3));
    assert_int_equal(starts_from(IVY, "a/f", "x"), 0);
    assert_true(ask(w, IVY, "saved", ""));
    expect_records(w, "incomplete=true");
    w->core->member_health.lost_revisions = nullptr;
}

static void a_step_on_an_uploaded_image_does_not_count_as_built(void **)
{
    assert_int_equal(put_on((struct image_spec){.name = "own", .space = "a"}, 2, 0), STATUS_OK);
    step(3, 2);
    step(4, BASE);
    save("ivy", "x", 5, 2);
    ALICE_DOES(w, SETTING, setting, .key = BUILT_IMAGES_SETTING, .value = "required");
    assert_false(hits(OLGA, "a", 3));
    assert_true(hits(OLGA, "a", 4));
    assert_int_equal(starts_from(IVY, "a/f", "x"), 0);
    const struct function_spec spec = {.name = "a/g", .image = image_n(3)->pin};
    assert_ptr_equal(image_not_built(core_catalog(w->core), &spec), image_n(2));
}

static void a_stack_waits_for_a_node_with_writable_roots(void **)
{
    agent_up(w, 1);
    step(2, BASE);
    w->spec.scale_min = 1;
    assert_int_equal(deploy_on(2), STATUS_OK);
    world_run(w, 1100);
    assert_null(strstr(w->text, "start i1"));
    assert_true(ask(w, ALICE, "why", "a/g"));
    expect_records(w, "writable root");
}

static void a_node_keeps_the_layers_and_saves_that_the_cluster_has(void **)
{
    enum { STORED_IMAGE = 1 }; /* proto/stored_kind.h conflicts with namespace_limits.h. */
    struct stored_item items[6];
    for (unsigned k = 0; k < countof(items); k++) {
        items[k] =
            (struct stored_item){.kind = STORED_IMAGE, .id = digest_n(k + 1), .function = "a/gone"};
    }
    items[1].function = "";
    agent_up(w, 1);
    step(2, BASE);
    step(3, 2);
    save("ivy", "x", 4, BASE);
    const struct image_spec layer = {.name = LAYER_NAME_PREFIX "python", .space = "a"};
    assert_int_equal(put_on(layer, 5, 0), STATUS_OK);
    assert_int_equal(deploy_on(3), STATUS_OK);
    const struct message beat = {.type = MESSAGE_HEARTBEAT,
                                 .heartbeat = {.stored = items, .stored_count = countof(items)}};
    core_receive(w->core, w->now, core_node_peer(w->core, "n1"), &beat);
    assert_non_null(strstr(w->text, "a1 2=a/g;6=;"));
}

static void only_the_top_of_a_used_stack_is_scanned(void **)
{
    struct scan_targets targets = {};
    size_t steps = 0;
    inventory = "skep-inventory 1\npypi pillow 9.4.0 - -\n";
    step(2, BASE);
    inventory = "skep-inventory 1\npypi pillow 11.0.0 - -\n";
    step(3, 2);
    save("ivy", "x", 4, 3);
    assert_int_equal(deploy_on(3), STATUS_OK);
    scan_targets_list(core_catalog(w->core), &targets);
    for (const struct scan_target *t = targets.items; t < targets.items + targets.count; t++) {
        if (layer_name_is(t->name)) {
            assert_memory_equal(t->inventory->text.data, inventory, strlen(inventory));
            steps++;
        }
    }
    assert_int_equal(steps, 1);
    scan_targets_close(&targets);
}

static void unused_steps_yield_the_space_of_their_inventories(void **)
{
    static char text[PACKAGE_INVENTORY_BYTES_MAX];
    size_t size = (size_t)snprintf(text, sizeof text, "skep-inventory 1\n");
    while (size < sizeof text - 200) {
        size += (size_t)snprintf(text + size, sizeof text - size, "pypi p%060zu 1 - -\n", size);
    }
    inventory = text;
    for (unsigned n = 2; n < 4 + INVENTORIES_BYTES_MAX / size; n++) {
        (void)snprintf(text + size, sizeof text - size, "pypi z %u - -\n", n);
        step(n, BASE);
    }
    grace_passes();
    step(500, BASE);
    struct digest d;
    const struct bytes last = bytes_of(text, strlen(text));
    assert_int_equal(digest_of(&last, 1, &d).code, STATUS_OK);
    assert_non_null(inventories_find(core_catalog(w->core), &d));
    assert_null(image_n(2));
}

static void only_its_owner_reaches_the_files_of_a_saved_sandbox(void **)
{
    const struct catalog_image *found;
    save("ivy", "x", 2, BASE);
    save("ian", "x", 3, BASE);
    assert_int_equal(starts_from(IVY, "a/other", "x"), 2);
    assert_int_equal(starts_from(IAN, "a/f", "x"), 3);
    assert_int_equal(starts_from(ALICE, "a/f", "x"), 0);
    assert_int_equal(starts_from(IVY, "b/f", "x"), 0);
    assert_int_equal(deploy_on(2), STATUS_NOT_FOUND);
    assert_int_equal(step_in("a", 4, 2), STATUS_NOT_FOUND);
    assert_int_equal(put_on(saved_spec("ian", "y"), 4, 2), STATUS_NOT_FOUND);
    assert_int_equal(put_on(saved_spec("ian", "y"), 2, BASE), STATUS_EXISTS);
    assert_int_equal(
        image_rights_resolve(w->core, nullptr, "a/f", image_n(2)->pin, &found, nullptr).code,
        STATUS_NOT_FOUND);
    assert_true(ask(w, ALICE, "images", ""));
    assert_null(strstr(w->records, LAYER_SAVED_NAME));
    struct image_spec keyed = saved_spec("ivy", "y");
    keyed.build_keys = image_n(2)->spec.lists;
    assert_int_equal(put_on(keyed, 4, BASE), STATUS_INVALID);
    assert_int_equal(put_on(saved_spec("ivy", "a/y"), 4, BASE), STATUS_INVALID);
}

static void owners_and_deployers_list_and_delete_saved_sandboxes(void **)
{
    save("ivy", "x", 2, BASE);
    save("ian", "x", 3, BASE);
    assert_true(ask(w, IVY, "saved", ""));
    expect_records(w, "name=x namespace=a owner=ivy own=true function=a/f bytes=1024");
    assert_null(strstr(w->records, "ian"));
    assert_true(ask(w, OLGA, "saved", ""));
    expect_records(w, "owner=ian own=false");
    assert_false(deletes(IVY, "a/x", "ian"));
    assert_false(deletes(OLGA, "a/x", ""));
    grant(w, "nobody", "root", "cluster");
    ALICE_DOES(w, NAMESPACE_SET, namespace_set, .name = "a", .is_private = "yes", .gvisor = "");
    assert_true(ask(w, NOBODY, "saved", ""));
    assert_string_equal(w->records, "");
    assert_false(deletes(NOBODY, "a/x", "ian"));
    assert_true(deletes(IVY, "a/x", ""));
    assert_string_equal(stored(), "13");
    assert_true(deletes(OLGA, "a/x", "ian"));
    assert_string_equal(stored(), "1");
}

static void a_replaced_save_stays_only_while_something_needs_it(void **)
{
    world_deploy(w, "a/f", 1);
    save("ivy", "x", 2, BASE);
    save("ivy", "x", 3, 2);
    save("ivy", "x", 2, BASE); /* a repeated request */
    assert_int_equal(starts_from(IVY, "a/f", "x"), 3);
    hold_open("a/f", (struct hold_options){.image = image_n(3)->pin, .saved = "x"});
    save("ivy", "x", 4, BASE);
    save("ivy", "x", 5, BASE);
    assert_string_equal(stored(), "1235");
    hold_close();
    grace_passes();
    assert_string_equal(stored(), "15");
}

static void expiry_look(uint64_t after_ms)
{
    w->now.unix_ms += after_ms;
    w->now.mono_us += after_ms * 1000;
    w->core->gate.now = w->now;
    save_expiry_tick(w->core, w->now);
}

static void a_save_keeps_its_package_layers_until_it_expires(void **)
{
    enum { FOR_MS = 3 * LAYER_GRACE_MS };
    const struct image_spec conda = {
        .name = LAYER_NAME_PREFIX "conda", .space = "a", .built = true};
    world_deploy(w, "a/f", 1);
    assert_int_equal(put_on(conda, 2, 0), STATUS_OK);
    struct image_spec spec = saved_spec("ivy", "x");
    spec.saved_for_ms = FOR_MS;
    spec.saved_layers = &(struct pair){.key = "conda", .value = image_n(2)->pin};
    spec.saved_layers_count = 1;
    spec.run = &(struct image_run){.user = "", .user_error = "unknown", .home = ""};
    spec.run_count = 1;
    assert_int_equal(put_on(spec, 3, BASE), STATUS_OK);
    expiry_look(FOR_MS - 1000);
    world_commit(w);
    collect();
    assert_int_equal(image_delete(image_n(2)->ref), STATUS_CONFLICT);
    assert_int_equal(starts_from(IVY, "a/f", "x"), 3);

    struct arena a = {};
    struct function_spec started = {.name = "a/f"};
    hold_open("a/f", (struct hold_options){.image = image_n(3)->pin, .saved = "x"});
    const struct hold_choice choice = hold_choice_of(w->core, (struct id128){1, 1}, &a);
    hold_choice_apply(&choice, &a, &started);
    assert_int_equal(started.layers_count, 1);
    assert_string_equal(started.layers->value, image_n(2)->pin);
    arena_close(&a);

    expiry_look(SAVE_EXPIRY_EVERY_US / 1000);
    assert_int_equal(starts_from(IVY, "a/f", "x"), 0);
    world_commit(w);
    collect();
    assert_string_equal(stored(), "123"); /* Its sandbox is still open. */
    hold_close();
    collect();
    assert_string_equal(stored(), "1");
}

static void an_expiry_spares_the_save_that_has_taken_the_name(void **)
{
    save("ivy", "x", 2, BASE);
    const struct command late = {
        .type = COMMAND_IMAGE_DELETE,
        .command_image_delete = {.name = "a/x", .saved_by = "ivy", .if_expired = true}};
    assert_int_equal(apply(late), STATUS_CONFLICT);
    assert_int_equal(starts_from(IVY, "a/f", "x"), 2);
}

static void saves_leave_space_for_other_owners_and_for_deploys(void **)
{
    quota("16Ki");
    unsigned n = 10;
    char name[16] = "s10";
    while (put_on(saved_spec("ivy", name), n, BASE) == STATUS_OK) {
        (void)snprintf(name, sizeof name, "s%u", ++n);
    }
    assert_int_equal(n, 10 + 6);
    save("ivy", "s10", 2, BASE); /* The replaced one does not count. */
    save("ian", "x", 3, BASE);
    step(4, BASE);
    quota("1Gi");
    while (put_on(saved_spec("ivy", name), n, BASE) == STATUS_OK) {
        (void)snprintf(name, sizeof name, "s%u", ++n);
    }
    assert_int_equal(n, 10 + 749);
    save("ian", "y", 5, BASE);
}

static void a_later_user_or_namespace_of_that_name_inherits_nothing(void **)
{
    save("ivy", "x", 2, BASE);
    step(3, BASE);
    ALICE_DOES(w, USER_PUT, user_put, .name = "ivy", .change = USER_REMOVE);
    assert_false(image_has_owner(core_catalog(w->core), image_n(2)));
    ALICE_DOES(w, NAMESPACE_END, namespace_end, .name = "a");
    assert_string_equal(stored(), "1");
}

static void a_restore_brings_back_stacks_and_keeps_the_clusters_own_names(void **state)
{
    struct arena a = {};
    struct state backup;
    struct catalog copy = {};
    struct errmsg msg;
    step(2, BASE);
    save("ivy", "x", 3, 2);
    save("ivy", "y", 4, 2);
    grace_passes();
    ALICE_DOES(w, IMAGE_USE, image_use, .images = &(struct text){image_n(2)->ref},
               .images_count = 1);
    assert_int_equal(catalog_export(core_catalog(w->core), &a, &backup).code, STATUS_OK);
    assert_int_equal(catalog_import(&copy, &backup, &msg).code, STATUS_OK);
    assert_int_equal(catalog_digest(&copy), catalog_digest(core_catalog(w->core)));
    catalog_close(&copy);

    void *old = *state;
    (void)setup_stacks(state);
    save("ivy", "y", 5, BASE);
    const struct command restore = {.type = COMMAND_RESTORE, .by = "user/alice"};
    assert_int_equal(catalog_restore(&w->core->catalog, &backup, &restore, &msg).code, STATUS_OK);
    assert_int_equal(starts_from(IVY, "a/f", "x"), 3);
    assert_int_equal(starts_from(IVY, "a/f", "y"), 5);
    assert_true(hits(OLGA, "a", 2));
    collect();
    assert_string_equal(stored(), "1235");
    arena_close(&a);
    (void)world_teardown(&old);
}

static void the_layers_of_another_function_need_their_digest(void **)
{
    const struct image_table *t = &core_catalog(w->core)->images;
    const struct catalog_image *found;
    step(2, BASE);
    assert_int_equal(put_on((struct image_spec){.name = "packages.files", .space = "a"}, 3, 0),
                     STATUS_OK);
    for (unsigned n = 2; n <= 3; n++) {
        assert_int_equal(images_resolve_for(t, "a/g", image_n(n)->spec.name, &found, nullptr).code,
                         STATUS_INVALID);
        assert_int_equal(images_resolve_for(t, "a/g", image_n(n)->pin, &found, nullptr).code,
                         STATUS_OK);
    }
}

static void a_collection_between_two_steps_keeps_the_finished_ones(void **)
{
    step(2, BASE);
    step(3, BASE);
    grace_passes();
    step(4, 2);
    assert_int_equal(put_on((struct image_spec){.name = "base"}, 5, 0), STATUS_OK);
    ALICE_DOES(w, IMAGE_GC, image_gc, .grace_ms = UPLOADS_GRACE_MS);
    assert_string_equal(stored(), "1245");
    grace_passes();
    ALICE_DOES(w, IMAGE_GC, image_gc, .grace_ms = UPLOADS_GRACE_MS);
    assert_string_equal(stored(), "5");
}

static void saves_leave_space_in_a_store_that_is_smaller_than_the_quota(void **)
{
    save("ivy", "x", 2, 0);
    struct image_spec next = image_n(2)->spec;
    uploads_store(w->core, KIB, 4 * KIB);
    next.digest = digest_n(3);
    assert_int_equal(uploads_save_check(w->core, &next, nullptr).code, STATUS_OK); /* replaces x */
    next.saved_name = "y";
    assert_int_equal(uploads_save_check(w->core, &next, nullptr).code, STATUS_LIMIT);
    uploads_store(w->core, KIB, 6 * KIB);
    assert_int_equal(uploads_save_check(w->core, &next, nullptr).code, STATUS_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_version_19, the_limit_of_variables_rises_with_version_20),
        WITH(setup_stacks, a_step_lies_on_a_whole_stack_of_its_namespace),
        WITH(setup_stacks, a_revision_keeps_its_stack_and_unused_steps_go_with_their_base),
        WITH(setup_stacks, the_quota_evicts_the_least_recently_used_leaf),
        WITH(setup_stacks, a_deployers_lookup_by_digest_counts_as_a_use),
        WITH(setup_stacks, the_layers_of_a_deleted_function_were_used_until_then),
        WITH(setup_stacks, unused_layers_stay_while_there_is_space),
        WITH(setup_stacks, one_namespaces_cache_yields_its_count_to_another),
        WITH(setup_stacks, a_full_store_evicts_steps_but_no_saved_sandbox),
        WITH(setup_stacks, a_running_step_keeps_its_mounts_and_the_recent_stages),
        WITH(setup_stacks, a_step_is_reused_in_its_namespace_by_who_may_use_its_secrets),
        WITH(setup_stacks, a_build_learns_a_steps_configuration_but_not_its_chunks),
        WITH(setup_stacks, a_lost_chunk_affects_all_images_above_it),
        WITH(setup_stacks, a_step_on_an_uploaded_image_does_not_count_as_built),
        WITH(setup_stacks, a_stack_waits_for_a_node_with_writable_roots),
        WITH(setup_stacks, a_node_keeps_the_layers_and_saves_that_the_cluster_has),
        WITH(setup_stacks, only_the_top_of_a_used_stack_is_scanned),
        WITH(setup_stacks, unused_steps_yield_the_space_of_their_inventories),
        WITH(setup_stacks, only_its_owner_reaches_the_files_of_a_saved_sandbox),
        WITH(setup_stacks, owners_and_deployers_list_and_delete_saved_sandboxes),
        WITH(setup_stacks, a_replaced_save_stays_only_while_something_needs_it),
        WITH(setup_stacks, a_save_keeps_its_package_layers_until_it_expires),
        WITH(setup_stacks, an_expiry_spares_the_save_that_has_taken_the_name),
        WITH(setup_stacks, saves_leave_space_for_other_owners_and_for_deploys),
        WITH(setup_stacks, a_later_user_or_namespace_of_that_name_inherits_nothing),
        WITH(setup_stacks, a_restore_brings_back_stacks_and_keeps_the_clusters_own_names),
        WITH(setup_stacks, the_layers_of_another_function_need_their_digest),
        WITH(setup_stacks, a_collection_between_two_steps_keeps_the_finished_ones),
        WITH(setup_stacks, saves_leave_space_in_a_store_that_is_smaller_than_the_quota),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
