#include "scheduler/state/values/node_selectors.h"

#include "common/function/labels.h"

#include <stdio.h>
#include <string.h>

#define SEPARATORS ", "

bool node_selectors_next(const char **list, struct node_selector *out)
{
    const char *at = *list + strspn(*list, SEPARATORS);
    const size_t size = strcspn(at, SEPARATORS);
    (void)snprintf(out->text, sizeof out->text, "%.*s", (int)size, at);
    *list = at + size;
    return size > 0;
}

bool node_selectors_have(const char *list, const char *selector)
{
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        if (strcmp(s.text, selector) == 0) {
            return true;
        }
    }
    return false;
}

bool node_selectors_subtract(const char *list, const char *others,
                             char out[NODE_SELECTORS_BYTES_MAX + 1])
{
    bool shorter = false;
    out[0] = '\0';
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        const size_t used = strlen(out);
        if (node_selectors_have(others, s.text)) {
            shorter = true;
        } else {
            (void)snprintf(out + used, NODE_SELECTORS_BYTES_MAX + 1 - used, "%s%s",
                           used > 0 ? "," : "", s.text);
        }
    }
    return shorter;
}

static struct status selector_check(const char *text, struct errmsg *msg)
{
    const char *equals = strchr(text, '=');
    struct name name;
    if (equals != nullptr) {
        TRY(name_parse("label", text, (size_t)(equals - text), &name, msg));
        return label_check(name.text, equals + 1, msg);
    }
    const bool is_pool = strncmp(text, POOL_SELECTOR, strlen(POOL_SELECTOR)) == 0;
    text += is_pool ? strlen(POOL_SELECTOR) : 0;
    return name_parse(is_pool ? "pool" : "node", text, strlen(text), &name, msg);
}

struct status node_selectors_check(const char *list, struct errmsg *msg)
{
    if (strlen(list) > NODE_SELECTORS_BYTES_MAX) {
        return status_fail(msg, STATUS_LIMIT,
                           "the list has more than %d bytes; give the nodes a label with skep node "
                           "label, and write that label as KEY=VALUE",
                           NODE_SELECTORS_BYTES_MAX);
    }
    if (list[strspn(list, SEPARATORS)] == '\0') {
        return status_fail(msg, STATUS_INVALID, "write names of nodes, pool/NAME or KEY=VALUE");
    }
    for (struct node_selector s; node_selectors_next(&list, &s);) {
        TRY(selector_check(s.text, msg));
        if (node_selectors_have(list, s.text)) {
            return status_fail(msg, STATUS_INVALID, "%s is listed twice", s.text);
        }
    }
    return status_ok();
}
