#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/build/step_images.h"
#include "cli/deploy/deployment.h"
#include "cli/deploy/space_check.h"
#include "common/clock.h"
#include "common/function/image_ref.h"
#include "common/hex.h"
#include "proto/codec.h"

static struct clock_virtual test_clock;
static unsigned queries;
static struct digest kept;
static char asked[256], spec_hex[1024];

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(clock_real) __wrap_clock_real;
__typeof__(cli_records_query) __wrap_cli_records_query;
__typeof__(space_keep) __wrap_space_keep;

void __wrap_space_keep(const struct digest *image)
{
    kept = *image;
}

const struct clock *__wrap_clock_real(void)
{
    return &test_clock.clock;
}

struct status __wrap_cli_records_query(struct client *, struct query q, struct arena *,
                                       struct records *out, struct errmsg *)
{
    static struct pair spec = {.key = "spec", .value = spec_hex};
    static struct record row = {.fields = &spec, .fields_count = 1};
    (void)snprintf(asked, sizeof asked, "%s", q.name);
    queries++;
    *out = (struct records){.rows = &row, .rows_count = 1};
    return status_ok();
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void a_long_build_keeps_using_its_finished_layers(void **)
{
    clock_virtual_init(&test_clock, 0);
    struct image_spec image = step_image_planned;
    image.digest.v[0] = 7;
    const struct command put = {.type = COMMAND_IMAGE_PUT, .command_image_put.spec = &image};
    struct buffer encoded = {};
    assert_int_equal(command_encode(&put, &encoded).code, STATUS_OK);
    hex_format(bytes_of(encoded.data, encoded.size), spec_hex);
    buffer_close(&encoded);

    struct deployment d = {.spec.name = "shop/cart"};
    struct step_planning p = {.deployment = &d, .arena = &d.arena};
    const struct image_spec *found;
    assert_int_equal(step_image_find(&p, LAYER_STEP_NAME BUILD_KEY_MARK "0", &found).code,
                     STATUS_OK);
    assert_int_equal(kept.v[0], 7); /* A full quota does not drop the layer. */
    for (int minutes = 0; minutes < 10; minutes++) {
        step_images_keep(&d);
        clock_virtual_advance_us(&test_clock, 60000000);
    }
    assert_int_equal(queries, 5);
    assert_memory_equal(asked, "shop/", 5);
    assert_string_equal(asked + 5, step_image_pin(&d.arena, found));
    arena_close(&d.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_long_build_keeps_using_its_finished_layers)};
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
