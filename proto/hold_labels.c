#include "proto/hold_labels.h"

static struct status text_check(const char *what, const char *text, size_t bytes_max,
                                struct errmsg *msg)
{
    for (size_t i = 0; text != nullptr && text[i] != '\0'; i++) {
        if (i == bytes_max) {
            return status_fail(msg, STATUS_INVALID, "%s: at most %zu bytes are allowed", what,
                               bytes_max);
        }
        if (text[i] <= ' ' || text[i] > '~') {
            return status_fail(msg, STATUS_INVALID,
                               "%s: only printable ASCII without spaces is allowed", what);
        }
    }
    return status_ok();
}

struct status hold_labels_check(const struct hold_labels *labels, size_t count, struct errmsg *msg)
{
    if (count == 0) {
        return status_ok();
    }
    if (count > 1) {
        return status_fail(msg, STATUS_INVALID, "a sandbox has one set of labels");
    }
    TRY(text_check("the sandbox's application", labels->application, HOLD_NAME_BYTES_MAX, msg));
    TRY(text_check("the sandbox's name", labels->name, HOLD_NAME_BYTES_MAX, msg));
    return text_check("the sandbox's tags", labels->tags, HOLD_TAGS_BYTES_MAX, msg);
}
