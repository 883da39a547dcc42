#include "cli/remote/rolling.h"

#include "cli/common/cli.h"

#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <uv.h>

enum { PAUSE_MS = 100, TELL_MS = 15000 };

uint64_t rolling_now_ms(void)
{
    return uv_hrtime() / 1000000;
}

void rolling_say(const char *name, const char *format, ...)
{
    char text[2 * ERRMSG_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    output_text(stderr, name);
    (void)fputs(": ", stderr);
    output_text(stderr, text);
    (void)fputc('\n', stderr);
}

enum step_result step_because(struct rolling_item *item, enum step_result result,
                              const char *format, ...)
{
    struct errmsg why; /* An argument may be the item's own why. */
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why.text, sizeof why.text, format, args);
    va_end(args);
    item->why = why;
    return result;
}

enum step_result step_of(struct status s)
{
    return status_is_ok(s) ? STEP_DONE : STEP_FAILED;
}

struct status rolling_share_parse(const char *option, const char *text, size_t count, size_t *out,
                                  struct errmsg *msg)
{
    size_t digits = strspn(text, "0123456789");
    bool percent = strcmp(text + digits, "%") == 0;
    size_t number = digits > 0 && digits < 9 ? strtoul(text, nullptr, 10) : 0;
    if (number == 0 || (percent ? number > 100 : text[digits] != '\0')) {
        return status_fail(msg, STATUS_INVALID,
                           "%s: \"%.40s\" is neither a number from 1 nor a share from 1%% to 100%%",
                           option, text);
    }
    number = percent ? count * number / 100 : number;
    *out = number < 1 ? 1 : number > ROLLING_BATCH_MAX ? ROLLING_BATCH_MAX : number;
    return status_ok();
}

static void step_enter(struct rolling_item *item, size_t step)
{
    item->step = step;
    item->started = false;
    item->why.text[0] = '\0';
    item->since_ms = item->told_ms = rolling_now_ms();
}

bool rolling_tells_soon(const struct rolling_item *item)
{
    return rolling_now_ms() - item->told_ms >= TELL_MS - TELL_MS / 10;
}

/* STEP_WAIT or, after the step's limit, STEP_FAILED. */
static enum step_result waited(const struct rolling *r, struct rolling_item *item)
{
    uint64_t now_ms = rolling_now_ms(), limit_ms = r->steps[item->step].limit_ms;
    limit_ms = limit_ms == STEP_TIMEOUT ? r->timeout_ms : limit_ms;
    if (now_ms - item->since_ms >= limit_ms) {
        return step_because(item, STEP_FAILED, "timed out after %" PRIu64 " s: %s", limit_ms / 1000,
                            item->why.text);
    }
    if (now_ms - item->told_ms >= TELL_MS) {
        item->told_ms = now_ms;
        rolling_say(item->name, "waiting: %s", item->why.text);
    }
    return STEP_WAIT;
}

/* Runs steps until one has to wait or the item is finished. */
static void advance(const struct rolling *r, struct rolling_item *item)
{
    enum step_result result = STEP_DONE;
    while (result == STEP_DONE && r->steps[item->step].run != nullptr) {
        result = r->steps[item->step].run(r->data, item);
        if (result == STEP_DONE) {
            step_enter(item, item->step + 1);
        }
    }
    result = result == STEP_WAIT ? waited(r, item) : result;
    if (result == STEP_WAIT) {
        return;
    }
    child_close(&item->child);
    item->state = result == STEP_DONE     ? ROLLING_DONE
                  : result == STEP_FAILED ? ROLLING_FAILED
                                          : ROLLING_SKIPPED;
    if (result != STEP_DONE) {
        rolling_say(item->name, "%s: %s", result == STEP_FAILED ? "failed" : "skipped",
                    item->why.text);
    }
}

static bool batch_run(const struct rolling *r, struct rolling_item *const *items, size_t count)
{
    bool good = true;
    for (size_t i = 0; i < count; i++) {
        items[i]->state = ROLLING_ACTIVE;
        step_enter(items[i], 0);
    }
    for (size_t active = count; active > 0;) {
        for (size_t i = 0; i < count; i++) {
            if (items[i]->state == ROLLING_ACTIVE) {
                advance(r, items[i]);
                active -= items[i]->state != ROLLING_ACTIVE;
                good = good && items[i]->state != ROLLING_FAILED;
            }
        }
        if (active > 0 && r->client != nullptr) {
            client_pause(r->client, PAUSE_MS);
        } else if (active > 0) {
            (void)poll(nullptr, 0, PAUSE_MS);
        }
    }
    return good;
}

bool rolling_run(const struct rolling *r, struct rolling_item *const *items, size_t count)
{
    bool good = true;
    for (size_t at = 0; at < count && (good || r->keep_going);) {
        size_t size = r->admit != nullptr ? r->admit(r->data, items + at, count - at) : r->batch;
        if (size == 0) {
            return false;
        }
        size = size < count - at ? size : count - at;
        size = size < ROLLING_BATCH_MAX ? size : ROLLING_BATCH_MAX;
        good = batch_run(r, items + at, size) && good;
        at += size;
    }
    return good;
}
