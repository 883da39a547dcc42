/* What skep backup restore sends, and in which order. The leader abandons a restore that it has not
 * heard of for a while, so the command repeats the state's first piece. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/commands/restore_advice.h"
#include "cli/common/backup_file.h"
#include "cli/common/cli.h"
#include "common/cleanup.h"
#include "common/clock.h"
#include "common/file.h"
#include "tests/unit/backup/kit.h"

#include <string.h>

/* The linker puts stub_NAME in the place of NAME. */
#define STUB(name) __typeof__(name) stub_##name __asm__("__wrap_" #name)

enum { STATE_BYTES = 100 };

static struct fixture {
    const struct kit *kit;
    struct clock_virtual clock;
    uint64_t put_ms;      /* that each chunk and payload takes */
    const char *moves_at; /* another scheduler leads once this much was sent */
    const char *leader;
    char sent[64]; /* F: the state's first piece, S: a later one, c: a chunk, p: a payload */
} f;

STUB(clock_real);
STUB(backup_examine);
STUB(cli_connect);
STUB(cli_records);
STUB(cli_ask);
STUB(client_server);
STUB(client_address);
STUB(client_cluster);
STUB(client_close);
STUB(restore_advice_print);

const struct clock *stub_clock_real(void)
{
    return &f.clock.clock;
}

/* The kit's state is not a real one, so it is not rehearsed. */
bool stub_backup_examine(struct cli *, const char *, struct backup_file *file, int *code)
{
    struct buffer bytes = {};
    struct errmsg msg;
    char name[32];
    kit_backup(&f.kit->scheduler, STATE_BYTES, nullptr, &bytes);
    AUTO_CLOSE int fd = file_in_memory("backup", bytes_of(bytes.data, bytes.size));
    buffer_close(&bytes);
    (void)snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    assert_int_equal(backup_file_open(file, name, nullptr, &msg).code, STATUS_OK);
    assert_int_equal(backup_file_check(file, nullptr, &msg).code, STATUS_OK);
    *code = CLI_DONE;
    return true;
}

struct client *stub_cli_connect(struct cli *cli, int *code)
{
    *code = CLI_DONE;
    return (struct client *)(void *)cli; /* Only the stubs get it. */
}

bool stub_cli_records(struct cli *, struct client *, const char *, const char *, struct arena *,
                      struct records *out, int *code)
{
    *out = (struct records){.rows_count = 0};
    *code = CLI_DONE;
    return true;
}

bool stub_cli_ask(struct cli *, struct client *, const struct message *m, uint32_t, struct arena *,
                  struct message *answer, int *code)
{
    const size_t at = strlen(f.sent);
    assert_true(at + 1 < sizeof f.sent);
    if (f.moves_at != nullptr && strcmp(f.sent, f.moves_at) == 0) {
        f.leader = "s2";
    }
    if (m->type == MESSAGE_BACKUP_DATA) {
        f.sent[at] = m->backup_data.offset == 0 ? 'F' : 'S';
    } else {
        f.sent[at] = m->type == MESSAGE_CHUNK_PUT ? 'c' : 'p';
        clock_virtual_advance_ms(&f.clock, f.put_ms);
    }
    *answer = (struct message){.type = MESSAGE_REPLY, .reply = {.message = ""}};
    *code = CLI_DONE;
    return true;
}

const char *stub_client_server(const struct client *)
{
    return f.leader;
}

const char *stub_client_address(const struct client *c, size_t)
{
    return stub_client_server(c);
}

const char *stub_client_cluster(const struct client *)
{
    return KIT_CLUSTER;
}

void stub_client_close(struct client *)
{
}

void stub_restore_advice_print(FILE *, struct client *, enum restore_kind, uint64_t)
{
}

static const char *restore(void **state, uint64_t put_ms, const char *moves_at)
{
    f = (struct fixture){.kit = *state, .put_ms = put_ms, .moves_at = moves_at, .leader = "s1"};
    clock_virtual_init(&f.clock, 0);
    struct cli cli = {.args = (char *[]){(char[]){"backup"}}, .options = {.yes = 1}};
    assert_int_equal(verb_backup_restore(&cli), CLI_DONE);
    return f.sent;
}

static void the_first_piece_is_sent_again_after_the_content(void **state)
{
    assert_string_equal(restore(state, 0, nullptr), "FccpFS");
}

static void a_slow_upload_repeats_the_first_piece(void **state)
{
    assert_string_equal(restore(state, 100000, nullptr), "FccFpFS");
}

static void a_leader_change_after_the_content_repeats_the_upload(void **state)
{
    assert_string_equal(restore(state, 0, "Fccp"), "FccpFFccpFS");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_piece_is_sent_again_after_the_content),
        cmocka_unit_test(a_slow_upload_repeats_the_first_piece),
        cmocka_unit_test(a_leader_change_after_the_content_repeats_the_upload),
    };
    return cmocka_run_group_tests(tests, kit_setup, kit_teardown);
}
