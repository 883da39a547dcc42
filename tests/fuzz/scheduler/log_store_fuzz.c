/* A message stored_logs, as from an agent or a file. What the store takes of it must read back
 * within its text, also after lines have expired. */
#include "common/check.h"
#include "proto/codec.h"
#include "scheduler/core/stats/log_store_reads.h"
#include "tests/lib/fuzz_seeds.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { NOW_MS = 1000000, READ_BYTES = 256, READS_MAX = 64 };

static bool skips_none(const void *, const struct log_entry *)
{
    return false;
}

static void request_check(const struct log_store *s, const struct stored_log *log, struct logs r)
{
    struct buffer extents = {};
    struct log_data list, piece;
    r.instance = log->instance;
    r.max_bytes = READ_BYTES;
    log_store_list(s, &r, &(struct log_filter){.skips = skips_none}, &extents, &list);
    r.offset = list.extents_count > 0 ? list.extents->start : UINT64_MAX;
    for (int i = 0; i < READS_MAX && list.extents_count > 0 && r.offset < list.extents->end; i++) {
        log_store_read(s, &r, &piece);
        CHECK(piece.data.size > 0 && piece.data.size <= READ_BYTES);
        CHECK(piece.offset >= r.offset && piece.offset >= log->offset);
        r.offset = piece.offset + piece.data.size;
        CHECK(r.offset <= log->offset + log->data.size);
    }
    buffer_close(&extents);
}

static void log_check(const struct log_store *s, const struct stored_log *log)
{
    const struct id128 call = log->attempts_count > 0 ? log->attempts->invocation : log->instance;
    const uint64_t half = log->data.size / 2;
    request_check(s, log, (struct logs){.tail_bytes = half});
    request_check(s, log, (struct logs){.tail_lines = 2, .since_ms = NOW_MS / 2});
    request_check(s, log, (struct logs){.invocation = call, .tail_bytes = half, .tail_lines = 3});
    request_check(s, log, (struct logs){.invocation = call, .since_ms = NOW_MS / 2});
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a = {};
    struct message m;
    struct log_store s = {.bytes_max = 8 * LOG_STORE_LOG_BYTES_MIN};
    if (status_is_ok(message_decode(bytes_of(data, size), &a, &m, nullptr)) &&
        m.type == MESSAGE_STORED_LOGS) {
        for (size_t i = 0; i < m.stored_logs.logs_count; i++) {
            (void)!status_is_ok(log_store_put(&s, &m.stored_logs.logs[i], NOW_MS));
        }
    }
    CHECK(s.bytes <= s.bytes_max);
    while (s.entries != nullptr) {
        log_check(&s, &s.entries->log);
        log_store_trim(&s, s.entries, log_entry_first_ms(s.entries) + 1);
    }
    CHECK(s.bytes == 0);
    log_store_close(&s);
    arena_close(&a);
    return 0;
}

#ifdef FUZZ_SEEDS
void seeds_make(void)
{
    static const char text[] = "one\ntwo\nthree\n";
    struct log_mark marks[] = {{10, 1000}, {14, NOW_MS - 1}, {18, NOW_MS + 1}};
    struct stored_attempt attempts[] = {{{1, 1}, 1, 5, 14, 0}, {{1, 1}, 2, 18, 24, 1}};
    struct stored_log log = {.instance = id_make(1000, 0, 1),
                             .function = "shop/f",
                             .node = "cpu-1",
                             .offset = 10,
                             .data = bytes_of(text, strlen(text)),
                             .marks = marks,
                             .marks_count = 3,
                             .attempts = attempts,
                             .attempts_count = 2};
    const struct message m = {.type = MESSAGE_STORED_LOGS,
                              .stored_logs = {.logs = &log, .logs_count = 1}};
    struct buffer encoded = {};
    CHECK(status_is_ok(message_encode(&m, &encoded)));
    seed_put("one_log", bytes_of(encoded.data, encoded.size));
    buffer_close(&encoded);
}
#endif
